//! Restores on one server without sockets, its reconcilers running.

mod admission;
mod batches;
mod checks;
mod confirmation;
mod definitions;
mod hooks;
mod jobs;
mod live_state;
mod owned;
mod predecessors;
mod properties;
mod reallocate;
mod replace;
mod revisions;
mod revoked;
mod rollout_history;
mod scope;
mod several_events;
mod skipped;
mod stateful_sets;
mod terminating;
mod together;
mod undo;
mod upload;
mod write_path;

use crate::harness::{Server, caller_as, server};
use eventstore::{Actor, Cause, Command, Intent};
use replica::Draft;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NAMESPACES: &str = "/api/v1/namespaces";
const SHOP: &str = "/api/v1/namespaces/shop";
const PODS: &str = "/api/v1/namespaces/default/pods";
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
const REPLICA_SETS: &str = "/apis/apps/v1/namespaces/default/replicasets";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const CLAIMS: &str = "/api/v1/namespaces/default/persistentvolumeclaims";
const RUNS: &str = "/apis/example.com/v1/namespaces/default/runs";

/// Sends `METHOD PATH` with all rights. `who` is `USER` with kubectl, or `USER CLIENT`.
async fn try_as(server: &Server, who: &str, request: &str, body: Value) -> (u16, Value) {
    let (user, client) = who.split_once(' ').unwrap_or((who, "kubectl/v1.36.0"));
    let (method, path) = request.split_once(' ').unwrap();
    let content_type = if method == "PATCH" {
        "application/merge-patch+json"
    } else {
        "application/json"
    };
    let request = http::Request::builder()
        .method(method)
        .uri(path)
        .header("content-type", content_type)
        .header("user-agent", client);
    let request = if client.starts_with("kubectl") {
        request.header("kubectl-session", server.replica().ids().uuid().to_string())
    } else {
        request
    };
    let request = request
        .body(http_body_util::Full::new(body.to_string().into()))
        .unwrap();
    let (code, _, answer) = server
        .ask(request, caller_as(Some((user, "system:masters"))))
        .await;
    (code, answer)
}

async fn write_as(server: &Server, who: &str, request: &str, body: Value) -> Value {
    let (code, answer) = try_as(server, who, request, body).await;
    assert!(code < 300, "{who}: {request}: {answer}");
    answer
}

/// Defines the kind Run, which takes any fields and has the subresource `status`.
async fn define_runs(server: &Server) {
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let version = json!({"name": "v1", "served": true, "storage": true, "subresources": {"status": {}}, "schema": {"openAPIV3Schema": schema}});
    let spec = json!({"group": "example.com", "scope": "Namespaced", "names": {"plural": "runs", "kind": "Run"}, "versions": [version]});
    let definitions = crate::apiserver::catalog::definitions::DEFINITIONS;
    put(
        server,
        definitions,
        json!({"metadata": {"name": "runs.example.com"}, "spec": spec}),
    )
    .await;
    there(server, RUNS).await;
}

fn a_run(name: &str) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": "Run", "metadata": {"name": name}, "spec": {"size": 1}})
}

