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
