//! What is not made as it was: what would not be the same again, and what nobody would look after.

use super::{furnished, gone, items, map, newest, put, restore};
use crate::harness::{MAPS, server};
use serde_json::{Value, json};

const PODS: &str = "/api/v1/namespaces/default/pods";
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";

fn pod(name: &str, image: &str, mode: &str) -> Value {
    let container = json!({"name": "c", "image": image, "env": [{"name": "MODE", "value": mode}]});
    json!({"metadata": {"name": name}, "spec": {"containers": [container]}})
}

fn deployment(app: &str) -> Value {
    let template = json!({
        "metadata": {"labels": {"app": app}}, "spec": {"containers": [{"name": "c", "image": "i"}]},
    });
    let spec = json!({"selector": {"matchLabels": {"app": app}}, "template": template});
    json!({"metadata": {"name": "web"}, "spec": spec})
}

/// `key: why`, in order.
fn left(done: &Value) -> Vec<String> {
    let left = done["left"].as_array().unwrap().iter();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let mut left: Vec<_> = left
        .map(|left| format!("{}: {}", text(&left["key"]), text(&left["why"])))
        .collect();
    left.sort();
    left
}

/// It has the name of one that went, and is another: it takes over what may change, or stays as it is.
#[tokio::test(flavor = "multi_thread")]
async fn another_of_that_name_is_not_made_what_it_can_not_be() {
    let server = server().await;
    furnished(&server, "default").await;
    // Name; what it was of, and what the next of that name is of.
    let pods = [
        ("same", ("i:1", "a"), ("i:1", "a")),
        ("image", ("i:1", "a"), ("i:2", "a")),
        ("mode", ("i:1", "a"), ("i:1", "b")),
    ];
    for (name, (image, mode), _) in pods {
        put(&server, PODS, pod(name, image, mode)).await;
    }
    put(&server, DEPLOYMENTS, deployment("old")).await;
    let at = newest(&server).await;
    let names = pods.map(|(name, ..)| format!("{PODS}/{name}"));
    for path in names.into_iter().chain([format!("{DEPLOYMENTS}/web")]) {
        assert_eq!(server.json("DELETE", &path, json!({})).await.0, 200);
        gone(&server, &path).await;
    }
    for (name, _, (image, mode)) in pods {
        put(&server, PODS, pod(name, image, mode)).await;
    }
    put(&server, DEPLOYMENTS, deployment("new")).await;

    let asked = json!({"at": at.to_string(), "namespace": "default"});
    let done = restore(&server, asked).await;
    assert_eq!(items(&done), ["updated pods/image"], "{done}");
    let why = "a different object now has this name and its immutable fields differ; delete it, then restore again";
    let stay = ["apps/deployments/default/web", "pods/default/mode"];
    assert_eq!(left(&done), stay.map(|key| format!("{key}: {why}")));
    let (_, image) = server.get(&format!("{PODS}/image")).await;
    assert_eq!(image["spec"]["containers"][0]["image"], "i:1", "{image}");
    let (_, mode) = server.get(&format!("{PODS}/mode")).await;
    let has = &mode["spec"]["containers"][0]["env"][0]["value"];
    assert_eq!(has, "b", "{mode}");
    let (_, web) = server.get(&format!("{DEPLOYMENTS}/web")).await;
    let selects = &web["spec"]["selector"]["matchLabels"]["app"];
    assert_eq!(selects, "new", "{web}");
}

/// It went with them, and made again it would be nobody's for good.
#[tokio::test(flavor = "multi_thread")]
async fn what_belonged_to_a_pod_that_had_ended_does_not_come_back() {
    let server = server().await;
    furnished(&server, "default").await;
    for (name, phase) in [("done", "Succeeded"), ("runs", "Running")] {
        let owner = put(&server, PODS, pod(name, "i", "a")).await;
        let mut owned = map(&format!("of-{name}"), "1");
        owned["metadata"]["ownerReferences"] = json!([{
            "apiVersion": "v1", "kind": "Pod", "name": name, "uid": owner["metadata"]["uid"],
        }]);
        put(&server, MAPS, owned).await;
        let status = json!({"status": {"phase": phase}});
        let path = format!("{PODS}/{name}/status");
        assert_eq!(server.json("PATCH", &path, status).await.0, 200);
    }
    let at = newest(&server).await;
    for name in ["done", "runs"] {
        let path = format!("{PODS}/{name}");
        assert_eq!(server.json("DELETE", &path, json!({})).await.0, 200);
        gone(&server, &format!("{MAPS}/of-{name}")).await;
    }
    let asked = json!({"at": at.to_string(), "namespace": "default"});
    let done = restore(&server, asked).await;
    let back = ["created configmaps/of-runs", "created pods/runs"];
    assert_eq!(items(&done), back, "{done}");
    assert_eq!(done["left"], json!([]));
    // Whoever asks for it by its name is told.
    let asked = json!({"at": at.to_string(), "namespace": "default", "resource": "configmaps", "name": "of-done"});
    let done = restore(&server, asked).await;
    let why =
        "configmaps/default/of-done: all of its owners are gone, and none of them is restored";
    assert_eq!((items(&done), left(&done)), (vec![], vec![why.to_owned()]));
}

/// There were none yet at the first revisions.
#[tokio::test(flavor = "multi_thread")]
async fn the_first_namespaces_stay() {
    let server = server().await;
    let shop = json!({"metadata": {"name": "shop"}});
    put(&server, "/api/v1/namespaces", shop).await;
    let shown = restore(&server, json!({"at": "1", "dryRun": true})).await;
    let mut namespaces = items(&shown);
    namespaces.retain(|item| item.contains(" namespaces/"));
    assert_eq!(namespaces, ["deleted namespaces/shop"], "{shown}");
    let asked = json!({"at": "1", "resource": "namespaces", "name": "default"});
    let done = restore(&server, asked).await;
    let why = "namespaces/default: the object is built in, and a restore never deletes it";
    assert_eq!((items(&done), left(&done)), (vec![], vec![why.to_owned()]));
}
