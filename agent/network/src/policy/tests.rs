//! Table tests of the rules. `tests/kernel` sends packets through them.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use types::network_policy::RESOURCE;

use super::rules::{Allowed, Rules, compute};
use super::{NAMESPACES, PODS, PolicyObjects, Sandbox};
use crate::cluster::ObjectName;

fn set(objects: &mut PolicyObjects, resource: &str, path: &str, object: &Value) {
    let (namespace, name) = path.split_once('/').unwrap();
    let (name, json) = (ObjectName::new(namespace, name), object.to_string());
    objects.set(resource, name, Some(json.as_bytes())).unwrap();
}

/// The policy `shop/policy` selects `shop/db`, which is this node's only pod.
fn cluster(mut spec: Value) -> PolicyObjects {
    let mut objects = PolicyObjects::default();
    for (path, node, app, ip, port) in [
        ("shop/db", "here", "db", "10.0.1.2", 5432),
        ("shop/web", "there", "web", "10.0.2.2", 8080),
        ("tools/web", "there", "web", "10.0.2.3", 8081),
        ("tools/cron", "there", "cron", "10.0.2.4", 8082),
    ] {
        let ports = json!([{"name": "main", "protocol": "TCP", "containerPort": port}]);
        let pod =
            json!({"uid": path, "node": node, "labels": {"app": app}, "ips": [ip], "ports": ports});
        set(&mut objects, PODS, path, &pod);
    }
    for name in ["shop", "tools", "kube-system"] {
        let namespace = json!({"labels": {"name": name}});
        set(&mut objects, NAMESPACES, &format!("/{name}"), &namespace);
    }
    spec["podSelector"] = json!({"matchLabels": {"app": "db"}});
    set(
        &mut objects,
        RESOURCE,
        "shop/policy",
        &json!({"spec": spec}),
    );
    objects
}

fn rules(objects: &PolicyObjects, sandboxes: &[(&str, Sandbox)]) -> Rules {
    let named =
        |(name, sandbox): &(&str, Sandbox)| (ObjectName::new("shop", name), sandbox.clone());
    let sandboxes = BTreeMap::from_iter(sandboxes.iter().map(named));
    compute("here", objects, &sandboxes, "10.0.1.1".parse().ok())
}

/// With each set in the place of its name.
fn lines(rules: &Rules, allowed: &Allowed) -> Vec<String> {
    let expand = |word: &str| {
        word.strip_prefix('@')
            .map_or(word, |name| &rules.sets.by_name[name].elements)
            .to_owned()
    };
    let lines = allowed
        .general
        .iter()
        .chain(allowed.namespaces.iter().flat_map(|it| &it.matches));
    lines
        .map(|line| Vec::from_iter(line.split(' ').map(expand)).join(" "))
        .collect()
}

/// The matches after the one for the pod itself, without the pod's own address.
fn allowed(lines: &[String], field: &str) -> String {
    assert_eq!(lines[0], "ip saddr . ip daddr { 10.0.1.2 . 10.0.1.2 }");
    let own = format!("ip {field} 10.0.1.2");
    let rest = lines[1..]
        .iter()
        .map(|line| match line.strip_prefix(&own).unwrap() {
            "" => "all",
            rest => rest.trim(),
        });
    Vec::from_iter(rest).join("; ")
}

