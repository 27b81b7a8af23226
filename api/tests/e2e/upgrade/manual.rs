//! `--manual-upgrade`, `reckon upgrade status` and `reckon upgrade finish`, with `--max-level` in place of an earlier release.

use std::{fs, thread};

use http::Method;
use serde_json::{Value, json};

use super::{FLOOR, LEVEL, LOOK, Server, levels, rises, says, stop, without_max_level};
use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::wait;

const AUTOMATIC: &str = "--manual-upgrade=false";

#[test]
#[ignore = "system"]
fn one_server_holds_the_level_until_an_administrator_finishes() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 1,
        flags: &["--no-restart", "--max-level", "10"],
    });
    assert!(!says(&cluster, "status").contains("unfinished"));
    let upgrade = |number: u16, flag: &[&str]| {
        let mut command = without_max_level(&stop(&cluster, number));
        command.retain(|it| it != "--manual-upgrade");
        command.extend(flag.iter().map(|it| it.to_string()));
        let server = Server::start(&cluster, &command);
        cluster.wait_until_serving(number);
        server
    };
    let mut servers = vec![upgrade(1, &[]), upgrade(2, &[AUTOMATIC])];
    next_step_becomes(&cluster, "upgradeServers", &["server-3"]);
    is_refused(&cluster, &[], "server-3 supports format levels up to 10");
    servers.push(upgrade(3, &[AUTOMATIC]));

    // The leader itself would raise the level.
    cluster.lead("server-2");
    thread::sleep(LOOK);
    assert_eq!(levels(&cluster), [FLOOR; 3]);
    let status = next_step_becomes(&cluster, "finish", &[]);
    let manual = [0, 1, 2].map(|it| status["servers"][it]["manualUpgrade"] == true);
    assert_eq!(manual, [true, false, false], "{status}");
    assert_eq!(status["agents"][0]["version"], env!("CARGO_PKG_VERSION"));
    assert!(
        says(&cluster, "upgrade status").contains("Format level: 10, held by --manual-upgrade")
    );
    assert!(says(&cluster, "upgrade status -o yaml").contains("held: true"));
    assert!(says(&cluster, "status").contains("An upgrade is unfinished"));

    only_an_administrator_finishes(&cluster);
    let (path, body) = ("/reckon/v1/upgrade/finish", br#"{"dryRun":true}"#.to_vec());
    let api = cluster.api(1);
    let answer = api.send(Method::POST, path, "application/json", body, 30);
    assert_eq!(answer.unwrap().code, 400);

    // Dropping a server kills it.
    let third = servers.pop().unwrap().command.clone();
    next_step_becomes(&cluster, "startServers", &["server-3"]);
    is_refused(&cluster, &[], "server-3 does not answer");
    servers.push(Server::start(&cluster, &third));
    cluster.wait_until_serving(3);
    next_step_becomes(&cluster, "finish", &[]);
    assert_eq!(levels(&cluster), [FLOOR; 3]);

    // The Node of an agent that is still old, and gone.
    let status = json!({"nodeInfo": {"kubeletVersion": "v1.36.2-reckon-0.1.0"}});
    let node =
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "old"}, "status": status});
    cluster.apply(&node.to_string());
    next_step_becomes(&cluster, "upgradeAgents", &["old"]);
    let said = says(&cluster, "upgrade finish");
    assert!(said.contains("There is no way back"), "{said}");
    assert!(said.contains("until you upgrade them: old"), "{said}");
    cluster.kubectl(&["delete", "node", "old"]);
    rises(&cluster);
    let again = cluster.reckon_json(&["upgrade", "finish"]);
    assert_eq!(again, json!({"previousLevel": LEVEL, "level": LEVEL}));
    next_step_becomes(&cluster, "none", &[]);
    assert!(!says(&cluster, "status").contains("unfinished"));
    drop(servers);
    cluster.stop();
}

#[test]
fn a_new_cluster_starts_at_the_newest_level() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &[],
    });
    let status = next_step_becomes(&cluster, "none", &[]);
    assert_eq!(status["level"], LEVEL);
    assert_eq!(status["held"], true);
    cluster.stop();
}

/// The user has every right on Reckon's own resources, and none on nodes.
fn only_an_administrator_finishes(cluster: &Cluster) {
    let (group, metadata) = ("rbac.authorization.k8s.io", json!({"name": "operator"}));
    let role = json!({
        "apiVersion": format!("{group}/v1"), "kind": "ClusterRole", "metadata": metadata,
        "rules": [{"apiGroups": ["reckon.dev"], "resources": ["*"], "verbs": ["*"]}],
    });
    cluster.apply(&role.to_string());
    let bind = "create clusterrolebinding operator --clusterrole=operator --user=operator";
    cluster.kubectl(&Vec::from_iter(bind.split(' ')));
    let path = cluster.path("operator.kubeconfig");
    let issued = cluster.reckon(&["kubeconfig", "--user=operator"]);
    fs::write(&path, issued.stdout).unwrap();
    let operator = format!("--kubeconfig={}", path.display());
    let status = cluster.reckon_json(&["upgrade", "status", &operator]);
    assert_eq!(status["next"]["action"], "checkAgents", "{status}");
    is_refused(cluster, &[&operator], "Forbidden");
}

fn is_refused(cluster: &Cluster, flags: &[&str], cause: &str) {
    // A request may meet an election first.
    wait::until(&format!("a refusal because of {cause:?}"), 30, || {
        let output = cluster.reckon(&[&["upgrade", "finish"][..], flags].concat());
        let said = said_by(&output);
        assert!(!output.status.success(), "{said}");
        said.contains(cause).then_some(()).ok_or(said)
    });
}

fn next_step_becomes(cluster: &Cluster, action: &str, names: &[&str]) -> Value {
    wait::until(&format!("the next step to be {action}"), 30, || {
        let status = cluster.reckon_json(&["upgrade", "status"]);
        if status["next"]["action"] == action && status["next"]["names"] == json!(names) {
            Ok(status)
        } else {
            Err(status)
        }
    })
}