fn claim(name: &str) -> Value {
    let spec = json!({"storageClassName": "", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    json!({"metadata": {"name": name}, "spec": spec})
}

/// A request that restores the namespace `default` to the present.
async fn moment(server: &Server) -> Value {
    furnished(server, "default").await;
    json!({"at": newest(server).await.to_string(), "namespace": "default"})
}

fn with(request: &Value, field: &str, value: Value) -> Value {
    let mut request = request.clone();
    request[field] = value;
    request
}

/// Null if the object or the field is absent.
async fn field(server: &Server, path: &str, pointer: &str) -> Value {
    let (code, object) = server.get(path).await;
    object
        .pointer(pointer)
        .filter(|_| code == 200)
        .cloned()
        .unwrap_or_default()
}

pub(crate) async fn put(server: &Server, path: &str, object: Value) -> Value {
    let (code, made) = server.json("POST", path, object).await;
    assert_eq!(code, 201, "{made}");
    made
}

pub(crate) async fn gone(server: &Server, path: &str) {
    for _ in 0..200 {
        if server.get(path).await.0 == 404 {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("{path} does not go: {:?}", server.get(path).await);
}

pub(crate) async fn there(server: &Server, path: &str) {
    for _ in 0..200 {
        if server.get(path).await.0 == 200 {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("{path} does not come");
}

/// What the servers make in a namespace by themselves is there: later it would be a change that nobody here made.
pub(crate) async fn furnished(server: &Server, namespace: &str) {
    let path = format!("{NAMESPACES}/{namespace}");
    there(server, &format!("{path}/configmaps/kube-root-ca.crt")).await;
    there(server, &format!("{path}/serviceaccounts/default")).await;
    if namespace == "default" {
        there(server, &format!("{path}/services/kubernetes")).await;
    }
}

pub(crate) async fn newest(server: &Server) -> u64 {
    let (_, list) = server.get(NAMESPACES).await;
    list["metadata"]["resourceVersion"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap()
}

pub(crate) fn map(name: &str, text: &str) -> Value {
    json!({"metadata": {"name": name, "labels": {"text": text}}, "data": {"text": text}})
}

fn service(name: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"selector": {"app": "a"}, "ports": [{"port": 80}]}})
}

pub(crate) async fn restore(server: &Server, asked: Value) -> Value {
    let (code, done) = server.json("POST", "/reckon/v1/restore", asked).await;
    assert_eq!(code, 200, "{done}");
    done
}

/// `made configmaps/shop/b`, in order.
pub(crate) fn items(done: &Value) -> Vec<String> {
    let mut items: Vec<String> = done["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| {
            let part = |field: &str| item["key"][field].as_str().unwrap().to_owned();
            let change = item["change"].as_str().unwrap();
            format!("{change} {}/{}", part("resource"), part("name"))
        })
        .collect();
    items.sort();
    items
}

/// The `left` or `warnings` of a response as `key: why`, sorted.
fn notes(list: &Value) -> Vec<String> {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let note = |note: &Value| format!("{}: {}", text(&note["key"]), text(&note["why"]));
    let mut notes: Vec<_> = types::json::items(list).iter().map(note).collect();
    notes.sort();
    notes
}

async fn patch(server: &Server, path: &str, patch: Value) {
    let (code, answer) = server.json("PATCH", path, patch).await;
    assert_eq!(code, 200, "{answer}");
}

async fn delete(server: &Server, path: &str) {
    let (code, answer) = server.json("DELETE", path, json!({})).await;
    assert_eq!(code, 200, "{answer}");
}

/// `object` with `owner` as its only owner.
fn owned_by(owner: &Value, controller: bool, mut object: Value) -> Value {
    object["metadata"]["ownerReferences"] = json!([{
        "apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"],
        "controller": controller,
    }]);
    object
}

fn pod(name: &str, image: &str, mode: &str) -> Value {
    let container = json!({"name": "c", "image": image, "env": [{"name": "MODE", "value": mode}]});
    json!({"metadata": {"name": name}, "spec": {"containers": [container]}})
}

/// The Deployment `web`, which selects the label `app`.
fn deployment(app: &str, replicas: u32) -> Value {
    let template = json!({"metadata": {"labels": {"app": app}}, "spec": {"containers": [{"name": "c", "image": "i:1"}]}});
    let spec = json!({"replicas": replicas, "selector": {"matchLabels": {"app": app}}, "template": template});
    json!({"metadata": {"name": "web"}, "spec": spec})
}

/// Waits until the items of the list at `path` pass `check`, and returns them.
async fn listed(server: &Server, path: &str, check: impl Fn(&[Value]) -> bool) -> Vec<Value> {
    for _ in 0..200 {
        let (_, list) = server.get(path).await;
        let items = list["items"].as_array().unwrap();
        if check(items) {
            return items.clone();
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("unexpected list: {:?}", server.get(path).await);
}

/// Names to (uid, text) of a namespace's config maps.
async fn maps(server: &Server) -> Vec<(String, String, String)> {
    let (_, list) = server
        .get(&format!("{SHOP}/configmaps?labelSelector=text"))
        .await;
    let items = list["items"].as_array().unwrap();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    items
        .iter()
        .map(|item| {
            (
                text(&item["metadata"]["name"]),
                text(&item["metadata"]["uid"]),
                text(&item["data"]["text"]),
            )
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_namespace_is_put_back_and_that_is_undone() {
    let server = server().await;
    put(&server, NAMESPACES, json!({"metadata": {"name": "shop"}})).await;
    furnished(&server, "shop").await;
    let path = format!("{SHOP}/configmaps");
    put(&server, &path, map("a", "1")).await;
    put(&server, &path, map("b", "1")).await;
    let web = put(&server, &format!("{SHOP}/services"), service("web")).await;
    let (before, at) = (maps(&server).await, newest(&server).await);

    let patch = json!({"data": {"text": "2", "more": "3"}, "metadata": {"labels": {"new": "yes"}}});
    assert_eq!(
        server.json("PATCH", &format!("{path}/a"), patch).await.0,
        200
    );
    for gone in ["configmaps/b", "services/web"] {
        let (code, answer) = server
            .json("DELETE", &format!("{SHOP}/{gone}"), json!({}))
            .await;
        assert_eq!(code, 200, "{answer}");
    }
    put(&server, &path, map("c", "1")).await;
    // Somebody else has the address now.
    let mut other = service("other");
    other["spec"]["clusterIP"] = web["spec"]["clusterIP"].clone();
    put(&server, "/api/v1/namespaces/default/services", other).await;
    let (changed, then) = (maps(&server).await, newest(&server).await);

    let asked = json!({"at": at.to_string(), "namespace": "shop", "dryRun": true});
    let shown = restore(&server, asked.clone()).await;
    let expected = [
        "created configmaps/b",
        "created services/web",
        "deleted configmaps/c",
        "updated configmaps/a",
    ];
    assert_eq!(items(&shown), expected, "{shown}");
    assert_eq!(maps(&server).await, changed, "a dry run changes nothing");

    let mut asked = asked;
    asked["dryRun"] = json!(false);
    let done = restore(&server, asked.clone()).await;
    assert_eq!(items(&done), expected, "{done}");
    assert_eq!(
        done["revisions"].as_array().unwrap().len(),
        1,
        "one event: {done}"
    );
    let restored = maps(&server).await;
    assert_eq!(restored[0], before[0], "it is the same object as it was");
    assert_eq!(
        (&restored[1].0, &restored[1].2, restored.len()),
        (&before[1].0, &before[1].2, 2)
    );
    assert_eq!(
        restored[1].1, before[1].1,
        "a deleted object returns as itself"
    );
    let (_, again) = server.get(&format!("{SHOP}/services/web")).await;
    let address = |service: &Value| service["spec"]["clusterIP"].as_str().unwrap().to_owned();
    assert_ne!(
        address(&again),
        address(&web),
        "its address is somebody else's"
    );
    let (_, a) = server.get(&format!("{path}/a")).await;
    assert_eq!(a["metadata"]["labels"], json!({"text": "1"}));
    let nothing = restore(&server, asked).await;
    assert_eq!(items(&nothing), Vec::<String>::new(), "{nothing}");

    // Who did it, and what for, is in the history; and it is undone the same way.
    let (_, history) = server
        .get("/reckon/v1/history?resource=configmaps&namespace=shop&name=a&limit=1")
        .await;
    let last = &history["items"][0];
    assert_eq!(
        (&last["intent"], &last["actor"]["name"]),
        (&json!("Restore"), &json!("admin"))
    );
    let undo = json!({"at": then.to_string(), "namespace": "shop"});
    let undone = restore(&server, undo).await;
    assert_eq!(undone["left"], json!([]), "{undone}");
    let texts = |maps: &[(String, String, String)]| -> Vec<(String, String)> {
        maps.iter()
            .map(|(name, _, text)| (name.clone(), text.clone()))
            .collect()
    };
    assert_eq!(texts(&maps(&server).await), texts(&changed));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_object_and_its_limits() {
    let server = server().await;
    let path = "/api/v1/namespaces/default/configmaps";
    put(&server, path, map("a", "1")).await;
    put(&server, path, map("b", "1")).await;
    let at = newest(&server).await;
    for name in ["a", "b"] {
        let patch = json!({"data": {"text": "2"}});
        server.json("PATCH", &format!("{path}/{name}"), patch).await;
    }
    let asked = json!({"at": at.to_string(), "namespace": "default", "resource": "configmaps", "name": "a"});
    assert_eq!(
        items(&restore(&server, asked).await),
        ["updated configmaps/a"]
    );
    let text = |object: (u16, Value)| object.1["data"]["text"].clone();
    assert_eq!(text(server.get(&format!("{path}/a")).await), json!("1"));
    assert_eq!(text(server.get(&format!("{path}/b")).await), json!("2"));

    for (asked, code) in [
        (json!({}), 400),
        (json!({"at": "soon"}), 400),
        (json!({"at": "999999", "namespace": "default"}), 400),
        (json!({"at": "1", "resource": "widgets", "name": "a"}), 400),
        (
            json!({"at": "1", "resource": "configmaps", "name": "a"}),
            400,
        ),
        (json!({"at": "1", "resource": "nodes", "name": "n"}), 404),
        (
            json!({"at": "1", "namespace": "default", "resource": "events", "name": "e"}),
            400,
        ),
        (json!({"at": "1", "resource": "configmaps"}), 400),
        (json!({"at": "1", "more": 1}), 400),
        (json!({"at": "1", "waitSeconds": 31}), 400),
    ] {
        let answer = server
            .json("POST", "/reckon/v1/restore", asked.clone())
            .await;
        assert_eq!(answer.0, code, "{asked}: {}", answer.1);
    }
}

/// It is to be placed anew, and what was observed of it, or beside it, is no part of what was wanted.
#[tokio::test(flavor = "multi_thread")]
async fn a_pod_comes_back_as_if_it_never_ran_and_leases_stay() {
    let server = server().await;
    let default = "/api/v1/namespaces/default";
    furnished(&server, "default").await;
    // The scheduler places nothing there, so that the pod is seen as it comes back.
    let node = json!({"metadata": {"name": "cordoned"}, "spec": {"unschedulable": true}});
    put(&server, "/api/v1/nodes", node).await;
    let pods = format!("{default}/pods");
    let pod = format!("{pods}/bare");
    let bare = json!({"metadata": {"name": "bare"}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    put(&server, &pods, bare).await;
    let target =
        json!({"metadata": {"name": "bare"}, "target": {"kind": "Node", "name": "cordoned"}});
    put(&server, &format!("{pod}/binding"), target).await;
    let ran = json!({"status": {"phase": "Running", "podIP": "10.0.0.9"}});
    let (code, was) = server.json("PATCH", &format!("{pod}/status"), ran).await;
    assert_eq!(
        (code, &was["spec"]["nodeName"], &was["status"]["phase"]),
        (200, &json!("cordoned"), &json!("Running")),
        "{was}"
    );
    let leases = "/apis/coordination.k8s.io/v1/namespaces/default/leases";
    let lease = format!("{leases}/one");
    let held = |by: &str| json!({"metadata": {"name": "one"}, "spec": {"holderIdentity": by}});
    put(&server, leases, held("then")).await;
    let at = newest(&server).await;
    let at_once = json!({"gracePeriodSeconds": 0});
    assert_eq!(server.json("DELETE", &pod, at_once).await.0, 200);
    gone(&server, &pod).await;
    let (code, held) = server.json("PATCH", &lease, held("now")).await;
    assert_eq!(code, 200, "{held}");

    let asked = json!({"at": at.to_string(), "namespace": "default"});
    let done = restore(&server, asked).await;
    assert_eq!(items(&done), ["created pods/bare"], "{done}");
    let (_, again) = server.get(&pod).await;
    assert_ne!(again["metadata"]["uid"], was["metadata"]["uid"]);
    assert_eq!(again["spec"]["nodeName"], Value::Null, "{again}");
    assert_eq!(
        (&again["status"]["phase"], &again["status"]["podIP"]),
        (&json!("Pending"), &Value::Null),
        "{again}"
    );
    assert_eq!(server.get(&lease).await, (200, held));
}

/// It did its work, and would do it once more.
#[tokio::test(flavor = "multi_thread")]
async fn a_pod_that_had_ended_is_not_run_again() {
    let server = server().await;
    let pods = "/api/v1/namespaces/default/pods";
    furnished(&server, "default").await;
    for (name, phase) in [
        ("done", "Succeeded"),
        ("broke", "Failed"),
        ("runs", "Running"),
    ] {
        let bare = json!({"metadata": {"name": name}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
        put(&server, pods, bare).await;
        let status = json!({"status": {"phase": phase}});
        let path = format!("{pods}/{name}/status");
        assert_eq!(server.json("PATCH", &path, status).await.0, 200);
    }
    let at = newest(&server).await.to_string();
    for name in ["done", "broke", "runs"] {
        let (path, at_once) = (format!("{pods}/{name}"), json!({"gracePeriodSeconds": 0}));
        assert_eq!(server.json("DELETE", &path, at_once).await.0, 200);
        gone(&server, &path).await;
    }
    let done = restore(&server, json!({"at": at, "namespace": "default"})).await;
    assert_eq!(items(&done), ["created pods/runs"], "{done}");
    assert_eq!(done["left"], json!([]));
    let why = "not restored, because the object had completed, and would run again if re-created";
    let warned = ["broke", "done"].map(|name| format!("pods/default/{name}: {why}"));
    assert_eq!(notes(&done["warnings"]), warned);
    // Whoever asks for it by its name is told.
    let asked = json!({"at": at, "namespace": "default", "resource": "pods", "name": "done"});
    let done = restore(&server, asked).await;
    let left = json!([{"key": "pods/default/done", "why": "the object had completed, and would run again if re-created"}]);
    assert_eq!((&done["items"], &done["left"]), (&json!([]), &left));
}

/// Nobody wanted it any more at that moment, and what has its name now is another.
#[tokio::test(flavor = "multi_thread")]
async fn what_was_being_deleted_is_not_wanted_back() {
    let server = server().await;
    let path = "/api/v1/namespaces/default/configmaps";
    let one = format!("{path}/one");
    let mut held = map("one", "1");
    held["metadata"]["finalizers"] = json!(["example.com/held"]);
    put(&server, path, held).await;
    assert_eq!(server.json("DELETE", &one, json!({})).await.0, 200);
    let at = newest(&server).await;
    let asked = json!({"at": at.to_string(), "namespace": "default", "resource": "configmaps", "name": "one"});
    // It is being deleted still.
    assert_eq!(items(&restore(&server, asked.clone()).await), [""; 0]);

    let let_go = json!({"metadata": {"finalizers": null}});
    assert_eq!(server.json("PATCH", &one, let_go).await.0, 200);
    gone(&server, &one).await;
    assert_eq!(items(&restore(&server, asked.clone()).await), [""; 0]);
    put(&server, path, map("one", "2")).await;
    assert_eq!(
        items(&restore(&server, asked).await),
        ["deleted configmaps/one"]
    );
    gone(&server, &one).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dependent_waits_for_its_owner_unless_it_is_named() {
    let server = server().await;
    let path = "/api/v1/namespaces/default/configmaps";
    let owner = put(&server, path, map("owner", "1")).await;
    let mut owned = map("owned", "2");
    owned["metadata"]["ownerReferences"] = json!([{
        "apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": owner["metadata"]["uid"],
    }]);
    put(&server, path, owned).await;
    let at = newest(&server).await;
    let (code, _) = server
        .json("DELETE", &format!("{path}/owner"), json!({}))
        .await;
    assert_eq!(code, 200);
    gone(&server, &format!("{path}/owned")).await;
    let one = |name: &str, dry_run: bool| json!({"at": at.to_string(), "namespace": "default", "resource": "configmaps", "name": name, "dryRun": dry_run});
    for dry_run in [true, false] {
        let by_label = json!({"at": at.to_string(), "namespace": "default", "labelSelector": "text=2", "dryRun": dry_run});
        let done = restore(&server, by_label).await;
        let why = "its owner configmaps/default/owner does not exist; restore the owner, then restore again";
        assert_eq!(
            (&done["items"], &done["left"]),
            (
                &json!([]),
                &json!([{"key": "configmaps/default/owned", "why": why}])
            ),
        );
    }
    let alone = restore(&server, one("owned", true)).await;
    assert_eq!(items(&alone), ["created configmaps/owned"]);
    assert!(!alone.to_string().contains("ownerReferences"), "{alone}");
    let done = restore(&server, one("owner", false)).await;
    let both = ["created configmaps/owned", "created configmaps/owner"];
    assert_eq!(items(&done), both, "{done}");
}
