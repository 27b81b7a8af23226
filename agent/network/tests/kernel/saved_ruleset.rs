//! An administrator saves the output of `nft list ruleset`, and loads it after the cluster has changed.

use std::time::Duration;

use agent_network::cluster::SERVICES;
use agent_network::pods::plan::plan;
use agent_network::pods::{Backend, PodRoutes, PodRoutesConfig};
use serde_json::json;

use crate::namespace::{Namespace, eventually};
use crate::policy::enforcer;
use crate::testbed::{A, A2, B, B1, Network, Objects, Proxy, server};

/// The ways in which a firewall's file is loaded.
#[derive(Debug, Clone, Copy)]
enum Load {
    /// The file begins with `flush ruleset`, so the tables are new.
    Replace,
    /// As a service's restart does: a flush, and a moment later a file that flushes again.
    Restart,
    /// The file flushes each table, which keeps its handle and its number of rules.
    FlushTables,
    /// The file flushes nothing.
    Append,
}

const LOADS: [Load; 4] = [
    Load::Replace,
    Load::Restart,
    Load::FlushTables,
    Load::Append,
];

fn load(host: &Namespace, how: Load, saved: &str) {
    let mut file = String::new();
    match how {
        Load::Replace => file += "flush ruleset\n",
        Load::Restart => {
            host.nft("flush ruleset");
            file += "flush ruleset\n";
        }
        Load::FlushTables => {
            for table in host.nft("list tables").lines() {
                file += &format!("flush {table}\n");
            }
        }
        Load::Append => {}
    }

    file += saved;
    host.try_run(&["nft", "--file", "-"], &file).unwrap();
}

/// Any write changes it.
fn with_handles(host: &Namespace, table: &str) -> String {
    let list = format!("list table {table}");
    host.try_run(&["nft", "--handle", &list], "").unwrap()
}

/// Makes the agent check its tables several times, as another program's changes to its own table do.
fn assert_left_alone(host: &Namespace, table: &str) {
    // A write may still be deleting what it no longer needs.
    std::thread::sleep(Duration::from_secs(3));
    let before = with_handles(host, table);
    for _ in 0..3 {
        host.nft("add table inet other; delete table inet other");
        std::thread::sleep(Duration::from_millis(600));
    }
    assert_eq!(with_handles(host, table), before);
}

#[test]
#[ignore = "system"]
fn old_service_rules_are_replaced() {
    let (net, mut objects) = (Network::new(), Objects::new());
    let a = Proxy::start(&net.a, "a", A);
    objects.service("old", "10.96.0.1", json!({}), &[A2]);
    objects.publish(&[&a]);
    let saved = net.a.nft("list ruleset");
    objects.set(SERVICES, "old", None);
    objects.service("new", "10.96.0.2", json!({}), &[B1]);
    objects.publish(&[&a]);
    let is_current =
        || server(&net.a1.tcp("10.96.0.2:80")) == "b1" && net.a1.tcp("10.96.0.1:80") == "dropped";

    for how in LOADS {
        load(&net.a, how, &saved);
        eventually(&format!("{how:?} is undone"), is_current);
    }
    assert_left_alone(&net.a, "ip services-a");

    a.stop();
    load(&net.a, Load::Replace, &saved);
    assert!(!is_current());
    let a = Proxy::start(&net.a, "a", A);
    objects.publish(&[&a]);
    assert!(is_current());
}

#[test]
#[ignore = "system"]
fn the_rules_of_former_ipv6_services_are_removed() {
    let (host, mut objects) = (Namespace::new(), Objects::new());
    let a = Proxy::start(&host, "a", A);
    objects.service("old", "fd00:96::1", json!({}), &[]);
    objects.publish(&[&a]);
    let has_service = || host.nft("list ruleset").contains("fd00:96::1");
    eventually("the IPv6 rules are written", has_service);
    let saved = host.nft("list ruleset");
    a.stop();

    host.nft("flush ruleset");
    objects.set(SERVICES, "old", None);
    let a = Proxy::start(&host, "a", A);
    objects.publish(&[&a]);
    assert_eq!(host.nft("list tables"), "table ip services-a\n");

    load(&host, Load::Replace, &saved);
    eventually("the IPv6 Service is gone", || !has_service());
}

