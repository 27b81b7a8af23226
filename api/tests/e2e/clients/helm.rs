//! helm takes the chart in `chart/` through install, upgrade, a refused upgrade, rollback and uninstall.

use std::process::{Command, Output};

use serde_json::Value;

use super::fixture;
use crate::harness::cluster::{Cluster, run, said_by};

pub fn installs_upgrades_and_rolls_back(cluster: &Cluster, program: &str) {
    let attempt = |line: &str| helm(cluster, program, line);
    let succeed = |line: &str| {
        let output = attempt(line);
        assert!(output.status.success(), "helm {line}: {}", said_by(&output));
        output.stdout
    };
    let get = |what: &str, path: &str| {
        let format = format!("jsonpath={path}");
        cluster.kubectl(&["get", what, "-n", "harbor", "-o", &format])
    };
    let names = |kinds: &str, selector: &str| {
        let format = "jsonpath={.items[*].metadata.name}";
        cluster.kubectl(&["get", kinds, "-n", "harbor", "-l", selector, "-o", format])
    };
    let released = || {
        let kinds = "configmaps,deployments,services,berths";
        names(kinds, "app.kubernetes.io/managed-by=Helm,!hook")
    };
    let assert_state = |objects: &str, ready_pods: &str, length: &str| {
        assert_eq!(released(), objects);
        assert_eq!(get("deployment/web", "{.status.readyReplicas}"), ready_pods);
        assert_eq!(get("berth/north", "{.spec.length}"), length);
    };

    succeed("install harbor chart --create-namespace --wait --timeout 60s");
    assert_state("banner web web north", "1", "10");
    assert_eq!(get("configmap/banner", "{.data.discovered}"), "true");
    assert_eq!(names("configmaps", "hook"), "post-install pre-install");
    assert_eq!(get("job/migrate", "{.status.succeeded}"), "1");

    succeed("upgrade harbor chart --set replicas=2,length=20,banner=false --wait --timeout 60s");
    assert_state("web web north", "2", "20");

    let refused = attempt("upgrade harbor chart --reuse-values --set length=500");
    let said = said_by(&refused);
    assert!(!refused.status.success(), "{said}");
    assert!(said.contains("no ship is that long"), "{said}");

    succeed("rollback harbor 1 --wait --timeout 60s");
    assert_state("banner web web north", "1", "10");
    let history: Vec<Value> = serde_json::from_slice(&succeed("history harbor -o json")).unwrap();
    let states: Vec<&Value> = history.iter().map(|release| &release["status"]).collect();
    assert_eq!(states, ["superseded", "superseded", "failed", "deployed"]);

    succeed("uninstall harbor --wait --timeout 60s");
    assert_eq!(released(), "");
    assert_eq!(names("secrets", "owner=helm"), "");
    assert_eq!(
        names("configmaps", "hook"),
        "post-delete post-install post-rollback post-upgrade pre-delete pre-install pre-rollback pre-upgrade"
    );
    // helm never deletes what is in crds/.
    cluster.kubectl(&["get", "crd/berths.helm.example.com"]);
}

fn helm(cluster: &Cluster, program: &str, line: &str) -> Output {
    let mut command = Command::new(program);
    // The user's own plugins, settings and discovery cache stay out of it.
    command
        .env_clear()
        .env("HOME", cluster.path("helm-home"))
        .env("KUBECONFIG", cluster.kubeconfig())
        .current_dir(fixture(""))
        .args(line.split_whitespace())
        .args(["--namespace", "harbor"]);
    run(&mut command, "")
}
