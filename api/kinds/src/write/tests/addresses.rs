//! Cluster IPs: their IPAddress objects, reservations, and additional ServiceCIDRs.

use super::*;
use crate::resources::networking::{ipaddress, servicecidr};

fn service(cluster: &mut Cluster, name: &str, address: &str) -> Result<Value, String> {
    let created = cluster.create(
        "services",
        name,
        &format!("{{spec: {{ports: [{{port: 80}}], clusterIP: {address}}}}}"),
    );
    created.map(|service| service["spec"]["clusterIP"].clone())
}

fn repair(cluster: &mut Cluster) -> usize {
    let repairs = claims::address_repairs(cluster.state.view(), 100);
    for (key, operation) in &repairs {
        cluster
            .submit(ipaddress::RESOURCE, &key.name, operation.clone())
            .unwrap();
    }
    repairs.len()
}

fn shown(cluster: &Cluster) -> Vec<String> {
    let describe = |address: &Arc<eventstore::Object>| {
        format!(
            "{} {}",
            address.key.name,
            address.to_value()["spec"]["parentRef"]["name"]
        )
    };
    cluster
        .state
        .view()
        .list(ipaddress::RESOURCE, None)
        .map(describe)
        .collect()
}

#[test]
fn an_ip_address_of_a_user_reserves_the_address() {
    let mut cluster = Cluster::new(Origin::Client);
    cluster.env.service_cidr = "10.0.0.0/30".into();
    let late = cluster
        .prepare(cluster.overlay(), create_service("late", "10.0.0.2"))
        .unwrap();
    cluster
        .create(
            ipaddress::RESOURCE,
            "10.0.0.2",
            "{spec: {parentRef: {resource: gateways, name: g}}}",
        )
        .unwrap();
    assert!(!cluster.apply(late.expectations, Command::Objects(late.changes)));
    assert!(
        service(&mut cluster, "a", "10.0.0.2")
            .unwrap_err()
            .contains("already allocated")
    );
    assert!(
        service(&mut cluster, "a", "null")
            .unwrap_err()
            .contains("range is full")
    );
    assert_eq!(repair(&mut cluster), 0);
    cluster.delete(ipaddress::RESOURCE, "10.0.0.2").unwrap();
    assert_eq!(service(&mut cluster, "a", "null").unwrap(), "10.0.0.2");
}

#[test]
fn what_an_earlier_release_wrote_is_repaired() {
    let mut cluster = Cluster::new(Origin::Client);
    let without_ip_addresses = |cluster: &mut Cluster, writes| {
        let mut changes = cluster.prepare(cluster.overlay(), writes).unwrap().changes;
        changes.retain(|change| &*change.key.resource != ipaddress::RESOURCE);
        assert!(cluster.apply(Vec::new(), Command::Objects(changes)));
    };
    for (name, address) in [
        ("kept", "10.96.0.7"),
        ("gone", "10.96.0.8"),
        ("replaced", "10.96.0.9"),
    ] {
        service(&mut cluster, name, address).unwrap();
    }
    for name in ["gone", "replaced"] {
        without_ip_addresses(
            &mut cluster,
            vec![write("services", name, Delete(DeleteOptions::default()))],
        );
    }
    without_ip_addresses(&mut cluster, create_service("old", "10.96.0.6"));
    without_ip_addresses(&mut cluster, create_service("successor", "10.96.0.9"));
    assert_eq!([(); 3].map(|()| repair(&mut cluster)), [3, 1, 0]);
    assert_eq!(
        shown(&cluster),
        [
            "10.96.0.6 \"old\"",
            "10.96.0.7 \"kept\"",
            "10.96.0.9 \"successor\""
        ]
    );
}

#[test]
fn a_service_cidr_extends_the_range() {
    let mut cluster = Cluster::new(Origin::Client);
    cluster.env.service_cidr = "10.0.0.0/30".into();
    assert!(
        service(&mut cluster, "a", "10.1.0.1")
            .unwrap_err()
            .contains("not in the valid range")
    );
    cluster
        .create(
            servicecidr::RESOURCE,
            "more",
            "{spec: {cidrs: ['fd00::/112', 10.1.0.0/30]}}",
        )
        .unwrap();
    for (name, asked, given) in [
        ("a", "10.1.0.1", "10.1.0.1"),
        ("b", "null", "10.0.0.2"),
        ("c", "null", "10.1.0.2"),
    ] {
        assert_eq!(service(&mut cluster, name, asked).unwrap(), given);
    }
    cluster.delete(servicecidr::RESOURCE, "more").unwrap();
    let mut labelled = cluster.get("services", "a");
    labelled["metadata"]["labels"] = json!({"a": "b"});
    cluster.submit("services", "a", Update(labelled)).unwrap();
    cluster.delete("services", "c").unwrap();
    assert!(
        service(&mut cluster, "d", "null")
            .unwrap_err()
            .contains("range is full")
    );
}
