//! The operator of one Database. It makes the claim and the StatefulSet again when they are missing, and its finalizer deletes them.

use std::time::Duration;

use http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::workload::Answer;
use crate::workload::requester::Requester;

const USER: &str = "db-operator";
pub const DATABASES: &str = "/apis/example.com/v1/namespaces/shop/databases";
pub const CLAIMS: &str = "/api/v1/namespaces/shop/persistentvolumeclaims";
const SETS: &str = "/apis/apps/v1/namespaces/shop/statefulsets";

/// Never returns. It stops for `pause` in the middle of a clean-up, and then goes on without looking again.
pub async fn run(requester: Requester, pause: Duration) {
    let call =
        async |method, path: &str, body: Value| requester.once(USER, method, path, &body).await;
    let (path, lease) = (
        format!("{DATABASES}/db"),
        json!({"metadata": {"name": USER}, "spec": {"holderIdentity": USER}}),
    );
    call(
        Method::POST,
        "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases",
        lease,
    )
    .await;
    loop {
        sleep(Duration::from_secs(2)).await;
        let Answer::Done(database) = call(Method::GET, &path, Value::Null).await else {
            continue;
        };
        let metadata = &database["metadata"];
        let finalizers = |names: &[&str]| json!({"metadata": {"finalizers": names, "resourceVersion": metadata["resourceVersion"]}});
        if metadata["deletionTimestamp"].is_string() {
            call(Method::DELETE, &format!("{SETS}/db"), Value::Null).await;
            sleep(pause).await;
            call(Method::DELETE, &format!("{CLAIMS}/data"), Value::Null).await;
            call(Method::PATCH, &path, finalizers(&[])).await;
        } else if metadata["finalizers"].is_null() {
            call(Method::PATCH, &path, finalizers(&["example.com/cleanup"])).await;
        } else {
            let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}});
            call(
                Method::POST,
                CLAIMS,
                json!({"metadata": {"name": "data"}, "spec": claim}),
            )
            .await;
            call(Method::POST, SETS, stateful_set(&metadata["uid"])).await;
        }
    }
}

fn stateful_set(owner: &Value) -> Value {
    let owner = json!({"apiVersion": "example.com/v1", "kind": "Database", "name": "db", "uid": owner, "controller": true});
    let volume = json!({"name": "data", "persistentVolumeClaim": {"claimName": "data"}});
    let pod = json!({"terminationGracePeriodSeconds": 1, "containers": [{"name": "c", "image": "i"}], "volumes": [volume]});
    let spec = json!({"selector": {"matchLabels": {"app": "db"}}, "template": {"metadata": {"labels": {"app": "db"}}, "spec": pod}});
    json!({"metadata": {"name": "db", "ownerReferences": [owner]}, "spec": spec})
}

pub fn definition() -> Value {
    let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
    let spec = json!({"group": "example.com", "scope": "Namespaced", "names": {"plural": "databases", "kind": "Database"}, "versions": [version]});
    json!({"metadata": {"name": "databases.example.com"}, "spec": spec})
}
