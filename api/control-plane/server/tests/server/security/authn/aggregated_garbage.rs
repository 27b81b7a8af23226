//! Owners, dependents and namespaces across an extension API server.

use super::aggregation::{SERVICES, await_reason, external_service, register};
use super::fixture::{answer, await_answer, body_of, ca, create, get, mock, send, start};
use crate::wiring::listener::fixture::ADMIN;
use apiserver::response::Body;
use http::{Request, Response};
use hyper::body::Incoming;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// Their metadata, by name.
type Fish = Arc<Mutex<BTreeMap<String, Value>>>;

async fn extension(fish: Fish, request: Request<Incoming>) -> Response<Body> {
    let (method, name) = (
        request.method().to_string(),
        request.uri().path().rsplit('/').next().unwrap().to_owned(),
    );
    let body = body_of(request).await;
    let mut fish = fish.lock().unwrap();
    let found = match (&*method, &*name) {
        (_, "v1") => {
            json!({"kind": "APIResourceList", "resources": [{"name": "fish", "namespaced": true, "kind": "Fish", "verbs": ["list", "delete"]}]})
        }
        (_, "fish") => {
            json!({"items": Value::from_iter(fish.values().map(|it| json!({"metadata": it})))})
        }
        _ if !fish.contains_key(&name) => return answer(404, &json!({"details": {"name": name}})),
        ("DELETE", _) => json!({"metadata": fish.remove(&name)}),
        ("PATCH", _) => {
            fish.get_mut(&name).unwrap()["ownerReferences"] =
                body["metadata"]["ownerReferences"].clone();
            json!({"metadata": fish[&name]})
        }
        _ => json!({"metadata": fish[&name]}),
    };
    answer(200, &found)
}

#[tokio::test(flavor = "multi_thread")]
async fn aggregated_objects_go_with_their_owner_and_their_namespace() {
    let (server, fish) = (start(Default::default()).await.unwrap(), Fish::default());
    let (mut admin, served) = (server.http2(ADMIN).await, fish.clone());
    let port = mock(
        &ca("sea"),
        "sea.default.svc",
        None,
        Arc::new(move |request| Box::pin(extension(served.clone(), request))),
    )
    .await;
    create(&server, SERVICES, external_service()).await;
    register(
        &server,
        "v1.sea.io",
        port,
        json!({"insecureSkipTLSVerify": true}),
    )
    .await;
    await_reason(&mut admin, "v1.sea.io", "Passed").await;

    let add = |namespace: &str, name: &str, owners: Value| {
        let metadata = json!({"namespace": namespace, "name": name, "uid": name, "resourceVersion": "1", "ownerReferences": owners});
        fish.lock().unwrap().insert(name.to_owned(), metadata);
    };
    create(
        &server,
        "/api/v1/namespaces",
        json!({"metadata": {"name": "pond"}}),
    )
    .await;
    add("pond", "carp", json!([]));
    for name in ["background", "foreground", "orphan", "stays"] {
        create(&server, MAPS, json!({"metadata": {"name": name}})).await;
        let uid = get(&mut admin, &format!("{MAPS}/{name}"), &[]).await.1["metadata"]["uid"].take();
        add(
            "default",
            name,
            json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": uid, "blockOwnerDeletion": true}]),
        );
        let owner = json!({"apiVersion": "sea.io/v1", "kind": "Fish", "name": name, "uid": name});
        create(
            &server,
            MAPS,
            json!({"metadata": {"name": format!("of-{name}"), "ownerReferences": [owner]}}),
        )
        .await;
    }

    // What is deleted, what goes last, and the fish that are left by then.
    for (path, policy, last, left) in [
        (
            "pond",
            "Background",
            "pond",
            "background foreground orphan stays",
        ),
        (
            "default/configmaps/background",
            "Background",
            "default/configmaps/of-background",
            "foreground orphan stays",
        ),
        (
            "default/configmaps/orphan",
            "Orphan",
            "default/configmaps/orphan",
            "foreground orphan stays",
        ),
        (
            "default/configmaps/foreground",
            "Foreground",
            "default/configmaps/foreground",
            "orphan stays",
        ),
    ] {
        let line = format!("DELETE /api/v1/namespaces/{path}");
        assert_eq!(
            send(&mut admin, &line, &[], json!({"propagationPolicy": policy}))
                .await
                .0,
            200
        );
        await_answer(
            &mut admin,
            &format!("/api/v1/namespaces/{last}"),
            &|code, _| code == 404,
        )
        .await;
        assert_eq!(
            Vec::from_iter(fish.lock().unwrap().keys().cloned()).join(" "),
            left
        );
    }
    for name in ["of-orphan", "of-stays"] {
        assert_eq!(get(&mut admin, &format!("{MAPS}/{name}"), &[]).await.0, 200);
    }
}