#[test]
fn ingress_rules_become_matches() {
    let (web, tools) = (
        json!({"matchLabels": {"app": "web"}}),
        json!({"matchLabels": {"name": "tools"}}),
    );
    #[rustfmt::skip]
    let rows = [
        (json!([]), ""),
        (json!([{}]), "all"),
        (json!([{"from": [{"podSelector": web}]}]), "ip saddr 10.0.2.2"),
        (json!([{"from": [{"namespaceSelector": tools}]}]), "ip saddr { 10.0.2.3, 10.0.2.4 }"),
        (json!([{"from": [{"namespaceSelector": tools, "podSelector": web}]}]), "ip saddr 10.0.2.3"),
        (json!([{"from": [{"namespaceSelector": {}, "podSelector": web}]}]), "ip saddr { 10.0.2.2, 10.0.2.3 }"),
        (json!([{"from": [{"podSelector": {"matchLabels": {"app": "none"}}}]}]), ""),
        (json!([{"from": [{"ipBlock": {"cidr": "10.0.0.1/8", "except": ["10.1.0.0/16", "10.1.2.0/24"]}}, {"ipBlock": {"cidr": "::/0"}}]}]),
            "ip saddr { 10.0.0.0-10.0.255.255, 10.2.0.0-10.255.255.255 }"),
        (json!([{"from": [{"ipBlock": {"cidr": "0.0.0.0/0", "except": ["0.0.0.0/1", "192.0.0.0/2"]}}, {"ipBlock": {"cidr": "1.1.1.1/32"}}, {"ipBlock": {"cidr": "130.0.0.0/8"}}]}]),
            "ip saddr { 1.1.1.1, 128.0.0.0-191.255.255.255 }"),
        (json!([{"ports": [{"port": 80, "endPort": 90}, {"port": 85}, {"port": 443}, {"protocol": "SCTP"}]}]),
            "tcp dport { 80-90, 443 }; meta l4proto sctp"),
        (json!([{"from": [{"podSelector": web}], "ports": [{"port": "main"}]}]),
            "ip saddr 10.0.2.2 ip daddr . tcp dport { 10.0.1.2 . 5432 }"),
        (json!([{"ports": [{"port": "main", "protocol": "UDP"}, {"port": "other"}]}]), ""),
    ];
    for (ingress, expected) in rows {
        let objects = cluster(json!({"policyTypes": ["Ingress"], "ingress": ingress}));
        let rules = rules(&objects, &[]);
        assert_eq!(
            allowed(&lines(&rules, &rules.ingress), "daddr"),
            expected,
            "{ingress}"
        );
        assert_eq!(lines(&rules, &rules.egress), ["ip saddr 10.0.1.2"]);
        assert_eq!(Vec::from_iter(rules.selected), ["shop/db"]);
    }
}

#[test]
fn egress_rules_resolve_named_ports_on_the_peer_and_see_the_dns_server_as_a_pod() {
    let system = json!({"matchLabels": {"name": "kube-system"}});
    let dns = json!({"namespaceSelector": system, "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}}});
    let (tcp, udp) = (
        "ip daddr . tcp dport { 10.0.1.1 . 53 }",
        "ip daddr . udp dport { 10.0.1.1 . 53 }",
    );
    #[rustfmt::skip]
    let rows = [
        (json!([]), String::new()),
        (json!([{"ports": [{"port": "main"}]}]),
            "ip daddr . tcp dport { 10.0.1.2 . 5432, 10.0.2.2 . 8080, 10.0.2.3 . 8081, 10.0.2.4 . 8082 }".to_owned()),
        (json!([{"to": [dns], "ports": [{"port": 53, "protocol": "UDP"}]}]), udp.to_owned()),
        (json!([{"to": [dns], "ports": [{"port": "dns-tcp"}]}]), tcp.to_owned()),
        (json!([{"to": [{"namespaceSelector": system}]}]), format!("{tcp}; {udp}")),
        (json!([{"to": [dns], "ports": [{"port": 22}]}]), String::new()),
    ];
    for (egress, expected) in rows {
        let objects = cluster(json!({"policyTypes": ["Egress"], "egress": egress}));
        let rules = rules(&objects, &[]);
        assert_eq!(
            allowed(&lines(&rules, &rules.egress), "saddr"),
            expected,
            "{egress}"
        );
        assert_eq!(lines(&rules, &rules.ingress), ["ip daddr 10.0.1.2"]);
    }
}

#[test]
fn a_sandbox_decides_who_has_its_address() {
    let sandbox = |uid: &str, address: &str, is_static| Sandbox {
        uid: uid.to_owned(),
        addresses: vec![address.parse().unwrap()],
        is_static,
    };
    let objects = cluster(json!({"policyTypes": ["Ingress"]}));
    let moved = rules(&objects, &[("db", sandbox("shop/db", "10.0.1.9", false))]);
    assert_eq!(
        lines(&moved, &moved.ingress),
        ["ip saddr . ip daddr { 10.0.1.9 . 10.0.1.9 }"]
    );
    // A static pod without a mirror pod has taken the address that the status of `db` still shows.
    let taken = rules(&objects, &[("static", sandbox("1", "10.0.1.2", true))]);
    assert_eq!(lines(&taken, &taken.ingress), ["ip daddr 10.0.1.2"]);
    assert!(taken.addresses["shop/db"].is_empty());
}

#[test]
fn a_namespace_with_too_many_rules_stays_isolated() {
    let ingress = Vec::from_iter((1..=6_000).map(|port| json!({"ports": [{"port": port}]})));
    let rules = rules(
        &cluster(json!({"policyTypes": ["Ingress"], "ingress": ingress})),
        &[],
    );
    let allowed = allowed(&lines(&rules, &rules.ingress), "daddr");
    assert!(allowed.ends_with("; tcp dport 5000"));
    assert_eq!(Vec::from_iter(rules.over_limit), ["shop/db"]);
}
