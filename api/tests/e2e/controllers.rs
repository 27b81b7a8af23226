//! The controllers through kubectl: garbage collection, finalizers on pods, pod CIDRs and load balancers.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options};
use crate::harness::wait;

fn create(cluster: &Cluster, kind: &str, mut object: Value) -> Value {
    object["apiVersion"] = json!("v1");
    object["kind"] = json!(kind);
    let output = cluster.kubectl_with(&["create", "-f", "-", "-o", "json"], &object.to_string());
    assert!(
        output.status.success(),
        "{}",
        crate::harness::cluster::said_by(&output)
    );
    serde_json::from_slice(&output.stdout).unwrap()
}

fn exists(cluster: &Cluster, object: &[&str]) -> bool {
    let arguments = [&["get", "--ignore-not-found", "-o", "name"], object].concat();
    !cluster.kubectl(&arguments).is_empty()
}

fn wait_until_gone(cluster: &Cluster, object: &[&str]) {
    wait::until("it to be deleted", 30, || {
        if exists(cluster, object) {
            Err(object)
        } else {
            Ok(())
        }
    });
}

fn wait_for_field(cluster: &Cluster, object: &str, pointer: &str, expected: &Value) {
    wait::until(
        &format!("{pointer} of {object} to be {expected}"),
        30,
        || {
            let found = cluster.kubectl_json(&["get", object]);
            if found.pointer(pointer).unwrap_or(&Value::Null) == expected {
                Ok(())
            } else {
                Err(found)
            }
        },
    );
}

/// The messages of the Events with this reason, once there are `count`.
fn wait_for_events(cluster: &Cluster, reason: &str, count: usize) -> String {
    let selector = format!("--field-selector=reason={reason}");
    wait::until(reason, 30, || {
        let format = "-o=jsonpath={range .items[*]}{.message}{\"\\n\"}{end}";
        let messages = cluster.kubectl(&["get", "events", &selector, format]);
        if messages.lines().count() == count {
            Ok(messages)
        } else {
            Err(messages)
        }
    })
}

#[test]
#[ignore = "system"]
fn the_garbage_collector_deletes_only_what_has_provably_no_owner() {
    let mut cluster = Cluster::one_server();
    let [mother, father] = ["mother", "father"].map(|name| {
        let owner = create(&cluster, "ConfigMap", json!({"metadata": {"name": name}}));
        json!({"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": owner["metadata"]["uid"], "blockOwnerDeletion": true})
    });
    let widget = json!({"apiVersion": "example.com/v1", "kind": "Widget", "name": "w", "uid": "11111111-2222-3333-4444-555555555555"});
    let odd = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "odd", "uid": "abc"});
    create(
        &cluster,
        "Namespace",
        json!({"metadata": {"name": "other", "ownerReferences": [father]}}),
    );
    for (namespace, name, owners) in [
        ("default", "child", json!([mother])),
        ("default", "shared", json!([mother, father])),
        ("default", "unknown-kind", json!([widget])),
        ("default", "odd-uid", json!([odd])),
        ("other", "stray", json!([mother])),
    ] {
        let metadata = json!({"namespace": namespace, "name": name, "ownerReferences": owners});
        create(&cluster, "Secret", json!({"metadata": metadata}));
    }
    // It was created last, so the collector has decided the others when it is gone.
    wait_until_gone(&cluster, &["-n", "other", "secret/stray"]);
    cluster.kubectl(&[
        "delete",
        "configmap/father",
        "--cascade=foreground",
        "--wait=false",
    ]);
    wait_until_gone(&cluster, &["configmap/father"]);
    wait_for_field(
        &cluster,
        "secret/shared",
        "/metadata/ownerReferences",
        &json!([mother]),
    );
    assert!(exists(&cluster, &["secret/child"]));

    cluster.kubectl(&["delete", "configmap/mother"]);
    wait_until_gone(&cluster, &["secret/child", "secret/shared"]);
    let left = cluster.kubectl(&["get", "secrets", "-o", "name"]);
    assert_eq!(left, "secret/odd-uid\nsecret/unknown-kind\n");
    let namespace = cluster.kubectl_json(&["get", "namespace/other"]);
    assert_eq!(namespace["status"]["phase"], "Active");
    cluster.stop();
}

