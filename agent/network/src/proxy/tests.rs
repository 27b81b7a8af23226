//! Table tests of the rules. `tests/kernel` sends packets through them.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::host::Host;
use super::rules::Item;
use super::ruleset::Ruleset;
use super::{ProxyConfig, conntrack, script};
use crate::cluster::{Cluster, ENDPOINT_SLICES, NODES, ObjectName, SERVICES};
use crate::family::Family;

fn set(cluster: &mut Cluster, resource: &str, name: &str, object: &Value) {
    let json = object.to_string();
    cluster
        .set(resource, ObjectName::new("ns", name), Some(json.as_bytes()))
        .unwrap();
}

/// Unless `service` says otherwise, it has the cluster IP 10.96.0.1 and TCP port 80, with node port 30080 and target port 8080.
fn set_service(cluster: &mut Cluster, name: &str, mut service: Value, endpoints: &[Value]) {
    let defaults = [
        ("clusterIP", json!("10.96.0.1")),
        ("ports", json!([{"port": 80, "nodePort": 30080}])),
    ];
    for (field, default) in defaults {
        if service["spec"][field].is_null() {
            service["spec"][field] = default;
        }
    }
    set(cluster, SERVICES, name, &service);
    let slice = json!({
        "metadata": {"labels": {"kubernetes.io/service-name": name}},
        "ports": [{"port": 8080}, {"name": "dns", "protocol": "UDP", "port": 5353}, {"name": "sig", "protocol": "SCTP", "port": 9}],
        "endpoints": endpoints,
    });
    set(cluster, ENDPOINT_SLICES, name, &slice);
}

fn on(node: &str, address: &str) -> Value {
    json!({"addresses": [address], "nodeName": node})
}

fn host(cluster: &Cluster) -> Host {
    host_of(Family::V4, cluster)
}

fn host_of(family: Family, cluster: &Cluster) -> Host {
    let config = ProxyConfig {
        checks: tokio::sync::watch::channel(()).1,
        dns: tokio::sync::watch::channel(None).1,
        health_port: None,
        ports_in_use: Default::default(),
        table: "services".to_owned(),
        node_name: "here".to_owned(),
        node_ip: [192, 0, 2, 1].into(),
    };
    Host::new(&config, family, cluster, None)
}

/// One line for each item but the cluster IP, with `web` in place of the chains' long suffix.
fn describe(items: &[Item]) -> Vec<String> {
    let line = |item: &Item| match item {
        Item::ClusterIp(_) | Item::Picker(..) | Item::AffinitySet(_) => None,
        Item::Ignored(reason) => Some(format!("ignored {reason}")),
        Item::Chain { name, rules } => Some(format!("{name}: {}", rules.join("; "))),
        _ => script::element(item, 0).map(|(set, key, value)| match value {
            Some(value) => format!("{set} {key} : {value}"),
            None => format!("{set} {key}"),
        }),
    };
    let short = |line: String| {
        let line = line.replace("ns/web/tcp/80/4756bfb79077", "web");
        line.replace("meta mark set meta mark | 0x4000", "MARK")
            .replace("meta l4proto tcp ", "")
    };
    let mut lines: Vec<_> = items.iter().filter_map(line).map(short).collect();
    lines.sort();
    lines
}

/// The Service has an address outside the default range, as one of an added ServiceCIDR has.
#[test]
fn a_load_balancer_on_the_external_address_is_served_behind_a_nat() {
    for (ingress, is_served) in [("203.0.113.1", true), ("203.0.113.2", false)] {
        let mut cluster = Cluster::default();
        set(
            &mut cluster,
            NODES,
            "here",
            &json!({"status": {"addresses": [{"type": "ExternalIP", "address": "203.0.113.1"}]}}),
        );
        let service = json!({"spec": {"type": "LoadBalancer"}, "status": {"loadBalancer": {"ingress": [{"ip": ingress}]}}});
        set_service(&mut cluster, "web", service, &[on("there", "10.244.2.1")]);
        let lines = describe(&Ruleset::new(host(&cluster), &cluster).1.added);
        assert_eq!(
            lines
                .iter()
                .any(|line| line.starts_with("addresses 192.0.2.1 ")),
            is_served,
            "{lines:?}"
        );
    }
}

