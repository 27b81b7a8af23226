//! Unusual input through kubectl: Lists and unknown kinds, which kubectl validates by `/openapi/v2`, and deep objects.

use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, said_by};

fn list(item: Value) -> String {
    json!({"apiVersion": "v1", "kind": "List", "items": [item]}).to_string()
}

fn config_map(name: &str, field: &str, value: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, field: value})
}

fn deployment(container: Value) -> Value {
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": {
        "replicas": 0, "selector": {"matchLabels": {"app": "web"}}, "strategy": {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": "10%"}},
        "template": {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [container]}},
    }})
}

#[track_caller]
fn check(cluster: &Cluster, command: &str, input: &str, succeeds: bool, says: &str) {
    let arguments: Vec<&str> = command.split(' ').collect();
    let output = cluster.kubectl_with(&arguments, input);
    let said = said_by(&output);
    assert!(
        output.status.success() == succeeds && said.contains(says),
        "kubectl {command}: expected {says:?}, got {said:.2000}"
    );
}

#[test]
#[ignore = "system"]
fn lists_are_applied_and_validated_and_an_unknown_kind_is_named() {
    let mut cluster = Cluster::one_server();
    let limited =
        json!({"name": "c", "image": "i", "resources": {"limits": {"cpu": 0.5, "memory": "1Gi"}}});
    let unknown =
        json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w"}});
    let no_match = r#"no matches for kind "Widget" in version "example.com/v1""#;
    #[rustfmt::skip]
    let rows = [
        (list(config_map("a", "data", json!({"k": "v"}))), true, "configmap/a created"),
        (list(deployment(limited)), true, "deployment.apps/web created"),
        (list(config_map("b", "dataa", json!({}))), false, r#"unknown field "dataa" in io.k8s.api.core.v1.ConfigMap"#),
        (list(config_map("b", "data", json!([]))), false, r#"got "array", expected "map""#),
        (list(deployment(json!({"image": "i"}))), false, r#"missing required field "name""#),
        (list(unknown.clone()), false, no_match),
        (unknown.to_string(), false, no_match),
    ];
    for (input, succeeds, says) in rows {
        check(&cluster, "apply -f -", &input, succeeds, says);
    }
    let exported = cluster.kubectl(&["get", "configmaps,services,deployments", "-o", "yaml"]);
    let dry_run = "apply --dry-run=client -f -";
    check(&cluster, dry_run, &exported, true, "deployment.apps/web");
    let explain = "explain --output=plaintext-openapiv2 deployment.spec.template.spec.containers";
    check(
        &cluster,
        explain,
        "",
        true,
        "periodic probe of container liveness",
    );
    check(
        &cluster,
        "explain pod.spec.nodeName",
        "",
        true,
        "indicates in which node this pod is",
    );
    check(
        &cluster,
        "explain selfsubjectaccessreview",
        "",
        true,
        "checks whether",
    );
    cluster.stop();
}

#[test]
#[ignore = "system"]
fn deep_objects_keep_their_finalizers_and_no_patch_aborts_a_server() {
    let mut cluster = Cluster::one_server();
    let fields = r#"{"f:a":"#.repeat(495) + "{}" + &"}".repeat(495);
    let entry = r#""manager":"m","operation":"Update","apiVersion":"v1","fieldsType":"FieldsV1""#;
    let metadata = format!(
        r#"{{"name":"deep","finalizers":["example.com/hold"],"managedFields":[{{{entry},"fieldsV1":{fields}}}]}}"#
    );
    let deep = format!(r#"{{"apiVersion":"v1","kind":"ConfigMap","metadata":{metadata}}}"#);
    // Each copy into the innermost map doubles the depth.
    let mut doubling = vec![json!({"op": "add", "path": "/x", "value": {}})];
    doubling.extend((0..14).map(|round| {
        json!({"op": "copy", "from": "/x", "path": format!("/x{}", "/a".repeat(1 << round))})
    }));
    let doubling = Value::from(doubling).to_string();
    let patch = "patch configmap deep --type=json --patch-file=/dev/stdin";

    check(&cluster, "create -f -", &deep, true, "created");
    check(
        &cluster,
        patch,
        &doubling,
        false,
        "more than 500 levels deep",
    );
    check(&cluster, "get configmaps", "", true, "\ndeep ");
    let revision = "jsonpath={.metadata.resourceVersion}";
    let revision = cluster.kubectl(&["get", "configmap", "deep", "-o", revision]);
    check(&cluster, "label configmap deep a=b", "", true, "labeled");
    let diff = said_by(&cluster.reckon(&["diff", "configmap/deep", "--since", &revision]));
    assert!(diff.contains("a: b"), "{diff}");
    let delete = "delete configmap deep --wait=false";
    check(&cluster, delete, "", true, "deleted");
    let release = r#"[{"op":"remove","path":"/metadata/finalizers"}]"#;
    check(&cluster, patch, release, true, "patched");
    check(&cluster, "get configmap deep", "", false, "not found");
    cluster.stop();
}
