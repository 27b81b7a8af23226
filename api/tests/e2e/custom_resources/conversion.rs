//! A custom resource with two versions, converted by a webhook or by nothing.

use http::Method;
use serde_json::{Value, json};

use super::webhook_server::{Behaviour, WebhookServer};
use super::{assert_contains, kubectl, reckon, revision, wait_for_code};
use crate::harness::api::{Answer, Api};
use crate::harness::cluster::Cluster;
use crate::harness::wait;

const CRD: &str = "crd/routes.example.com";
const V1: &str = "/apis/example.com/v1/namespaces/default/routes";
const V2: &str = "/apis/example.com/v2/namespaces/default/routes";
const JSON: &str = "application/json";
const MERGE: &str = "application/merge-patch+json";
const APPLY: &str = "application/apply-patch+yaml";

fn define(cluster: &Cluster, storage: &str, conversion: &Value) {
    let version = |name: &str, fields: &[&str]| {
        let properties = Value::from_iter(
            fields
                .iter()
                .map(|field| (*field, json!({"type": "string"}))),
        );
        let schema = json!({"type": "object", "properties": {"spec": {"type": "object", "properties": properties}}});
        json!({"name": name, "served": true, "storage": name == storage, "schema": {"openAPIV3Schema": schema}})
    };
    let spec = json!({
        "group": "example.com", "scope": "Namespaced", "names": {"plural": "routes", "kind": "Route"}, "conversion": conversion,
        "versions": [version("v1", &["hostPort", "note"]), version("v2", &["host", "port", "note"])],
    });
    let metadata = json!({"name": "routes.example.com"});
    cluster.apply(&json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": metadata, "spec": spec}).to_string());
    kubectl(cluster, &format!("wait --for=condition=Established {CRD}"));
}

fn by_webhook(review_version: &str, client: Value) -> Value {
    json!({"strategy": "Webhook", "webhook": {"conversionReviewVersions": [review_version], "clientConfig": client}})
}

fn by_url(webhook: &WebhookServer, ca_bundle: &str) -> Value {
    let url = format!("https://127.0.0.1:{}/convert", webhook.port);
    by_webhook("v1", json!({"url": url, "caBundle": ca_bundle}))
}

fn route(version: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": format!("example.com/{version}"), "kind": "Route", "metadata": {"name": name}, "spec": spec})
}

fn send(api: &Api, method: Method, path: &str, content_type: &str, body: &Value) -> Answer {
    api.send(
        method,
        path,
        content_type,
        body.to_string().into_bytes(),
        30,
    )
    .unwrap()
}

#[track_caller]
fn assert_spec(answer: &Answer, spec: Value) {
    assert_eq!(answer.body["spec"], spec, "{answer:?}");
}

#[track_caller]
fn assert_fails(answer: &Answer, part: &str) {
    assert_eq!(answer.code, 500, "{answer:?}");
    assert_contains(answer.body["message"].as_str().unwrap(), part);
}

#[test]
#[ignore = "system"]
fn versions_are_converted() {
    let cluster = Cluster::three_servers();
    let (api, webhook) = (
        cluster.api(2),
        WebhookServer::start("127.0.0.1", "127.0.0.1", false),
    );
    define(&cluster, "v1", &json!({"strategy": "None"}));
    let old = route("v1", "old", json!({"hostPort": "old:1", "note": "n"}));
    assert_eq!(send(&api, Method::POST, V1, JSON, &old).code, 201);
    assert_spec(&api.get(&format!("{V2}/old")), json!({"note": "n"}));

    // `old` stays stored in v1.
    define(&cluster, "v2", &by_url(&webhook, &webhook.ca_bundle));
    write_and_read(&cluster, &api, &webhook);
    apply_in_both_versions(&api);
    let full = revision(&cluster);
    for (behaviour, part) in [
        (
            Behaviour::Refuse,
            "conversion webhook for example.com/v2, Kind=Route failed: not today",
        ),
        (Behaviour::Rename, "must have the same name: a != other"),
        (Behaviour::Flood, "the answer is larger than 33554432 bytes"),
    ] {
        webhook.behave(behaviour);
        assert_fails(&api.get(&format!("{V1}/a")), part);
    }
    outlast_a_slow_webhook(&cluster, &api, &webhook);
    let other = WebhookServer::start("127.0.0.1", "127.0.0.1", false);
    define(&cluster, "v2", &by_url(&webhook, &other.ca_bundle));
    assert_fails(&api.get(&format!("{V1}/a")), "the TLS handshake failed");
    do_without_the_webhook(&cluster, &api, &webhook, &full);
}

#[test]
#[ignore = "system"]
fn objects_are_migrated_to_the_storage_version() {
    let cluster = Cluster::three_servers();
    let (api, webhook) = (
        cluster.api(2),
        WebhookServer::start("127.0.0.1", "127.0.0.1", false),
    );
    define(&cluster, "v1", &json!({"strategy": "None"}));
    for number in 0..105 {
        let old = route("v1", &format!("r{number}"), json!({"hostPort": "a:1"}));
        assert_eq!(send(&api, Method::POST, V1, JSON, &old).code, 201);
    }
    define(&cluster, "v2", &by_url(&webhook, &webhook.ca_bundle));
    let [r0, r1, r2] = [0, 1, 2].map(|it| format!("{V2}/r{it}"));
    let converted = json!({"host": "a", "port": "1"});
    wait::until("the new definition to be served", 30, || {
        (api.get(&r0).body["spec"] == converted)
            .then_some(())
            .ok_or(())
    });

    // Other tools migrate with writes that change nothing. What is stored in v2 can then be read without the webhook.
    send(&api, Method::PUT, &r0, JSON, &api.get(&r0).body);
    let patched = send(&api, Method::PATCH, &r1, MERGE, &json!({}));
    assert_eq!(
        send(&api, Method::PATCH, &r1, MERGE, &json!({})).body,
        patched.body
    );
    webhook.behave(Behaviour::Refuse);
    assert_eq!([&r0, &r1, &r2].map(|it| api.get(it).code), [200, 200, 500]);

    cluster.apply("apiVersion: storagemigration.k8s.io/v1\nkind: StorageVersionMigration\nmetadata: {name: m}\nspec: {resource: {group: example.com, resource: routes}}");
    wait::until("the refusal to be reported", 30, || {
        kubectl(&cluster, "events --for storageversionmigration/m")
            .contains("not today")
            .then_some(())
            .ok_or(())
    });
    let stored = || {
        kubectl(
            &cluster,
            &format!("get {CRD} -o jsonpath={{.status.storedVersions[*]}}"),
        )
    };
    assert_eq!(stored(), "v1 v2");
    webhook.behave(Behaviour::Convert);
    kubectl(
        &cluster,
        "wait --for=condition=Succeeded storageversionmigration/m --timeout=90s",
    );
    webhook.behave(Behaviour::Refuse);
    assert_eq!((api.get(V2).code, &*stored()), (200, "v2"));
    assert_spec(&api.get(&r2), converted);
    assert_eq!(api.get(&r2).body["metadata"]["generation"], 1);
}

fn write_and_read(cluster: &Cluster, api: &Api, webhook: &WebhookServer) {
    let (from, a) = (revision(cluster), format!("{V1}/a"));
    let mut created = send(
        api,
        Method::POST,
        V1,
        JSON,
        &route("v1", "a", json!({"hostPort": "a:1"})),
    );
    assert_spec(&created, json!({"hostPort": "a:1"}));
    let watch = format!("{V1}?watch=1&timeoutSeconds=1&resourceVersion={from}");
    assert_eq!(api.get(&watch).body["object"], created.body);
    created.body["spec"]["hostPort"] = json!("a:2");
    assert_spec(
        &send(api, Method::PUT, &a, JSON, &created.body),
        json!({"hostPort": "a:2"}),
    );
    let patched = send(
        api,
        Method::PATCH,
        &a,
        MERGE,
        &json!({"spec": {"note": "x"}}),
    );
    assert_spec(&patched, json!({"hostPort": "a:2", "note": "x"}));
    let mut generated = route("v1", "", json!({"hostPort": "g:1"}));
    generated["metadata"] = json!({"generateName": "g-"});
    assert_eq!(send(api, Method::POST, V1, JSON, &generated).code, 201);

    webhook.take_reviews();
    assert_spec(
        &api.get(&format!("{V2}/a")),
        json!({"host": "a", "port": "2", "note": "x"}),
    );
    let list = api.get(V1).body;
    let found = [0, 1, 2].map(|index| &list["items"][index]["spec"]["hostPort"]);
    assert_eq!(found, ["a:2", "g:1", "old:1"]);
    // One call, for the two objects that are stored in the other version.
    let reviews = webhook.take_reviews();
    let sizes = reviews
        .iter()
        .map(|review| review["request"]["objects"].as_array().unwrap().len());
    assert_eq!(Vec::from_iter(sizes), [2]);
    let name = list["items"][1]["metadata"]["name"].as_str().unwrap();
    assert_eq!(
        send(
            api,
            Method::DELETE,
            &format!("{V1}/{name}"),
            JSON,
            &json!({})
        )
        .code,
        200
    );
}

/// A manager of v1's `hostPort` conflicts with one who changes v2's `port`.
fn apply_in_both_versions(api: &Api) {
    let apply = |path: &str, manager: &str, object: Value| {
        send(
            api,
            Method::PATCH,
            &format!("{path}/shared?fieldManager={manager}"),
            APPLY,
            &object,
        )
    };
    let first = apply(
        V1,
        "one",
        route("v1", "shared", json!({"hostPort": "s:1", "note": "n"})),
    );
    assert_eq!(first.code, 201, "{first:?}");
    let conflict = apply(V2, "two", route("v2", "shared", json!({"port": "2"})));
    assert_eq!(conflict.code, 409, "{conflict:?}");
    assert_contains(conflict.body["message"].as_str().unwrap(), ".spec.hostPort");
    assert_eq!(
        apply(V2, "two", route("v2", "shared", json!({"port": "1"}))).code,
        200
    );
    let pruned = apply(V1, "one", route("v1", "shared", json!({"hostPort": "s:1"})));
    assert_spec(&pruned, json!({"hostPort": "s:1"}));

    let updated = send(
        api,
        Method::PATCH,
        &format!("{V2}/shared?fieldManager=three"),
        MERGE,
        &json!({"spec": {"port": "3"}}),
    );
    let entries = updated.body["metadata"]["managedFields"]
        .as_array()
        .unwrap();
    assert_eq!(
        Vec::from_iter(entries.iter().map(|entry| &entry["manager"])),
        ["three"]
    );
}

fn outlast_a_slow_webhook(cluster: &Cluster, api: &Api, webhook: &WebhookServer) {
    webhook.take_reviews();
    webhook.behave(Behaviour::Hang);
    let slow = cluster.api(2);
    let waiting = std::thread::spawn(move || slow.get(&format!("{V1}/a")));
    wait::until("the webhook to be called", 30, || {
        webhook.take_reviews().pop().ok_or(())
    });
    assert_eq!(api.get(&format!("{V2}/a")).code, 200);
    kubectl(cluster, "create namespace meanwhile");
    wait_for_code(
        cluster,
        "/api/v1/namespaces/meanwhile/serviceaccounts/default",
        200,
    );
    assert_fails(
        &api.get(&format!("{V1}/a?timeout=1s")),
        "no answer within 1 s",
    );
    assert!(!waiting.is_finished());
    webhook.behave(Behaviour::Convert);
    assert_eq!(waiting.join().unwrap().code, 200);
}

/// Deletion, the past and a restore work while the webhook fails, with objects that are stored in both versions.
fn do_without_the_webhook(cluster: &Cluster, api: &Api, webhook: &WebhookServer, full: &str) {
    let past = format!("/at/{full}{V2}/old");
    assert_spec(
        &api.get(&past),
        json!({"host": "old", "port": "1", "note": "n"}),
    );
    webhook.behave(Behaviour::Refuse);
    assert_spec(&api.get(&past), json!({"hostPort": "old:1", "note": "n"}));
    webhook.take_reviews();
    kubectl(cluster, &format!("delete {CRD} --timeout=30s"));
    reckon(cluster, &format!("restore {CRD} --at {full}"), true);
    assert_eq!(webhook.take_reviews(), Vec::<Value>::new());
    webhook.behave(Behaviour::Convert);
    wait_for_code(cluster, V2, 200);
    assert_spec(
        &api.get(&format!("{V2}/old")),
        json!({"host": "old", "port": "1", "note": "n"}),
    );
    assert_spec(
        &api.get(&format!("{V1}/a")),
        json!({"hostPort": "a:2", "note": "x"}),
    );
}

/// Converts through a Service whose endpoint is the pod `host`, which is on the host's network, from every server.
pub fn check_service(cluster: &Cluster) {
    let address = kubectl(cluster, "get pod host -o jsonpath={.status.podIP}");
    let webhook = WebhookServer::start(&address, "convert.default.svc", true);
    let spec = json!({"selector": {"webhook": "here"}, "ports": [{"port": 443, "targetPort": webhook.port}]});
    cluster.apply(&json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "convert"}, "spec": spec}).to_string());
    let service = json!({"namespace": "default", "name": "convert", "path": "/convert"});
    define(
        cluster,
        "v1",
        &by_webhook(
            "v1beta1",
            json!({"service": service, "caBundle": webhook.ca_bundle}),
        ),
    );
    cluster.apply(&route("v1", "a", json!({"hostPort": "a:1"})).to_string());
    let path = format!("{V2}/a");
    assert_fails(
        &cluster.api(1).get(&path),
        "no endpoints available for service \"convert\"",
    );
    kubectl(cluster, "label pod host webhook=here");
    wait_for_code(cluster, &path, 200);
    for server in 1..=3 {
        assert_spec(
            &cluster.api(server).get(&path),
            json!({"host": "a", "port": "1"}),
        );
    }
    assert_eq!(
        webhook.take_reviews()[0]["apiVersion"],
        "apiextensions.k8s.io/v1beta1"
    );
}