#[test]
fn topology_hints_narrow_the_endpoints() {
    // The hints of 10.244.2.1, .2 and .3 as `zone/node`, and which of them this node in zone a uses.
    let rows = [
        (["a/", "b/", "a/"], "1 3"),
        (["a/", "b/", "/"], "1 2 3"),
        (["b/", "b/", "c/"], "1 2 3"),
        (["a/there", "a/here", "b/there"], "2"),
        (["a/there", "a/there", "b/there"], "1 2"),
        (["a/", "a/here", "b/there"], "1 2"),
        (["a/ unready", "b/", "b/"], "2 3"),
        (["/ unready", "a/", "b/"], "2"),
    ];
    for (hints, expected) in rows {
        let endpoints = hints.iter().zip(1..).map(|(hint, number)| {
            let mut endpoint = on("there", &format!("10.244.2.{number}"));
            endpoint["conditions"] = json!({"ready": !hint.ends_with("unready")});
            let (zone, node) = hint.trim_end_matches(" unready").split_once('/').unwrap();
            for (field, name) in [("forZones", zone), ("forNodes", node)] {
                if !name.is_empty() {
                    endpoint["hints"][field] = json!([{"name": name}]);
                }
            }
            endpoint
        });
        let mut cluster = Cluster::default();
        let node = json!({"metadata": {"labels": {"topology.kubernetes.io/zone": "a"}}});
        set(&mut cluster, NODES, "here", &node);
        let service = json!({"spec": {"clusterIP": "172.20.0.5"}});
        set_service(&mut cluster, "web", service, &Vec::from_iter(endpoints));
        let (_, change) = Ruleset::new(host(&cluster), &cluster);
        let lines = describe(&change.added);
        let used = lines.iter().filter_map(|line| {
            let (frontend, endpoint) = line.split_once(" : 10.244.2.")?;
            frontend.contains("172.20.0.5").then_some(&endpoint[..1])
        });
        assert_eq!(Vec::from_iter(used).join(" "), expected, "{hints:?}");
    }
}

#[test]
fn a_slice_with_the_headless_label_is_not_proxied() {
    for (label, is_used) in [("other", true), ("service.kubernetes.io/headless", false)] {
        let mut cluster = Cluster::default();
        set_service(&mut cluster, "web", json!({}), &[]);
        let labels = json!({"kubernetes.io/service-name": "web", label: ""});
        let slice = json!({"metadata": {"labels": labels}, "ports": [{"port": 8080}], "endpoints": [on("there", "10.244.2.5")]});
        set(&mut cluster, ENDPOINT_SLICES, "web", &slice);
        let (_, change) = Ruleset::new(host(&cluster), &cluster);
        assert_eq!(
            describe(&change.added).concat().contains("10.244.2.5"),
            is_used,
            "{label}"
        );
    }
}

