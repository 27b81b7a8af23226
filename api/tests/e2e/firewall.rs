//! A node's firewall is saved and loaded, with and without the agent's tables, while a NetworkPolicy is in force.

use std::fs;

use serde_json::{Value, json};

use crate::harness::cluster::{reckon, run, said_by};
use crate::harness::hosts::Host;
use crate::harness::networked::{Networked, becomes, pod};
use crate::harness::wait;

const MANUAL: &str = include_str!("../../../docs/operate/networking.md");
const OWN_TABLE: &str = "add table inet reckoning; add chain inet reckoning input { type filter hook input priority 0; }";

fn start() -> Networked {
    let cluster = Networked::new(&["server-1", "node-1"]);
    cluster.start_server("server-1", reckon());
    cluster.start_agent("node-1", reckon(), &[]);
    cluster.wait_for_node("node-1");
    cluster
}

fn tables(node: &Host) -> String {
    node.run(&["nft", "list", "tables"])
}

/// The manual's command, which prints the ruleset.
fn save_command() -> &'static str {
    let line = MANUAL
        .lines()
        .find(|line| line.starts_with("(echo 'flush ruleset'"));
    line.unwrap().rsplit_once(" > ").unwrap().0
}

/// The row of `reckon doctor` about saved rulesets, on a host whose /etc/nftables.conf has `content`.
fn doctor(cluster: &Networked, content: &str) -> Value {
    let node = cluster.hosts.host("node-1");
    cluster.write("node-1", "root/etc/nftables.conf", content);
    let mut command = node.command(reckon());
    command.args([
        "doctor",
        "--role=agent",
        "-o=json",
        "--root",
        &node.path("root"),
    ]);
    let output = run(&mut command, "");

    let said = said_by(&output);
    assert!(said.contains("the host's rules admit"), "{said}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let mut rows = report["host"].as_array().unwrap().iter();
    let row = rows.find(|row| row["message"].as_str().unwrap().contains("Reckon's tables"));
    row.unwrap_or_else(|| panic!("{report:#}")).clone()
}

/// The `nft` that the network daemon has started.
fn guard_holder(daemon: u32) -> Result<String, &'static str> {
    let threads = fs::read_dir(format!("/proc/{daemon}/task"))
        .unwrap()
        .flatten();
    let children = threads.flat_map(|thread| fs::read_to_string(thread.path().join("children")));
    let children = String::from_iter(children);
    let holder = children.split_whitespace().next();
    holder.map(str::to_owned).ok_or("the daemon has no child")
}

#[test]
#[ignore = "system"]
fn a_ruleset_that_is_saved_as_the_manual_says_loads_under_a_policy() {
    let cluster = start();
    let node = cluster.hosts.host("node-1");
    let [db, client, other] =
        ["db", "client", "other"].map(|name| cluster.run_pod(&pod(name, "node-1")));
    let get = |from: &str| cluster.get_from_pod("node-1", from, &format!("{db}:8080/version"));
    let app = |name: &str| json!({"matchLabels": {"app": name}});
    let policy = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "db"},
        "spec": {"podSelector": app("db"), "ingress": [{"from": [{"podSelector": app("client")}]}]},
    });
    cluster.hosts.apply(&policy.to_string());
    let has_guard = || tables(node).contains("-guard-").to_string();
    becomes("the guard", "true", has_guard);
    node.run(&["nft", OWN_TABLE]);

    // The whole ruleset does not load, and doctor says why.
    let whole = node.run(&["sh", "-c", "echo flush ruleset; nft list ruleset"]);
    let refusal = said_by(&run(node.command("nft").args(["--file", "-"]), &whole));
    assert!(refusal.contains("Operation not permitted"), "{refusal}");
    let row = doctor(&cluster, &whole);
    assert_eq!(row["result"], "finding", "{row}");
    assert!(
        row["remedy"].as_str().unwrap().ends_with(save_command()),
        "{row}"
    );

    let saved = node.run(&["sh", "-c", save_command()]);
    let row = doctor(&cluster, &saved);
    assert_eq!(row["result"], "ok", "{row}");
    assert!(
        row["message"].as_str().unwrap().ends_with(save_command()),
        "{row}"
    );
    let reload = || node.run(&["nft", "--file", &node.path("root/etc/nftables.conf")]);
    reload();
    assert!(tables(node).contains("table inet reckoning"));
    assert_eq!(get(&other), "");
    becomes("db for its client", "1", || get(&client));
    assert_eq!(get(&other), "");

    // Without an agent, the daemon replaces the guard's holder, and a reload opens nothing.
    let [_, daemon] = cluster.agent_pids("node-1");
    node.stop("reckon", "KILL");
    let holder = guard_holder(daemon).unwrap();
    node.run(&["sh", "-c", &format!("kill -KILL {holder}")]);
    wait::until("another holder", 30, || match guard_holder(daemon)? {
        now if now == holder => Err("it is the same"),
        _ => Ok(()),
    });
    becomes("the guard", "true", has_guard);
    reload();
    assert_eq!(get(&other), "");

    node.start_again("reckon");
    becomes("db for its client", "1", || get(&client));
    assert_eq!(get(&other), "");
}

#[test]
#[ignore = "system"]
fn old_host_ports_and_unused_tables_do_not_stay() {
    let cluster = start();
    let node = cluster.hosts.host("node-1");
    let run_with_host_port = |name: &str| {
        let mut pod = pod(name, "node-1");
        pod["spec"]["containers"][0]["ports"] = json!([{"containerPort": 8080, "hostPort": 8088}]);
        cluster.run_pod(&pod)
    };
    let host_port = || cluster.get("server-1", &format!("{}:8088/version", node.address));
    let (of_nft, of_iptables) = (node.path("saved.nft"), node.path("saved.iptables"));
    let old = run_with_host_port("old");
    let save =
        format!("(echo flush ruleset; nft list ruleset) >{of_nft}; iptables-save >{of_iptables}");
    node.run(&["sh", "-c", &save]);
    cluster.hosts.kubectl(&["delete", "pod", "old"]);
    run_with_host_port("new");
    let log = node.log("reckon");
    assert!(!log.contains("another program"), "{log}");

    for load in [
        ["iptables-restore", "--", &of_iptables],
        ["nft", "--file", &of_nft],
    ] {
        node.run(&load);
        becomes("the host port", "1", host_port);
        let rules = node.run(&["iptables", "-t", "nat", "-S"]);
        assert!(!rules.contains(&format!("{old}:8080")), "{rules}");
    }

    // The agent is down during the load, and returns without its Service proxy. A guard that was saved as JSON has lost its owner.
    node.stop("reckon", "TERM");
    node.run(&["nft", "--file", &of_nft]);
    let listed = tables(node);
    let id = listed
        .lines()
        .find_map(|it| it.strip_prefix("table ip reckon-pods-"))
        .unwrap();
    node.run(&["nft", &format!("add table inet reckon{id}-guard-1")]);
    cluster.start_agent("node-1", reckon(), &["--no-service-proxy"]);
    becomes("the host port", "1", host_port);
    becomes(
        "the agent's tables",
        &format!("table ip reckon-pods-{id}"),
        || {
            String::from_iter(
                tables(node)
                    .lines()
                    .filter(|table| table.contains("reckon")),
            )
        },
    );
}
