//! The specification as a table of questions and responses, run through the resolver without sockets.

use hickory_proto::op::Message;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::*;
use crate::forwarder::Forwarder;
use crate::objects::{query, set_service, set_slice, summary};
use crate::resolver::{Resolver, Step};
use crate::wire::Transport;

fn resolver() -> Resolver {
    let address = IpAddr::from([10, 244, 0, 1]);
    let zone = Zone::new("Cluster.local", address).unwrap();
    Resolver::new(zone, Forwarder::new((address, 53).into(), &[], 0))
}

fn ask(resolver: &Resolver, question: &str) -> Option<Message> {
    match resolver.handle(&query(question).to_vec().unwrap(), Transport::Tcp) {
        Step::Respond(bytes) => Some(Message::from_vec(&bytes).unwrap()),
        Step::Forward(_) => None,
        Step::Ignore => panic!("no response to {question}"),
    }
}

const FORWARDED: &str = "forwarded";
const NODATA: &str = "NoError auth SOA";
const NXDOMAIN: &str = "NXDomain auth SOA";

fn check(resolver: &Resolver, rows: &[(&str, &str)]) {
    for (question, expected) in rows {
        let Some(response) = ask(resolver, question) else {
            assert_eq!(FORWARDED, *expected, "{question}");
            continue;
        };
        assert_eq!(summary(&response), *expected, "{question}");
        assert!(response.recursion_available, "{question}");
        let authoritative = *expected != "ServFail";
        assert_eq!(response.authoritative, authoritative, "{question}");
        assert!(response.all_sections().all(|record| record.ttl == 5));
        let asked = &query(question).queries[0].name;
        assert!(response.queries[0].name.eq_case(asked), "{question}");
        let mut first = response.answers.iter().take(1);
        assert!(first.all(|record| record.name.eq_case(asked)), "{question}");
    }
}

#[rustfmt::skip]
fn example() -> Resolver {
    let alias = |target: &str| json!({"type": "ExternalName", "externalName": target});
    let mut cluster = Cluster::default();
    for (name, spec) in [
        ("shop/web", json!({"clusterIP": "10.96.0.2", "ports": [
            {"name": "http", "port": 80}, {"name": "stats", "port": 8125, "protocol": "UDP"}]})),
        ("shop/dual", json!({"clusterIPs": ["10.96.0.3", "fd00::3"], "ports": [{"port": 443}]})),
        ("shop/db", json!({"clusterIP": "None", "ports": [{"name": "sql", "port": 5432}]})),
        ("shop/down", json!({"clusterIP": "None"})),
        ("shop/peers", json!({"clusterIP": "None", "publishNotReadyAddresses": true})),
        ("shop/outside", alias("www.example.test")),
        ("shop/inside", alias("web.shop.svc.cluster.local.")),
        ("shop/twice", alias("inside.shop.svc.cluster.local")),
        ("shop/dangling", alias("gone.shop.svc.cluster.local")),
        ("shop/loop", alias("loop.shop.svc.cluster.local")),
        ("shop/invalid", alias("a..b")),
    ] {
        set_service(&mut cluster, name, Some(spec));
    }
    let sql = json!([{"name": "sql", "port": 15432}]);
    for (name, ports, endpoints) in [
        ("shop/web.1", json!([{"name": "http", "port": 8080}]), "10.244.0.2 10.244.1.1 !10.244.0.3"),
        ("shop/db.1", sql.clone(), "db-0=10.244.1.1 10.244.1.2 !db-2=10.244.1.3"),
        ("shop/db.2", sql.clone(), "db-0=10.244.1.1"),
        ("shop/db.6", sql.clone(), "db-0=fd01::1"),
        ("shop/down.1", sql, "!down-0=10.244.2.1"),
        ("shop/peers.1", json!(null), "!peer-0=10.244.3.1 fd01::2"),
        ("shop/outside.1", json!(null), "stale=10.244.4.1"),
        ("orphans/none.1", json!(null), "10.244.5.1"),
    ] {
        set_slice(&mut cluster, name, ports, endpoints);
    }
    let resolver = resolver();
    resolver.update(cluster);
    resolver
}

#[test]
#[rustfmt::skip]
fn zone_has_its_own_records_and_empty_non_terminals() {
    check(&example(), &[
        ("TXT dns-version.@", "NoError TXT 1.1.0"),
        ("A dns-version.@", NODATA),
        ("SOA @", "NoError SOA ns.dns.@ hostmaster.@ 1 7200 1800 86400 5"),
        ("NS @", "NoError NS ns.dns.@ + ns.dns.@ 10.244.0.1"),
        ("A ns.dns.@", "NoError A 10.244.0.1"),
        ("A @", NODATA),
        ("A dns.@", NODATA),
        ("A svc.@", NODATA),
        ("A pod.@", NODATA),
        ("A shop.svc.@", NODATA),
        ("A shop.pod.@", NODATA),
        ("A sho.svc.@", NXDOMAIN),
        ("A orphans.svc.@", NXDOMAIN),
        ("A example.test.@", NXDOMAIN),
        ("A example.test.shop.svc.@", NXDOMAIN),
        ("A *.shop.svc.@", NXDOMAIN),
        ("A example.test", FORWARDED),
        ("A web.shop.svc.notcluster.local", FORWARDED),
        ("A local", FORWARDED),
    ]);
}