#[test]
fn services_become_rules() {
    let (near, far) = (on("here", "10.244.1.5"), on("there", "10.244.2.5"));
    let leaving = |address: &str, serving: bool| json!({"addresses": [address], "nodeName": "there", "conditions": {"ready": false, "serving": serving, "terminating": true}});
    let only_far = [
        "addresses 10.96.0.1 . tcp . 80 : goto pick-tcp-1",
        "endpoints-tcp-0 10.96.0.1 . 80 . 0 : 10.244.2.5 . 8080",
    ];
    let with_far = |more: &[&'static str]| [&only_far[..], more].concat();
    let spec = |spec: Value| json!({"spec": spec});
    let rows = [
        (
            "cluster IP",
            json!({}),
            vec![far.clone(), near.clone(), far.clone()],
            vec![
                "addresses 10.96.0.1 . tcp . 80 : goto pick-tcp-2",
                "endpoints-tcp-0 10.96.0.1 . 80 . 0 : 10.244.1.5 . 8080",
                "endpoints-tcp-0 10.96.0.1 . 80 . 1 : 10.244.2.5 . 8080",
                "hairpin 10.244.1.5 . 10.244.1.5",
            ],
        ),
        (
            "headless",
            spec(json!({"clusterIP": "None"})),
            vec![far.clone()],
            vec![],
        ),
        (
            "ExternalName",
            spec(json!({"type": "ExternalName"})),
            vec![far.clone()],
            vec![],
        ),
        (
            "another proxy's",
            json!({"metadata": {"labels": {"service.kubernetes.io/service-proxy-name": "other"}}}),
            vec![far.clone()],
            vec![],
        ),
        (
            "IPv6 only",
            spec(json!({"clusterIP": "fd00::1"})),
            vec![far.clone()],
            vec![],
        ),
        (
            "dual stack",
            spec(json!({"clusterIPs": ["fd00::1", "10.96.0.1"]})),
            vec![far.clone(), on("there", "fd00::5")],
            with_far(&[]),
        ),
        (
            "a port repeated, and port 0",
            spec(json!({"ports": [{"port": 80}, {"port": 80}, {"port": 0}]})),
            vec![far.clone()],
            with_far(&[]),
        ),
        (
            "ports match by name and protocol",
            spec(
                json!({"ports": [{"name": "dns", "protocol": "UDP", "port": 53}, {"name": "dns", "port": 53}, {"name": "sig", "protocol": "SCTP", "port": 53}]}),
            ),
            vec![far.clone()],
            vec![
                "addresses 10.96.0.1 . sctp . 53 : goto pick-sctp-1",
                "addresses 10.96.0.1 . udp . 53 : goto pick-udp-1",
                "endpoints-sctp-0 10.96.0.1 . 53 . 0 : 10.244.2.5 . 9",
                "endpoints-udp-0 10.96.0.1 . 53 . 0 : 10.244.2.5 . 5353",
            ],
        ),
        (
            "ready before terminating",
            json!({}),
            vec![far.clone(), leaving("10.244.2.6", true)],
            with_far(&[]),
        ),
        (
            "only terminating",
            json!({}),
            vec![leaving("10.244.2.5", true), leaving("10.244.2.6", false)],
            with_far(&[]),
        ),
        (
            "unroutable addresses",
            spec(json!({"externalIPs": ["127.0.0.1", "0.0.0.0", "224.0.0.1"]})),
            vec![
                far.clone(),
                on("here", "127.0.0.1"),
                on("here", "169.254.0.9"),
            ],
            with_far(&[
                "ignored ns/web: endpoint 127.0.0.1 is not a routable address",
                "ignored ns/web: endpoint 169.254.0.9 is not a routable address",
            ]),
        ),
        (
            "no endpoints",
            spec(json!({"type": "NodePort", "externalIPs": ["198.51.100.1"]})),
            vec![],
            vec![
                "unserved-addresses 198.51.100.1 . tcp . 80 : goto refuse",
                "unserved-node-ports tcp . 30080 : goto refuse",
            ],
        ),
        (
            "internal policy without a local endpoint",
            spec(json!({"internalTrafficPolicy": "Local"})),
            vec![far.clone()],
            vec!["unserved-addresses 10.96.0.1 . tcp . 80 : drop"],
        ),
        (
            "external policy without a local endpoint",
            spec(json!({"type": "NodePort", "externalTrafficPolicy": "Local"})),
            vec![far.clone()],
            with_far(&[
                "all-web: dnat to 10.244.2.5:8080",
                "external-web: ip saddr 10.244.1.0/24 goto all-web; fib saddr type local MARK goto all-web; drop",
                "node-ports tcp . 30080 : goto external-web",
            ]),
        ),
        (
            "source ranges",
            json!({
               "spec": {"type": "LoadBalancer", "externalIPs": ["198.51.100.1"], "loadBalancerSourceRanges": ["192.0.2.9/24", "fd00::/8"]},
               "status": {"loadBalancer": {"ingress": [{"ip": "198.51.100.1"}, {"ip": "198.51.100.2", "ipMode": "Proxy"}]}},
            }),
            vec![far.clone()],
            with_far(&[
                "addresses 198.51.100.1 . tcp . 80 : goto sources-web",
                "all-web: dnat to 10.244.2.5:8080",
                "external-web: MARK; goto all-web",
                "node-ports tcp . 30080 : goto external-web",
                "sources-web: ip saddr 192.0.2.0/24 goto external-web; fib saddr type local goto external-web; drop",
            ]),
        ),
        (
            "equal probabilities",
            spec(json!({"type": "NodePort", "internalTrafficPolicy": "Local"})),
            vec![
                far.clone(),
                on("there", "10.244.2.6"),
                on("there", "10.244.2.7"),
            ],
            vec![
                "all-web: numgen random mod 3 == 0 dnat to 10.244.2.5:8080; numgen random mod 2 == 0 dnat to 10.244.2.6:8080; dnat to 10.244.2.7:8080",
                "external-web: MARK; goto all-web",
                "node-ports tcp . 30080 : goto external-web",
                "unserved-addresses 10.96.0.1 . tcp . 80 : drop",
            ],
        ),
        (
            "affinity",
            spec(json!({"sessionAffinity": "ClientIP"})),
            vec![far.clone()],
            vec![
                "addresses 10.96.0.1 . tcp . 80 : goto internal-web",
                "all-web: ip saddr @affinity-web/10.244.2.5/8080 update @affinity-web/10.244.2.5/8080 { ip saddr timeout 10800s } dnat to 10.244.2.5:8080; \
             update @affinity-web/10.244.2.5/8080 { ip saddr timeout 10800s } dnat to 10.244.2.5:8080; dnat to 10.244.2.5:8080",
                "internal-web: jump mark-non-pod; goto all-web",
            ],
        ),
    ];
    for (case, service, endpoints, mut expected) in rows {
        let mut cluster = Cluster::default();
        set(
            &mut cluster,
            NODES,
            "here",
            &spec(json!({"podCIDR": "10.244.1.0/24"})),
        );
        set_service(&mut cluster, "web", service, &endpoints);
        let (_, change) = Ruleset::new(host(&cluster), &cluster);
        expected.sort_unstable();
        assert_eq!(describe(&change.added), expected, "{case}");
    }
}

#[test]
fn the_ipv6_table_has_only_the_ipv6_parts_of_a_service() {
    let mut cluster = Cluster::default();
    let node = json!({"spec": {"podCIDRs": ["10.244.1.0/24", "fd00:1::/64"]}});
    set(&mut cluster, NODES, "here", &node);
    let service = json!({"spec": {
        "type": "NodePort", "externalTrafficPolicy": "Local",
        "clusterIPs": ["10.96.0.1", "fd00::1"], "externalIPs": ["198.51.100.1", "2001:db8::1"],
    }});
    let endpoints = ["10.244.2.5", "fd00:2::5", "fe80::5"].map(|address| on("there", address));
    set_service(&mut cluster, "web", service, &endpoints);
    let (_, change) = Ruleset::new(host_of(Family::V6, &cluster), &cluster);
    let expected = [
        "addresses 2001:db8::1 . tcp . 80 : goto external-web",
        "addresses fd00::1 . tcp . 80 : goto pick-tcp-1",
        "all-web: dnat to [fd00:2::5]:8080",
        "endpoints-tcp-0 fd00::1 . 80 . 0 : fd00:2::5 . 8080",
        "external-web: ip6 saddr fd00:1::/64 goto all-web; fib saddr type local MARK goto all-web; drop",
        "ignored ns/web: endpoint fe80::5 is not a routable address",
        "node-ports tcp . 30080 : goto external-web",
    ];
    assert_eq!(describe(&change.added), expected);
}

#[test]
fn changes_touch_only_what_differs() {
    let (near, far) = (on("here", "10.244.1.5"), on("there", "10.244.2.5"));
    let mut cluster = Cluster::default();
    set_service(&mut cluster, "web", json!({}), std::slice::from_ref(&near));
    let (mut ruleset, _) = Ruleset::new(host(&cluster), &cluster);
    let second = json!({"spec": {"clusterIP": "10.96.0.2"}});
    let rival = json!({"spec": {"clusterIP": "10.96.0.3", "externalIPs": ["10.96.0.1"]}});
    let rows = [
        (
            "the same again",
            "web",
            json!({}),
            vec![near.clone()],
            vec![],
            vec![],
        ),
        (
            "a second user of a hairpin element",
            "second",
            second.clone(),
            vec![near.clone()],
            vec![],
            vec![
                "addresses 10.96.0.2 . tcp . 80 : goto pick-tcp-1",
                "endpoints-tcp-0 10.96.0.2 . 80 . 0 : 10.244.1.5 . 8080",
            ],
        ),
        (
            "its first user goes",
            "web",
            json!({}),
            vec![far.clone()],
            vec!["endpoints-tcp-0 10.96.0.1 . 80 . 0 : 10.244.1.5 . 8080"],
            vec!["endpoints-tcp-0 10.96.0.1 . 80 . 0 : 10.244.2.5 . 8080"],
        ),
        (
            "its last user goes",
            "second",
            second,
            vec![],
            vec![
                "addresses 10.96.0.2 . tcp . 80 : goto pick-tcp-1",
                "endpoints-tcp-0 10.96.0.2 . 80 . 0 : 10.244.1.5 . 8080",
                "hairpin 10.244.1.5 . 10.244.1.5",
            ],
            vec![],
        ),
        (
            "an external IP does not take a cluster IP",
            "rival",
            rival,
            vec![],
            vec![],
            vec!["ignored ns/rival: 10.96.0.1:80/tcp is used by Service ns/web"],
        ),
        (
            "until that is free",
            "web",
            json!({"spec": {"clusterIP": "None"}}),
            vec![far],
            vec![
                "addresses 10.96.0.1 . tcp . 80 : goto pick-tcp-1",
                "endpoints-tcp-0 10.96.0.1 . 80 . 0 : 10.244.2.5 . 8080",
                "ignored ns/rival: 10.96.0.1:80/tcp is used by Service ns/web",
            ],
            vec!["unserved-addresses 10.96.0.1 . tcp . 80 : goto refuse"],
        ),
    ];
    for (case, name, service, endpoints, removed, added) in rows {
        set_service(&mut cluster, name, service, &endpoints);
        let change = ruleset.advance(&cluster, cluster.changed_services(ruleset.cluster()));
        assert_eq!(describe(&change.removed), removed, "{case}");
        assert_eq!(describe(&change.added), added, "{case}");
    }
}

#[test]
fn siblings_are_real_nodes_with_the_same_address() {
    let mut cluster = Cluster::default();
    for (name, address, cidr, labels) in [
        ("here", "192.0.2.1", "10.244.1.0/24", json!({})),
        ("sibling", "192.0.2.1", "10.244.2.0/24", json!({})),
        ("colliding", "192.0.2.1", "10.244.1.0/24", json!({})),
        ("remote", "192.0.2.2", "10.244.3.0/24", json!({})),
        (
            "simulated",
            "192.0.2.1",
            "10.244.4.0/24",
            json!({"reckon.dev/simulated": "true"}),
        ),
    ] {
        let status = json!({"addresses": [{"type": "InternalIP", "address": address}]});
        let node =
            json!({"metadata": {"labels": labels}, "spec": {"podCIDR": cidr}, "status": status});
        set(&mut cluster, NODES, name, &node);
    }
    let host = host(&cluster);
    assert_eq!(Vec::from_iter(&host.siblings), ["colliding", "sibling"]);
    assert_eq!(host.sibling_pod_cidrs, ["10.244.2.0/24".parse().unwrap()]);
}

#[test]
fn udp_flow_is_stale_unless_it_leads_to_a_serving_endpoint() {
    let service = |cluster_ip: &str, node_port: u16| json!({"spec": {"type": "NodePort", "clusterIP": cluster_ip, "ports": [{"name": "dns", "protocol": "UDP", "port": 53, "nodePort": node_port}]}});
    let draining =
        json!({"addresses": ["10.244.2.6"], "conditions": {"ready": false, "terminating": true}});
    let mut cluster = Cluster::default();
    set_service(
        &mut cluster,
        "dns",
        service("10.96.0.1", 30001),
        &[on("there", "10.244.2.5"), draining],
    );
    set_service(&mut cluster, "empty", service("10.96.0.2", 30002), &[]);
    let (now, _) = Ruleset::new(host(&cluster), &cluster);
    set_service(&mut cluster, "deleted", service("10.96.0.3", 30003), &[]);
    let (before, _) = Ruleset::new(host(&cluster), &cluster);
    let local = BTreeSet::from([[192, 0, 2, 1].into()]);
    for (destination, peer, stale) in [
        ("10.96.0.1:53", "10.244.2.5:5353", false),
        ("10.96.0.1:53", "10.244.2.6:5353", false),
        ("10.96.0.1:53", "10.244.2.7:5353", true),
        ("10.96.0.1:53", "10.244.2.5:53", true),
        ("10.96.0.1:53", "10.96.0.1:53", true),
        ("10.96.0.2:53", "10.244.2.5:5353", true),
        ("10.96.0.3:53", "10.244.2.5:5353", true),
        ("10.96.0.3:53", "10.96.0.3:53", false),
        ("10.96.0.4:53", "10.244.2.7:5353", false),
        ("192.0.2.1:30001", "10.244.2.7:5353", true),
        ("192.0.2.2:30001", "192.0.2.2:30001", false),
    ] {
        let flow = (destination.parse().unwrap(), peer.parse().unwrap());
        let found = conntrack::is_stale(
            flow.0,
            flow.1,
            before.udp_targets(),
            now.udp_targets(),
            &local,
        );
        assert_eq!(found, stale, "{destination} to {peer}");
    }
}