/// The node has no agent, so `delete --force` plays the agent's last act.
#[test]
#[ignore = "system"]
fn a_pod_goes_with_its_last_finalizer_after_its_grace_period() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--servers=1"],
    });
    create(&cluster, "Node", json!({"metadata": {"name": "bare"}}));
    let spec = json!({
        "nodeName": "bare", "terminationGracePeriodSeconds": 1, "tolerations": [{"operator": "Exists"}],
        "containers": [{"name": "main", "image": "reckon.test/web:v1"}],
    });
    let metadata = json!({"name": "late", "finalizers": ["example.com/hold"]});
    create(&cluster, "Pod", json!({"metadata": metadata, "spec": spec}));
    let pod = "pod/late";
    cluster.kubectl(&["delete", pod, "--wait=false"]);
    std::thread::sleep(Duration::from_secs(2));

    cluster.kubectl(&["delete", pod, "--force", "--grace-period=0", "--wait=false"]);
    let metadata = &cluster.kubectl_json(&["get", pod])["metadata"];
    assert_eq!(metadata["deletionGracePeriodSeconds"], 0);

    let patch = r#"{"metadata":{"finalizers":null}}"#;
    cluster.kubectl(&["patch", pod, "--type=merge", "-p", patch]);
    assert!(!exists(&cluster, &[pod]));
    cluster.reckon_json(&["verify"]);
    cluster.stop();
}

fn ready_node(name: &str, address: &str) -> Value {
    let status = json!({
        "addresses": [{"type": "InternalIP", "address": address}],
        "conditions": [{"type": "Ready", "status": "True"}],
    });
    json!({"metadata": {"name": name}, "status": status})
}

fn load_balancer(name: &str, port: u16) -> Value {
    json!({"metadata": {"name": name}, "spec": {"type": "LoadBalancer", "ports": [{"port": port}]}})
}

#[test]
#[ignore = "system"]
fn nodes_get_pod_cidrs_and_load_balancers_get_node_addresses() {
    const INGRESS: &str = "/status/loadBalancer/ingress";
    let mut cluster = Cluster::three_servers();
    create(&cluster, "Node", ready_node("first", "198.51.100.1"));
    wait_for_field(
        &cluster,
        "node/first",
        "/spec/podCIDRs",
        &json!(["10.44.0.0/24"]),
    );
    create(
        &cluster,
        "Node",
        json!({"metadata": {"name": "second"}, "spec": {"podCIDR": "10.44.0.0/24"}}),
    );
    let collisions = wait_for_events(&cluster, "PodCIDRCollision", 2);
    assert_eq!(
        collisions.matches("Traffic goes to first").count(),
        2,
        "{collisions}"
    );

    let ingress = json!([{"ip": "198.51.100.1", "ipMode": "VIP"}]);
    create(&cluster, "Service", load_balancer("web", 80));
    wait_for_field(&cluster, "service/web", INGRESS, &ingress);
    create(&cluster, "Service", load_balancer("late", 80));
    for server in 0..3 {
        create(
            &cluster,
            "Service",
            load_balancer(&format!("api-{server}"), cluster.port + server),
        );
    }
    let conflicts = wait_for_events(&cluster, "PortConflict", 4);
    assert!(conflicts.contains("Service default/web"), "{conflicts}");
    assert_eq!(
        conflicts.matches("the API servers").count(),
        3,
        "{conflicts}"
    );
    assert_eq!(
        cluster
            .kubectl(&["get", "services"])
            .matches("<pending>")
            .count(),
        4
    );

    cluster.kubectl(&[
        "patch",
        "service/web",
        "-p",
        r#"{"spec":{"type":"ClusterIP"}}"#,
    ]);
    wait_for_field(&cluster, "service/web", INGRESS, &Value::Null);
    wait_for_field(&cluster, "service/late", INGRESS, &ingress);
    cluster.stop();
}

#[test]
#[ignore = "system"]
fn the_load_balancer_can_be_switched_off() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 1,
        flags: &["--servers=1", "--no-load-balancer"],
    });
    let mut service = load_balancer("web", 80);
    service["spec"]["selector"] = json!({"app": "web"});
    create(&cluster, "Service", service);
    // The round that makes the slice would have written the status too.
    wait::until("the Service's slice", 30, || {
        let selector = "-l=kubernetes.io/service-name=web";
        exists(&cluster, &["endpointslices", selector])
            .then_some(())
            .ok_or(())
    });
    let service = cluster.kubectl_json(&["get", "service/web"]);
    assert_eq!(service["status"], json!({"loadBalancer": {}}));
    cluster.stop();
}