#[test]
#[ignore = "system"]
fn old_policy_rules_are_replaced() {
    let net = Network::new();
    let mut a = enforcer(&net);
    // Both versions have the same chains, with as many rules.
    let on_port = |port: u16| json!([{"ports": [{"port": port}]}]);
    net.a1.serve("a1", 9000);
    a.policy("a1", "ingress", on_port(8080));
    let saved = net.a.nft("list ruleset");
    a.policy("a1", "ingress", on_port(9000));
    let is_current = || {
        server(&net.a2.tcp("10.244.1.11:9000")) == "a1"
            && net.a2.tcp("10.244.1.11:8080") == "dropped"
    };

    for how in LOADS {
        load(&net.a, how, &saved);
        eventually(&format!("{how:?} is undone"), is_current);
    }
    assert_left_alone(&net.a, "inet reckon-policy");

    a.stop();
    load(&net.a, Load::Replace, &saved);
    assert!(!is_current());
    let mut a = enforcer(&net);
    a.policy("a1", "ingress", on_port(9000));
    assert!(is_current());
}

#[test]
#[ignore = "system"]
fn a_copy_of_the_same_policy_table_is_rewritten() {
    let net = Network::new();
    let mut a = enforcer(&net);
    a.policy("a1", "ingress", json!([]));
    // The addresses of the pods are in sets, which a count of rules does not see.
    let saved = net
        .a
        .nft("list ruleset")
        .replace("10.244.1.12", "10.244.1.99");

    load(&net.a, Load::Replace, &saved);
    eventually("the pod that the copy lacks is reached", || {
        server(&net.a1.tcp("10.244.1.12:8080")) == "a2"
    });
}

#[test]
#[ignore = "system"]
fn the_policy_table_is_removed_from_a_node_without_policies() {
    let net = Network::new();
    let mut a = enforcer(&net);
    a.policy("a1", "ingress", json!([]));
    let saved = net.a.nft("list ruleset");
    a.stop();
    net.a.nft("flush ruleset");
    let mut a = enforcer(&net);
    a.publish();

    load(&net.a, Load::Replace, &saved);
    eventually("the table is gone", || net.a.nft("list tables").is_empty());
    assert_eq!(server(&net.a2.tcp("10.244.1.11:8080")), "a1");
}

#[test]
#[ignore = "system"]
fn old_rules_of_the_pod_network_are_noticed_and_replaced() {
    let (host, mut objects) = (Namespace::new(), Objects::new());
    let config = PodRoutesConfig {
        backend: Backend::Cloud,
        node_ip: A.parse().unwrap(),
        mtu: None,
        key: None,
        bridge: "pods".to_owned(),
        tunnel: "tunnel".to_owned(),
        table: "pods".to_owned(),
        route_metric: 1_000,
    };
    let old = plan(&objects.cluster, "a", config.node_ip, config.backend);
    objects.node("b", B, "10.244.7.0/24");
    let new = plan(&objects.cluster, "a", config.node_ip, config.backend);

    host.block_on(async {
        let routes = PodRoutes::open(config).await.unwrap();
        routes.set_local(&old.own, Some(&old)).await.unwrap();
        let saved = host.nft("list ruleset");
        routes.set_local(&new.own, Some(&new)).await.unwrap();
        let current = host.nft("list ruleset");
        assert_ne!(saved, current);

        let of_ipv6 = "table ip6 pods {\n}\n";
        let loads = LOADS.map(|how| (how, saved.as_str()));
        for (how, file) in loads.into_iter().chain([(Load::Append, of_ipv6)]) {
            host.nft("add table inet other; delete table inet other");
            assert!(routes.is_intact().await.unwrap(), "before {how:?}");

            load(&host, how, file);
            assert!(!routes.is_intact().await.unwrap(), "after {how:?}");

            routes.set_local(&new.own, Some(&new)).await.unwrap();
            assert_eq!(host.nft("list ruleset"), current, "{how:?}");
        }
    });
}
