//! Carries out docs/operate/upgrade.md on a released cluster: upgrade, roll back, upgrade again and finish, under writes.

use std::process::Command;

use serde_json::{Value, json};

use super::load::Load;
use super::page::Page;
use super::{NODES, Release, SERVERS, containers, json_of, level, start_released};
use crate::harness::cluster::{reckon, run, said_by};
use crate::harness::networked::{Networked, becomes, pod};
use crate::harness::wait;

/// Under the load, this many writes make enough snapshots for RocksDB to compact.
const WRITES_TO_COMPACT: usize = 1_200;

#[test]
#[ignore = "long"]
fn full_a_cluster_of_0_6_is_upgraded_rolled_back_and_finished() {
    upgrade_and_roll_back(Release::V0_6);
}

fn upgrade_and_roll_back(release: Release) {
    let Some(released) = release.program() else {
        return;
    };
    let (old_level, newest) = (
        release.level(),
        u64::from(eventstore::MAX_SUPPORTED_VERSION),
    );
    let raises_level = old_level < newest;
    let last_step = if raises_level { "finish" } else { "none" };
    let cluster = Networked::new(&[SERVERS, NODES].concat());
    let archive = format!("file://{}", cluster.hosts.path("archive").display());
    let settings = format!("archive = '{archive}'\nsnapshot-log-bytes = '128Ki'\n");
    let page = Page::install(&cluster, &released, &settings);
    let unit = |name: &str| page.unit(name);
    let [a, b] = start_released(&cluster, &released, unit);
    cluster.hosts.apply(&only_a_reaches_b().to_string());
    let before = containers(&cluster);
    let load = Load::start(&cluster);
    let status_becomes = |versions: &str, next: &str| {
        let versions = versions.replace("OLD", release.name());
        upgrade_status_becomes(&cluster, &format!("{old_level} {versions} {next}"));
    };
    let check = |stage: &str| {
        load.wait_for(50);
        load.check_present(&cluster);
        pods_work(&cluster, stage, &a, &b);
        assert_eq!(containers(&cluster), before, "{stage}");
    };

    status_becomes("OLD OLD OLD OLD OLD OLD", "upgradeServers");
    page.follow("1. Back up");
    page.follow_on("2. Upgrade the servers", &SERVERS[..1]);
    status_becomes("NEW OLD OLD OLD OLD OLD", "upgradeServers");
    if raises_level {
        finish_is_refused(
            &cluster,
            &format!("server-2 supports format levels up to {old_level}"),
        );
    }
    page.follow_on("2. Upgrade the servers", &SERVERS[1..]);
    status_becomes("NEW NEW NEW OLD OLD OLD", "upgradeAgents");
    page.follow("3. Upgrade the agents");
    status_becomes("NEW NEW NEW NEW NEW NEW", last_step);
    load.wait_for(WRITES_TO_COMPACT);
    check("upgraded");
    cluster.eventually(&["create", "configmap", "undone", "--from-literal=mode=good"]);
    let change = cluster.eventually(&[
        "patch",
        "configmap",
        "undone",
        r#"-p={"data":{"mode":"bad"}}"#,
        "-o=jsonpath={.metadata.resourceVersion}",
    ]);
    super::command(&cluster, reckon(), &format!("undo {change}"));
    let is_undone = || {
        assert_eq!(
            cluster.eventually(&["get", "configmap", "undone", "-o=jsonpath={.data.mode}"]),
            "good"
        )
    };
    assert_eq!(level(&cluster), old_level);
    let started_by_new_agent = container_of(&cluster, "upgraded");

    // The release then replays a log that this program wrote, and finds what a crash leaves.
    cluster.hosts.host("server-1").stop("reckon", "KILL");
    page.follow("Roll back");
    status_becomes("OLD OLD OLD OLD OLD OLD", "upgradeServers");
    load.wait_for(WRITES_TO_COMPACT);
    check("rolled-back");
    is_undone();
    assert_eq!(container_of(&cluster, "upgraded"), started_by_new_agent);
    cluster.eventually(&["delete", "pod", "upgraded", "--ignore-not-found"]);
    for line in ["verify", &format!("backup verify --backup {archive}")] {
        super::command(&cluster, &released, line);
    }

    page.follow("2. Upgrade the servers");
    page.follow("3. Upgrade the agents");
    status_becomes("NEW NEW NEW NEW NEW NEW", last_step);
    let said = page.follow("4. Finish");
    let outcome = if raises_level {
        "There is no way back"
    } else {
        "nothing changed"
    };
    assert!(said.contains(outcome), "{said}");
    upgrade_status_becomes(&cluster, &format!("{newest} NEW NEW NEW NEW NEW NEW none"));
    check("finished");
    is_undone();
    println!("{} writes were acknowledged", load.finish(&cluster));
    super::command(&cluster, reckon(), "verify");

    let server = cluster.hosts.host("server-1");
    server.stop("reckon", "TERM");
    cluster.start_server("server-1", &released);
    if !raises_level {
        cluster.eventually(&["--context=server-1", "get", "pod", "finished"]);
        return;
    }
    wait::until("the release to refuse the data", 60, || {
        (!server.is_running("reckon"))
            .then_some(())
            .ok_or("it runs")
    });
    let log = server.log("reckon");
    assert!(log.contains("upgrade this server"), "{log}");
}