#[test]
#[rustfmt::skip]
fn cluster_ip_service_has_address_and_srv_records() {
    check(&example(), &[
        ("A web.shop.svc.@", "NoError A 10.96.0.2"),
        ("A WeB.sHop.SVC.Cluster.LOCAL", "NoError A 10.96.0.2"),
        ("AAAA web.shop.svc.@", NODATA),
        ("CNAME web.shop.svc.@", NODATA),
        ("A web.other.svc.@", NXDOMAIN),
        ("A dual.shop.svc.@", "NoError A 10.96.0.3"),
        ("AAAA dual.shop.svc.@", "NoError AAAA fd00::3"),
        ("ANY dual.shop.svc.@", "NoError A 10.96.0.3, AAAA fd00::3"),
        ("SRV _HTTP._Tcp.web.shop.svc.@", "NoError SRV 0 100 80 web.shop.svc.@ + web.shop.svc.@ 10.96.0.2"),
        ("SRV _stats._udp.web.shop.svc.@", "NoError SRV 0 100 8125 web.shop.svc.@ + web.shop.svc.@ 10.96.0.2"),
        ("SRV dual.shop.svc.@", "NoError SRV 0 100 443 dual.shop.svc.@ + dual.shop.svc.@ 10.96.0.3, dual.shop.svc.@ fd00::3"),
        ("SRV _http._udp.web.shop.svc.@", NXDOMAIN),
        ("SRV http.tcp.web.shop.svc.@", NXDOMAIN),
        ("SRV _._tcp.dual.shop.svc.@", NXDOMAIN),
        ("SRV x._http._tcp.web.shop.svc.@", NXDOMAIN),
        ("A _http._tcp.web.shop.svc.@", NODATA),
        ("SRV _tcp.web.shop.svc.@", NODATA),
        ("SRV _sctp.web.shop.svc.@", NXDOMAIN),
        ("SRV _tcp.dual.shop.svc.@", NXDOMAIN),
        ("A 10-244-0-2.web.shop.svc.@", "NoError A 10.244.0.2"),
        ("A 10-244-0-3.web.shop.svc.@", NXDOMAIN),
    ]);
}

#[test]
#[rustfmt::skip]
fn headless_service_has_records_of_ready_endpoints() {
    let srv = "NoError SRV 0 100 15432 10-244-1-2.db.shop.svc.@, SRV 0 100 15432 db-0.db.shop.svc.@ \
        + 10-244-1-2.db.shop.svc.@ 10.244.1.2, db-0.db.shop.svc.@ 10.244.1.1, db-0.db.shop.svc.@ fd01::1";
    check(&example(), &[
        ("A db.shop.svc.@", "NoError A 10.244.1.1, A 10.244.1.2"),
        ("AAAA db.shop.svc.@", "NoError AAAA fd01::1"),
        ("A DB-0.db.shop.svc.@", "NoError A 10.244.1.1"),
        ("AAAA db-0.db.shop.svc.@", "NoError AAAA fd01::1"),
        ("A 10-244-1-2.db.shop.svc.@", "NoError A 10.244.1.2"),
        ("AAAA 10-244-1-2.db.shop.svc.@", NODATA),
        ("A 10-244-9-9.db.shop.svc.@", NXDOMAIN),
        ("A db-2.db.shop.svc.@", NXDOMAIN),
        ("SRV _sql._tcp.db.shop.svc.@", srv),
        ("SRV db.shop.svc.@", srv),
        ("A _tcp.db.shop.svc.@", NODATA),
        ("A down.shop.svc.@", NXDOMAIN),
        ("SRV down.shop.svc.@", NXDOMAIN),
        ("SRV _sql._tcp.down.shop.svc.@", NXDOMAIN),
        ("A peers.shop.svc.@", "NoError A 10.244.3.1"),
        ("A peer-0.peers.shop.svc.@", "NoError A 10.244.3.1"),
        ("AAAA fd01--2.peers.shop.svc.@", "NoError AAAA fd01::2"),
        ("SRV peers.shop.svc.@", NODATA),
    ]);
}

