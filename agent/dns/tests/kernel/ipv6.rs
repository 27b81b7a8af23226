//! A server on an IPv6 address: AAAA and reverse records, and an IPv6 upstream server.

use agent_network::cluster::Cluster;
use serde_json::json;
use tokio::process::Command;

use crate::harness::Dns;
use crate::objects::{query, set_service, set_slice, summary};
use crate::upstream::{self, Behaviour};

#[tokio::test]
#[ignore = "system"]
async fn records_of_both_families_are_served_over_ipv6() {
    for address in ["fd00::53", "fd00::54"] {
        let mut ip = Command::new("ip");
        ip.args(["address", "add", address, "dev", "lo", "nodad"]);
        assert!(ip.status().await.unwrap().success());
    }
    let mut cluster = Cluster::default();
    let ports = json!([{"name": "http", "port": 80}]);
    let web = json!({"clusterIPs": ["10.96.0.2", "fd00:96::2"], "ports": ports});
    set_service(&mut cluster, "shop/web", Some(web));
    set_service(&mut cluster, "shop/db", Some(json!({"clusterIP": "None"})));
    set_slice(&mut cluster, "shop/db.4", ports.clone(), "db-0=10.44.1.2");
    set_slice(&mut cluster, "shop/db.6", ports, "db-0=fd00:1::2 fd00:1::3");
    let queries = upstream::start("fd00::54", Behaviour::Normal).await;
    let dns = Dns::start("fd00::53", "fd00::54", Some(cluster)).await;
    #[rustfmt::skip]
    let rows = [
        ("A web.shop.svc.@", "NoError A 10.96.0.2"),
        ("AAAA web.shop.svc.@", "NoError AAAA fd00:96::2"),
        ("AAAA db.shop.svc.@", "NoError AAAA fd00:1::2, AAAA fd00:1::3"),
        ("A db-0.db.shop.svc.@", "NoError A 10.44.1.2"),
        ("AAAA db-0.db.shop.svc.@", "NoError AAAA fd00:1::2"),
        ("PTR fd00:96::2", "NoError PTR web.shop.svc.@"),
        ("PTR fd00:1::2", "NoError PTR db-0.db.shop.svc.@"),
        ("PTR fd00:1::3", "NoError PTR fd00-1--3.db.shop.svc.@"),
        ("A missing.test", "NXDomain"),
    ];
    for (question, expected) in rows {
        assert_eq!(dns.ask(question).await, expected, "{question}");
        assert_eq!(
            summary(&dns.tcp(&query(question)).await),
            expected,
            "{question}"
        );
    }
    assert!(!queries.lock().unwrap().is_empty());
}
