//! `POST /reckon/v1/restore/upload`: what it refuses, what it skips, and how history records it.

use super::*;

const UPLOAD: &str = "/reckon/v1/restore/upload";
const CLUSTER: &str = "00000000-0000-4000-8000-000000000001";

fn entry(resource: &str, kind: &str, namespace: &str, name: &str) -> Value {
    let metadata = json!({"name": name, "namespace": namespace, "uid": uuid::Uuid::from_u128(7)});
    json!({"resource": resource, "object": {"apiVersion": "v1", "kind": kind, "metadata": metadata}})
}

fn request() -> Value {
    let mut widget = entry("example.com/widgets", "Widget", "shop", "w");
    widget["object"]["apiVersion"] = json!("example.com/v1");
    json!({
        "at": "900000", "namespace": "shop",
        "source": {"url": "s3://key:secret@backups/reckon?token=secret", "cluster": CLUSTER},
        "objects": [
            entry("namespaces", "Namespace", "", "shop"),
            entry("configmaps", "ConfigMap", "shop", "a"),
            entry("configmaps", "ConfigMap", "default", "out-of-scope"),
            widget,
            entry("configmaps", "ConfigMap", "shop", "kube-root-ca.crt"),
            entry("serviceaccounts", "ServiceAccount", "shop", "default"),
        ],
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_is_checked_restored_and_recorded_with_its_source() {
    let server = server().await;
    let map = "/objects/1/object";
    for (pointer, value, expected) in [
        ("/source", Value::Null, "source and objects are required"),
        ("/source/url", json!("backups"), "source.url must be a URL"),
        ("/at", json!("noon"), "at must be the backup's revision"),
        ("/namespace", Value::Null, "specify a namespace"),
        ("/namespace", json!("other"), "is not among the objects"),
        (map, json!([]), "objects[1]: metadata must be a JSON map"),
        (&format!("{map}/kind"), json!("Pod"), "is ConfigMap"),
        (&format!("{map}/apiVersion"), json!("v2"), "stored as v1"),
        (
            &format!("{map}/metadata/name"),
            json!(1),
            "cannot unmarshal",
        ),
        (&format!("{map}/metadata/uid"), json!("x"), "must be a UUID"),
        (
            &format!("{map}/metadata/namespace"),
            json!(""),
            "need a namespace",
        ),
        ("/objects/2", request()["objects"][1].take(), "listed twice"),
    ] {
        let mut wrong = request();
        *wrong.pointer_mut(pointer).unwrap() = value;
        let (code, status) = server.json("POST", UPLOAD, wrong).await;
        let message = status["message"].as_str().unwrap_or_default();
        assert!(
            code == 400 && message.contains(expected),
            "{pointer}: {status}"
        );
    }
    let (code, status) = server.json("POST", "/reckon/v1/restore", request()).await;
    assert_eq!(code, 400, "{status}");
    let mut large = request();
    large["objects"][1]["object"]["data"] = json!({"a": "x".repeat(64 << 20)});
    assert_eq!(server.json("POST", UPLOAD, large).await.0, 413);
    assert_eq!(server.get(SHOP).await.0, 404);

    let (code, done) = server.json("POST", UPLOAD, request()).await;
    assert_eq!(code, 200, "{done}");
    assert_eq!(
        items(&done),
        [
            "created configmaps/a",
            "created configmaps/kube-root-ca.crt",
            "created namespaces/shop",
            "created serviceaccounts/default"
        ]
    );
    let left = notes(&done["left"]);
    assert!(
        left.len() == 1 && left[0].starts_with("example.com/widgets/shop/w: "),
        "{left:?}"
    );

    let path = "/reckon/v1/history?resource=configmaps&namespace=shop&name=a";
    let event = server.get(path).await.1["items"][0].take();
    let source = json!({"url": "s3://backups/reckon", "cluster": CLUSTER});
    assert_eq!(
        (&event["intent"], &event["restore"]["source"]),
        (&json!("Restore"), &source),
        "{event}"
    );
    assert_eq!(event["restore"]["at"], 900_000);

    // Resuming finds the events of the first attempt, and writes no more.
    let mut again = request();
    again["id"] = done["id"].clone();
    let resumed = server.json("POST", UPLOAD, again).await.1;
    assert_eq!(resumed["revisions"], done["revisions"], "{resumed}");
}