#[test]
#[rustfmt::skip]
fn external_name_is_an_alias_that_is_followed() {
    check(&example(), &[
        ("CNAME outside.shop.svc.@", "NoError CNAME www.example.test."),
        ("A outside.shop.svc.@", FORWARDED),
        ("A stale.outside.shop.svc.@", NXDOMAIN),
        ("A inside.shop.svc.@", "NoError A 10.96.0.2, CNAME web.shop.svc.@"),
        ("AAAA inside.shop.svc.@", "NoError CNAME web.shop.svc.@ auth SOA"),
        ("A twice.shop.svc.@", "NoError A 10.96.0.2, CNAME inside.shop.svc.@, CNAME web.shop.svc.@"),
        ("A dangling.shop.svc.@", "NXDomain CNAME gone.shop.svc.@ auth SOA"),
        ("A loop.shop.svc.@", "ServFail"),
        ("CNAME loop.shop.svc.@", "NoError CNAME loop.shop.svc.@"),
        ("A invalid.shop.svc.@", NXDOMAIN),
    ]);
}

#[test]
#[rustfmt::skip]
fn pod_name_resolves_to_the_address_in_it() {
    check(&example(), &[
        ("A 1-2-3-4.shop.pod.@", "NoError A 1.2.3.4"),
        ("AAAA 1-2-3-4.shop.pod.@", NODATA),
        ("AAAA FD00--A.shop.pod.@", "NoError AAAA fd00::a"),
        ("A 1-2-3-256.shop.pod.@", NXDOMAIN),
        ("A 1-2-3.shop.pod.@", NXDOMAIN),
        ("A x.1-2-3-4.shop.pod.@", NXDOMAIN),
    ]);
}

#[test]
#[rustfmt::skip]
fn cluster_ips_and_endpoints_have_ptr_records() {
    check(&example(), &[
        ("PTR 10.96.0.2", "NoError PTR web.shop.svc.@"),
        ("PTR 2.0.96.10.IN-ADDR.Arpa", "NoError PTR web.shop.svc.@"),
        ("PTR fd00::3", "NoError PTR dual.shop.svc.@"),
        ("TXT 10.96.0.2", "NoError"),
        // Also an endpoint of `web`, without a hostname.
        ("PTR 10.244.1.1", "NoError PTR db-0.db.shop.svc.@"),
        ("PTR fd01::1", "NoError PTR db-0.db.shop.svc.@"),
        ("PTR 10.244.1.2", "NoError PTR 10-244-1-2.db.shop.svc.@"),
        ("PTR 10.244.0.2", "NoError PTR 10-244-0-2.web.shop.svc.@"),
        ("PTR 10.244.3.1", "NoError PTR peer-0.peers.shop.svc.@"),
        ("PTR 10.244.1.3", FORWARDED),
        ("PTR 10.244.4.1", FORWARDED),
        ("PTR 10.244.5.1", FORWARDED),
        // Has the same key in the index as 10.96.0.2.
        ("PTR ::a60:2", FORWARDED),
        ("PTR 0.96.10.in-addr.arpa", FORWARDED),
    ]);
}

#[test]
#[rustfmt::skip]
fn cluster_names_fail_until_the_first_snapshot() {
    let resolver = resolver();
    check(&resolver, &[("A web.shop.svc.@", "ServFail"), ("PTR 10.96.0.2", "ServFail"), ("A example.test", FORWARDED)]);
    resolver.update(Cluster::default());
    check(&resolver, &[("A web.shop.svc.@", NXDOMAIN), ("PTR 10.96.0.2", FORWARDED)]);
}

#[test]
fn answers_are_shuffled() {
    let resolver = example();
    let first = |_| ask(&resolver, "A db.shop.svc.@").unwrap().answers[0].to_string();
    let firsts: std::collections::BTreeSet<_> = (0..64).map(first).collect();
    assert_eq!(firsts.len(), 2);
}

#[test]
fn updated_reverse_index_equals_a_rebuilt_one() {
    let mut rng = StdRng::seed_from_u64(1);
    let (mut cluster, mut index) = (Cluster::default(), ReverseIndex::default());
    for step in 0..500 {
        let before = cluster.clone();
        for _ in 0..rng.random_range(1..4) {
            let name = format!("ns/s{}", rng.random_range(0..150));
            let [a, b, c] = [(); 3].map(|()| format!("10.0.0.{}", rng.random_range(0..20)));
            let spec = json!({"clusterIP": a, "publishNotReadyAddresses": rng.random::<bool>()});
            let slice = format!("{name}.{}", rng.random_range(0..2));
            match rng.random_range(0..6) {
                0 => set_service(&mut cluster, &name, None),
                1 | 2 => set_service(&mut cluster, &name, Some(spec)),
                3 => set_slice(&mut cluster, &slice, json!(null), ""),
                _ => set_slice(&mut cluster, &slice, json!(null), &format!("{a} {b} !{c}")),
            }
        }
        index.update(&before, &cluster);
        let mut rebuilt = ReverseIndex::default();
        rebuilt.update(&Cluster::default(), &cluster);
        assert_eq!(index, rebuilt, "step {step}");
    }
    assert_ne!(index, ReverseIndex::default());
}