fn container_of(cluster: &Networked, pod: &str) -> String {
    let output = "--output=jsonpath={.status.containerStatuses[0]['containerID','state']}";
    let container = cluster.eventually(&["get", "pod", pod, output]);
    assert!(container.contains("running"), "{container}");
    container
}

fn only_a_reaches_b() -> Value {
    let app = |name: &str| json!({"matchLabels": {"app": name}});
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "b"},
        "spec": {"podSelector": app("b"), "ingress": [{"from": [{"podSelector": app("a")}]}]},
    })
}

/// The old pods keep their network, their policy and their Secret's updates, and a new pod, named after the stage, starts. Its new Service
/// has a name, so the running agent has the DNS server.
fn pods_work(cluster: &Networked, stage: &str, a: &str, b: &str) {
    let patch = format!(r#"--patch={{"stringData":{{"password":"{stage}"}}}}"#);
    cluster.eventually(&["patch", "secret", "login", &patch]);
    becomes("the mounted Secret", stage, || {
        cluster.get("node-1", &format!("{a}:8080/cgi-bin/cat?/secret/password"))
    });
    let new = cluster.run_pod(&pod(stage, "node-1"));
    let new = new.as_str();
    cluster.eventually(&["expose", "pod", stage, "--port=8080"]);
    becomes("the new Service", "1", || {
        cluster.get_from_pod("node-1", a, &format!("{stage}:8080/version"))
    });
    for (from, to, expected) in [(a, b, a), (new, a, new), (new, b, "")] {
        becomes(&format!("{from} as {to} sees it"), expected, || {
            cluster.get_from_pod("node-1", from, &format!("{to}:8080/cgi-bin/peer"))
        });
    }
}

/// `expected` is the level, the version of each server and each agent, and the next action. `NEW` stands for this program's version.
fn upgrade_status_becomes(cluster: &Networked, expected: &str) {
    let expected = expected.replace("NEW", env!("CARGO_PKG_VERSION"));
    becomes("the upgrade's status", &expected, || {
        let status = json_of(cluster, "upgrade status");
        let lists = ["servers", "agents"].map(|list| status[list].as_array());
        let versions = lists.into_iter().flatten().flatten();
        let words = std::iter::once(&status["level"])
            .chain(versions.map(|it| &it["version"]))
            .chain([&status["next"]["action"]]);
        Vec::from_iter(words.map(|it| it.to_string().replace('"', ""))).join(" ")
    });
}

fn finish_is_refused(cluster: &Networked, cause: &str) {
    let mut finish = Command::new(reckon());
    finish.env("KUBECONFIG", cluster.hosts.kubeconfig());
    let output = run(finish.args(["upgrade", "finish"]), "");
    let said = said_by(&output);
    assert!(!output.status.success() && said.contains(cause), "{said}");
}
