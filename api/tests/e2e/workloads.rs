//! The workload kinds with real containers, in one cluster: the PostgreSQL example, a CronJob, a DaemonSet, and a drain with a budget.

use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options, run, said_by};
use crate::harness::{image, wait};
use crate::volumes::{becomes, directory_of};

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples/postgres");

#[test]
#[ignore = "system"]
fn a_stateful_set_a_cron_job_a_daemon_set_and_a_budget_work_with_real_containers() {
    if prerequisites::program("postgres").is_none() {
        return;
    }
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &["--servers", "1"],
    });
    image::provide(&cluster, "v1");
    let mut build = Command::new(format!("{EXAMPLE}/build-image"));
    let built = run(build.arg(cluster.path("images")), "");
    assert!(built.status.success(), "{}", said_by(&built));
    cluster.up();
    // First, because its first run may be a minute away.
    cluster.apply(&cron_job().to_string());
    cluster.kubectl(&["apply", "-f", &format!("{EXAMPLE}/postgres.yaml")]);
    cluster.apply(&daemon_set().to_string());
    cluster.apply(&image::deployment(2, "v1", ""));

    sql(&cluster, "create table log as select 'kept' as entry");
    let directory = directory_of(&cluster, "data-postgres-0");
    let uid = || cluster.kubectl(&["get", "pod", "postgres-0", "-o=jsonpath={.metadata.uid}"]);
    let first = uid();
    cluster.kubectl(&["delete", "pod", "postgres-0"]);
    assert_eq!(sql(&cluster, "select entry from log"), "kept");
    assert_ne!(uid(), first);
    daemons_run_on(&cluster, "agent-1");

    // Stopping `up` removes every container and mount, and no volume.
    cluster.stop();
    assert!(directory.join("postgres/PG_VERSION").exists());
    cluster.set("--agents", "2");
    cluster.up();
    assert_eq!(sql(&cluster, "select entry from log"), "kept");
    daemons_run_on(&cluster, "agent-1 agent-2");

    cluster.kubectl(&["delete", "statefulset", "postgres"]);
    drain_respects_the_budget(&cluster);

    assert!(directory.exists());
    cluster.kubectl(&["delete", "pvc", "data-postgres-0", "--timeout=60s"]);
    becomes(&cluster, "pv", "{.items[*].status.phase}", "Released");
    cluster.kubectl(&["delete", "pv", "--all", "--timeout=60s"]);
    becomes(&cluster, "pv", "{.items[*].metadata.name}", "");
    assert!(!directory.exists());

    let job = wait::until("a Job of the CronJob to complete", 90, || {
        let done = "-o=jsonpath={.items[?(@.status.succeeded==1)].metadata.name}";
        let names = cluster.kubectl(&["get", "jobs", done]);
        names
            .split_whitespace()
            .last()
            .map(str::to_owned)
            .ok_or("none")
    });
    let job = format!("job/{job}");
    cluster.kubectl(&["wait", "--for=condition=Complete", &job]);
    let status = cluster.kubectl_json(&["get", "cronjob", "tick"])["status"].take();
    assert!(status["lastScheduleTime"].is_string(), "{status}");
    cluster.stop();
}

fn sql(cluster: &Cluster, statement: &str) -> String {
    let psql = ["exec", "postgres-0", "--", "psql", "-At", "-c", statement];
    wait::until("PostgreSQL to answer", 120, || {
        let output = cluster.kubectl_with(&psql, "");
        let answer = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        output
            .status
            .success()
            .then_some(answer)
            .ok_or(said_by(&output))
    })
}

fn cron_job() -> Value {
    let container = json!({"name": "tick", "image": image::reference("v1"), "command": ["true"]});
    let pod = json!({"spec": {"restartPolicy": "OnFailure", "containers": [container]}});
    json!({
        "apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "tick"},
        "spec": {"schedule": "* * * * *", "jobTemplate": {"spec": {"template": pod}}},
    })
}

fn daemon_set() -> Value {
    let labels = json!({"app": "daemon"});
    let container = json!({"name": "daemon", "image": image::reference("v1")});
    let spec = json!({"terminationGracePeriodSeconds": 1, "containers": [container]});
    json!({
        "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "daemon"},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}},
    })
}

/// The nodes of an application's pods that answer and are not being deleted, sorted.
fn serving(cluster: &Cluster, app: &str) -> String {
    let pods = cluster.kubectl_json(&["get", "pods", "-l", &format!("app={app}")]);
    let serves = |pod: &&Value| {
        let address = pod["status"]["podIP"].as_str();
        pod["metadata"]["deletionTimestamp"].is_null()
            && pod["status"]["containerStatuses"][0]["ready"] == true
            && address.is_some_and(|address| image::version_at(address).is_ok())
    };
    let pods = pods["items"].as_array().unwrap().iter().filter(serves);
    let mut nodes: Vec<_> = pods
        .filter_map(|it| it["spec"]["nodeName"].as_str())
        .collect();
    nodes.sort_unstable();
    nodes.join(" ")
}

fn wait_until_serving(cluster: &Cluster, app: &str, nodes: &str) {
    wait::until(&format!("{app} to serve on {nodes}"), 90, || {
        let found = serving(cluster, app);
        (found == nodes).then_some(()).ok_or(found)
    });
}

fn daemons_run_on(cluster: &Cluster, nodes: &str) {
    wait_until_serving(cluster, "daemon", nodes);
    let count = nodes.split(' ').count().to_string();
    becomes(cluster, "daemonset/daemon", "{.status.numberReady}", &count);
}

fn drain_respects_the_budget(cluster: &Cluster) {
    wait_until_serving(cluster, "web", "agent-1 agent-1");
    cluster.kubectl(&[
        "create",
        "pdb",
        "web",
        "--selector=app=web",
        "--min-available=2",
    ]);
    becomes(cluster, "pdb/web", "{.status.currentHealthy}", "2");
    let drain = ["drain", "agent-1", "--ignore-daemonsets"];
    let refused = cluster.kubectl_with(&[&drain[..], &["--timeout=2s"]].concat(), "");
    let said = said_by(&refused);
    assert!(
        !refused.status.success() && said.contains("disruption budget"),
        "{said}"
    );
    assert_eq!(serving(cluster, "web"), "agent-1 agent-1");

    cluster.kubectl(&["patch", "pdb/web", "-p", r#"{"spec": {"minAvailable": 1}}"#]);
    let mut command = cluster.kubectl_command(&drain);
    let command = command.arg("--timeout=90s").stdout(Stdio::null());
    let mut draining = command.spawn().unwrap();
    let ended = wait::until("the drain to end", 100, || {
        let available = "-o=jsonpath={.status.availableReplicas}";
        assert_ne!(cluster.kubectl(&["get", "deployment/web", available]), "");
        draining.try_wait().unwrap().ok_or("draining")
    });
    assert!(ended.success());
    wait_until_serving(cluster, "web", "agent-2 agent-2");
    assert_eq!(serving(cluster, "daemon"), "agent-1 agent-2");
}
