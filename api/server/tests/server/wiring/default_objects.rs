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

#[tokio::test(flavor = "multi_thread")]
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
