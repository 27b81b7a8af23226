//! `GET /reckon/v1/node-requests`.

use super::blame::write;
use crate::harness::server;
use serde_json::{Value, json};
use types::json::items;

const PODS: &str = "/api/v1/namespaces/default/pods";

fn container(name: &str, cpu: &str) -> Value {
    json!({"name": name, "image": "i", "resources": {"requests": {"cpu": cpu}}})
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sum_has_sidecars_and_all_namespaces() {
    let server = server().await;
    let mut sidecar = container("proxy", "2");
    sidecar["restartPolicy"] = json!("Always");
    let mut at = 0;
    for (name, node) in [("a", "n1"), ("b", "n1"), ("c", "n2")] {
        let spec = json!({"nodeName": node, "containers": [container("main", "500m")], "initContainers": [sidecar]});
        let pod = json!({"metadata": {"name": name}, "spec": spec});
        at = write(&server, "POST", PODS, pod).await;
    }
    let finished = json!({"status": {"phase": "Succeeded"}});
    write(&server, "PATCH", &format!("{PODS}/b/status"), finished).await;

    for (query, cpu, listed) in [
        (String::new(), 2.5, 1),
        (format!("at={at}"), 5.0, 2),
        ("namespace=kube-system".to_owned(), 2.5, 0),
    ] {
        let path = format!("/reckon/v1/node-requests?name=n1&{query}");
        let (_, answer) = server.get(&path).await;
        let found = (&answer["total"]["cpu"], items(&answer["pods"]).len());
        assert_eq!(found, (&json!(cpu), listed), "{query}: {answer}");
    }
}
