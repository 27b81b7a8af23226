//! The objects that every cluster has, and the IPAddress of each Service.

use crate::harness::{Server, server};
use serde_json::{Value, json};
use std::time::Duration;

const CLASS: &str = "/apis/scheduling.k8s.io/v1/priorityclasses/system-node-critical";
const RANGE: &str = "/apis/networking.k8s.io/v1/servicecidrs/kubernetes";
const API_SERVICE: &str = "/apis/apiregistration.k8s.io/v1/apiservices/v1.";
const ADDRESSES: &str = "/apis/networking.k8s.io/v1/ipaddresses";
const SERVICES: &str = "/api/v1/namespaces/default/services";

async fn delete(server: &Server, path: &str) -> u16 {
    server.json("DELETE", path, json!({})).await.0
}

async fn wait_for(server: &Server, path: &str) -> Value {
    for _ in 0..300 {
        if let (200, object) = server.get(path).await {
            return object;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("{path} was not created");
}

#[tokio::test(start_paused = true)]
async fn default_objects_and_ip_addresses_exist_and_come_back() {
    let server = server().await;
    assert_eq!(server.get(CLASS).await.1["value"], 2_000_001_000);
    assert_eq!(delete(&server, CLASS).await, 403);
    let (_, range) = server.get(RANGE).await;
    assert_eq!(range["spec"]["cidrs"], json!(["10.96.0.0/16"]));
    assert_eq!(range["status"]["conditions"][0]["status"], "True");
    let (_, api_service) = server.get(API_SERVICE).await;
    assert_eq!(api_service["status"]["conditions"][0]["reason"], "Local");

    let service = json!({"metadata": {"name": "web"}, "spec": {"ports": [{"port": 80}]}});
    let (_, service) = server.json("POST", SERVICES, service).await;
    let address = format!(
        "{ADDRESSES}/{}",
        service["spec"]["clusterIP"].as_str().unwrap()
    );
    assert_eq!(
        server.get(&address).await.1["spec"]["parentRef"],
        json!({"resource": "services", "namespace": "default", "name": "web"})
    );
    assert_eq!(delete(&server, &format!("{SERVICES}/web")).await, 200);
    assert_eq!(server.get(&address).await.0, 404);

    // An upgraded cluster lacks them in the same way.
    let own_address = format!("{ADDRESSES}/10.96.0.1");
    let unprotected = json!({"metadata": {"finalizers": null}});
    assert_eq!(delete(&server, RANGE).await, 200);
    assert_eq!(server.json("PATCH", RANGE, unprotected).await.0, 200);
    assert_eq!(delete(&server, &own_address).await, 200);
    assert_eq!(wait_for(&server, RANGE).await["spec"], range["spec"]);
    assert_eq!(
        wait_for(&server, &own_address).await["spec"]["parentRef"]["name"],
        "kubernetes"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_scheduler_reads_a_stored_configuration_and_why_names_a_preemptor() {
    const CONFIGURATIONS: &str = "/apis/kubescheduler.config.k8s.io/v1/kubeschedulerconfigurations";
    const PODS: &str = "/api/v1/namespaces/default/pods";
    const WHY_LOW: &str = "/reckon/v1/why?resource=pods&namespace=default&name=low&state=true";
    let server = server().await;
    wait_for(&server, CONFIGURATIONS).await;
    let configuration = |plugin: &str| {
        json!({
            "apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration", "metadata": {"name": "default"},
            "profiles": [{"schedulerName": "packer", "plugins": {"score": {"disabled": [{"name": plugin}]}}}],
        })
    };
    let (code, refusal) = (server.json("POST", CONFIGURATIONS, configuration("Nothing"))).await;
    assert_eq!(code, 422, "{refusal}");
    let (code, created) = (server.json("POST", CONFIGURATIONS, configuration("*"))).await;
    assert_eq!(code, 201, "{created}");

    let ready = json!([{"type": "Ready", "status": "True"}]);
    let node = json!({"metadata": {"name": "n1"}, "status": {"capacity": {"pods": "1"}, "conditions": ready}});
    assert_eq!(server.json("POST", "/api/v1/nodes", node).await.0, 201);
    wait_for(
        &server,
        "/api/v1/namespaces/default/serviceaccounts/default",
    )
    .await;
    for (name, field, value) in [
        ("low", "nodeName", "n1"),
        ("high", "priorityClassName", "system-node-critical"),
    ] {
        let spec = json!({
            "schedulerName": "packer", field: value, "tolerations": [{"operator": "Exists"}],
            "containers": [{"name": "main", "image": "image"}],
        });
        let pod = json!({"metadata": {"name": name}, "spec": spec});
        let (code, created) = server.json("POST", PODS, pod).await;
        assert_eq!(code, 201, "{created}");
    }
    let mut answer = Value::Null;
    for _ in 0..300 {
        answer = server.get(WHY_LOW).await.1;
        if !answer["state"]["deletion"].is_null() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let deletion = answer["state"]["deletion"].to_string();
    assert!(
        deletion.contains("preempted by pod default/high"),
        "{answer}"
    );
}
