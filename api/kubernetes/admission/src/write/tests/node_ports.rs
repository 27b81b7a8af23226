//! The range of node ports as a setting.

use super::*;
use crate::plugins::node_port_range::ANNOTATION;

fn set_range(cluster: &mut Cluster, range: &str) -> Result<(), String> {
    let key = Key::namespace_object("kube-system");
    let mut namespace = cluster.state.view().get(&key).unwrap().to_value();
    namespace["metadata"]["annotations"] = json!({ANNOTATION: range});
    let catalog = Catalog::builtin();
    let kind = catalog.by_resource("namespaces").unwrap();
    let prepared = cluster.prepare(
        cluster.overlay(),
        vec![Write::new(kind, key, Update(namespace))],
    );
    let prepared = prepared.map_err(|refusal| refusal.status.message)?;
    assert!(cluster.apply(prepared.expectations, Command::Objects(prepared.changes)));
    Ok(())
}

fn create(cluster: &mut Cluster, name: &str, port: Option<u16>) -> Result<Value, Stage> {
    let mut service = named(name);
    service["spec"] = json!({"type": "NodePort", "ports": [{"port": 80}]});
    if let Some(port) = port {
        service["spec"]["ports"][0]["nodePort"] = port.into();
    }
    cluster.commit(vec![write("services", name, Create(service))])?;
    Ok(cluster.get("services", name)["spec"]["ports"][0]["nodePort"].clone())
}

fn cluster() -> Cluster {
    let mut cluster = Cluster::new(Origin::Client);
    let namespace = json!({"metadata": {"name": "kube-system"}, "status": {"phase": "Active"}});
    cluster.store(Key::namespace_object("kube-system"), &namespace);
    let mut api = named("kubernetes");
    api["spec"] = json!({"ports": [{"port": 443, "targetPort": 6443}]});
    cluster.store(key("services", "kubernetes"), &api);
    cluster
}

#[test]
fn a_new_range_applies_to_new_ports_and_keeps_the_allocated_ones() {
    let mut cluster = cluster();
    assert_eq!(create(&mut cluster, "old", Some(30_080)).unwrap(), 30_080);
    set_range(&mut cluster, "80-81").unwrap();
    assert_eq!(create(&mut cluster, "fixed", Some(80)).unwrap(), 80);
    assert_eq!(create(&mut cluster, "drawn", None).unwrap(), 81);
    assert_eq!(
        create(&mut cluster, "late", Some(30_081)),
        Err(Stage::Allocation)
    );
    let mut old = cluster.get("services", "old");
    old["spec"]["ports"][0]["port"] = 8080.into();
    cluster
        .commit(vec![write("services", "old", Update(old))])
        .unwrap();
    assert_eq!(
        cluster.get("services", "old")["spec"]["ports"][0]["nodePort"],
        30_080
    );
}

#[test]
fn a_range_is_refused_if_it_is_malformed_or_covers_a_port_of_reckon() {
    for (range, expected) in [
        ("20000+99", None),
        ("80-6442", None),
        ("80-6443", Some("6443, the port of the API servers")),
        ("8000-32767", Some("8472, the port of the pod network")),
        ("30000", Some("must be a range")),
        ("0-10", Some("must be a range")),
        ("32767-30000", Some("must be a range")),
        ("30000-70000", Some("must be a range")),
    ] {
        match (set_range(&mut cluster(), range), expected) {
            (Ok(()), None) => {}
            (Err(message), Some(expected)) => assert!(message.contains(expected), "{message}"),
            (found, _) => panic!("{range}: {found:?}"),
        }
    }
}

#[test]
#[rustfmt::skip]
fn a_named_node_port_is_never_taken_from_its_holder() {
    let manual = "type: LoadBalancer, allocateLoadBalancerNodePorts: false";
    let rows = [
        (manual, "{port: 80, nodePort: 80}", "already allocated"),
        (manual, "{port: 80, nodePort: 22}", "not in the valid range"),
        (manual, "{name: a, port: 1}, {name: b, port: 2, nodePort: 81}", "null 81"),
        ("type: ExternalName, externalName: a.example", "{port: 80, nodePort: 80}", "80"),
        ("type: NodePort", "{name: a, port: 1}, {name: b, port: 2, nodePort: 81}", "82 81"),
        ("type: NodePort", "{name: a, port: 1}, {name: b, port: 2, nodePort: 82}", "81 82"),
        ("type: NodePort", "{name: a, port: 53}, {name: b, port: 53, protocol: UDP, nodePort: 82}", "82 82"),
    ];
    for (fields, ports, expected) in rows {
        let mut cluster = cluster();
        set_range(&mut cluster, "80-82").unwrap();
        create(&mut cluster, "holder", Some(80)).unwrap();

        let written = cluster.create("services", "a", &format!("{{spec: {{{fields}, ports: [{ports}]}}}}"));
        let found = written.map_or_else(|refusal| refusal, |service| {
            let ports = service["spec"]["ports"].as_array().unwrap().iter();
            Vec::from_iter(ports.map(|port| port["nodePort"].to_string())).join(" ")
        });
        assert!(found.contains(expected), "{fields} {ports}: {found}");
        let claim = Key::new(eventstore::Hidden::NodePorts.name(), "", "80");
        assert_eq!(cluster.state.view().get(&claim).unwrap().to_value()["owner"]["name"], "holder");
    }
}

#[test]
fn only_a_restore_changes_a_health_check_port() {
    let mut cluster = cluster();
    let spec = "{spec: {type: LoadBalancer, externalTrafficPolicy: Local, healthCheckNodePort: 30001, ports: [{port: 80, nodePort: 30003}]}}";
    cluster.create("services", "a", spec).unwrap();
    let mut moved = cluster.get("services", "a");
    moved["spec"]["healthCheckNodePort"] = json!(30_002);

    let written = cluster.submit("services", "a", Update(moved.clone()));
    let refusal = written.unwrap_err();
    assert!(refusal.contains("field is immutable"), "{refusal}");

    cluster.env.origin = Origin::Restore;
    cluster.submit("services", "a", Update(moved)).unwrap();
    let restored = cluster.get("services", "a");
    assert_eq!(restored["spec"]["healthCheckNodePort"], 30_002);
}
