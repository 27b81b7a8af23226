//! Cluster IPs: their IPAddress objects, reservations, and additional ServiceCIDRs.

use super::*;
use kinds::resources::networking::{ipaddress, servicecidr};
use kinds::testing::patched;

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

/// The Service's families and addresses, or why it was refused.
fn families(written: Result<Value, String>) -> String {
    let show = |service: Value| {
        let lists = ["ipFamilies", "clusterIPs"].map(|list| service["spec"][list].to_string());
        lists.join(" ").replace(['"', '[', ']'], "")
    };
    written.map_or_else(|refusal| refusal, show)
}

#[test]
fn a_service_gets_the_families_of_its_policy_that_the_cluster_has() {
    // Each range has one address to give.
    let (ipv4, ipv6, dual) = ("10.0.0.0/30", "fd00::/126", "10.0.0.0/30,fd00::/126");
    #[rustfmt::skip]
    let rows = [
        (dual, "type: ClusterIP", "IPv4 10.0.0.2"),
        (ipv6, "type: ClusterIP", "IPv6 fd00::2"),
        (dual, "ipFamilies: [IPv6]", "IPv6 fd00::2"),
        (dual, "clusterIP: 'fd00::3'", "IPv6 fd00::3"),
        (dual, "ipFamilyPolicy: PreferDualStack", "IPv4,IPv6 10.0.0.2,fd00::2"),
        (ipv4, "ipFamilyPolicy: PreferDualStack", "IPv4 10.0.0.2"),
        (dual, "ipFamilyPolicy: RequireDualStack, ipFamilies: [IPv6]", "IPv6,IPv4 fd00::2,10.0.0.2"),
        (dual, "ipFamilyPolicy: RequireDualStack, clusterIP: None, selector: {a: b}", "IPv4,IPv6 None"),
        (ipv4, "ipFamilyPolicy: RequireDualStack", "not configured for dual-stack services"),
        (ipv4, "ipFamilies: [IPv6]", "not configured on this cluster"),
        (ipv4, "clusterIP: 'fd00::3'", "IPv6 is not configured on this cluster"),
        (dual, "clusterIP: 'fd01::3'", "The range of valid IPs is fd00::/126"),
        (dual, "ipFamilyPolicy: SingleStack, ipFamilies: [IPv4, IPv6]", "when multiple IP families are specified"),
    ];
    for (ranges, fields, expected) in rows {
        let mut cluster = Cluster::new(Origin::Client);
        cluster.env.service_cidr = ranges.into();
        let spec = format!("{{spec: {{ports: [{{port: 80}}], {fields}}}}}");
        let written = cluster.create("services", "a", &spec);
        let is_refused = written.is_err();
        let found = families(written);
        assert!(
            found == expected || is_refused && found.contains(expected),
            "{ranges} {fields}: {found}"
        );
    }
}

#[test]
fn a_service_changes_its_families_only_when_its_policy_changes() {
    let mut cluster = Cluster::new(Origin::Client);
    cluster.env.service_cidr = "10.0.0.0/30".into();
    let spec = "{spec: {ports: [{port: 80}], ipFamilyPolicy: PreferDualStack}}";
    cluster.create("services", "a", spec).unwrap();
    cluster.env.service_cidr = "10.0.0.0/30,fd00::/126".into();
    #[rustfmt::skip]
    let rows = [
        ("{metadata: {labels: {a: b}}}", "IPv4 10.0.0.2", 1),
        ("{spec: {ipFamilyPolicy: RequireDualStack}}", "IPv4,IPv6 10.0.0.2,fd00::2", 2),
        ("{spec: {clusterIPs: [10.0.0.2]}}", "must be 'SingleStack' to release the secondary cluster IP", 2),
        ("{spec: {ipFamilyPolicy: SingleStack}}", "IPv4 10.0.0.2", 1),
    ];
    for (patch, expected, addresses) in rows {
        let service = patched(&cluster.get("services", "a"), patch);
        let found = families(cluster.submit("services", "a", Update(service)));
        assert!(found.contains(expected), "{patch}: {found}");
        assert_eq!(shown(&cluster).len(), addresses, "{patch}");
    }
}
