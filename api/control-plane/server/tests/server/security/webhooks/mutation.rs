//! The order of mutations, what follows them, and their record in history.

use super::*;

const POLICIES: &str = "/apis/admissionregistration.k8s.io/v1/mutatingadmissionpolicies";
const BINDINGS: &str = "/apis/admissionregistration.k8s.io/v1/mutatingadmissionpolicybindings";

fn append(request: &Value, letter: &str) -> Value {
    add(
        "/data/k",
        json!(format!("{}{letter}", text(&request["object"]["data"]["k"]))),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn mutators_run_in_order_and_once_more_if_they_ask_and_history_names_them() {
    let server = server().await;
    let maps = || on("CREATE UPDATE", "configmaps");
    let again = || with(maps(), "reinvocationPolicy", json!("IfNeeded"));
    let last = Mock::install(&server, MUTATING, "c", again(), allow).await;
    Mock::install(&server, MUTATING, "b", maps(), |request| {
        append(request, "b")
    })
    .await;
    Mock::install(&server, MUTATING, "a", again(), |request| {
        append(request, "a")
    })
    .await;
    let expression = "[JSONPatch{op: 'add', path: '/data/k', value: object.data.k + 'p'}]";
    let spec = json!({
        "matchConstraints": {"resourceRules": on("CREATE", "configmaps")["rules"]}, "reinvocationPolicy": "Never",
        "mutations": [{"patchType": "JSONPatch", "jsonPatch": {"expression": expression}}],
    });
    ok(
        &server,
        "POST",
        POLICIES,
        json!({"metadata": {"name": "p"}, "spec": spec}),
    )
    .await;
    ok(
        &server,
        "POST",
        BINDINGS,
        json!({"metadata": {"name": "all"}, "spec": {"policyName": "p"}}),
    )
    .await;
    let validating = Mock::install(&server, VALIDATING, "a", maps(), allow).await;

    let created = ok(&server, "POST", MAPS, map("m", "")).await;
    assert_eq!(created["data"]["k"], "paba");
    assert_eq!(validating.requests()[0]["object"]["data"]["k"], "paba");
    assert_eq!(
        last.calls(),
        2,
        "the reinvocation of a changed the object after c"
    );
    assert_eq!(server.get(&format!("{MAPS}/m")).await.1, created);
    ok(
        &server,
        "PATCH",
        &format!("{MAPS}/m"),
        json!({"data": {"k": "x"}}),
    )
    .await;

    let by = |name: &str| json!({"kind": "webhook", "name": format!("{name}.example.com"), "configuration": name, "paths": ["data.k"]});
    let policy = json!({"kind": "policy", "name": "p", "binding": "all", "paths": ["data.k"]});
    let (at_create, at_update) = (
        json!([policy, by("a"), by("b"), by("a")]),
        json!([by("a"), by("b"), by("a")]),
    );
    for (route, pointer, expected) in [
        ("history?", "/items/0", &at_update),
        ("history?", "/items/1", &at_create),
        ("why?", "/chain/0", &at_create),
        ("changes?order=newest&", "/items/0", &at_update),
    ] {
        let (_, answer) = server
            .get(&format!(
                "/reckon/v1/{route}resource=configmaps&namespace=default&name=m"
            ))
            .await;
        assert_eq!(
            answer.pointer(&format!("{pointer}/mutations")),
            Some(expected),
            "{route}: {answer}"
        );
    }
    assert_eq!(server.replica().view().count("~mutations"), 0);
    assert!(server.get("/reckon/v1/verify").await.0 < 300);
}

#[tokio::test(flavor = "multi_thread")]
async fn plugins_and_the_quota_see_what_a_webhook_added() {
    let server = server().await;
    let limits = json!({"limits": [{"type": "Container", "defaultRequest": {"cpu": "1"}}]});
    ok(
        &server,
        "POST",
        "/api/v1/namespaces/default/limitranges",
        json!({"metadata": {"name": "l"}, "spec": limits}),
    )
    .await;
    let quota = json!({"metadata": {"name": "q"}, "spec": {"hard": {"requests.cpu": "3"}}});
    ok(
        &server,
        "POST",
        "/api/v1/namespaces/default/resourcequotas",
        quota,
    )
    .await;
    let inject = |_: &Value| {
        add(
            "/spec/containers/-",
            json!({"name": "sidecar", "image": "proxy", "unknown": 1}),
        )
    };
    Mock::install(&server, MUTATING, "w", on("CREATE", "pods"), inject).await;
    let created = ok(&server, "POST", PODS, pod(json!({"name": "a"}))).await;
    let sidecar = &created["spec"]["containers"][1];
    assert_eq!(
        (
            &sidecar["resources"]["requests"]["cpu"],
            sidecar.get("unknown")
        ),
        (&json!("1"), None)
    );
    assert_eq!(
        sidecar["volumeMounts"],
        created["spec"]["containers"][0]["volumeMounts"]
    );

    let validating = Mock::install(&server, VALIDATING, "w", on("CREATE", "pods"), allow).await;
    let (_, status) = server.json("POST", PODS, pod(json!({"name": "b"}))).await;
    assert!(
        text(&status["message"]).contains("exceeded quota"),
        "{status}"
    );
    assert_eq!(validating.calls(), 1, "the quota comes last");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secret_is_shown_in_plaintext_and_its_record_has_no_value() {
    let server = server().await;
    let inject = |_: &Value| add("/data/added", json!("aW5qZWN0ZWQ="));
    let mock = Mock::install(
        &server,
        MUTATING,
        "w",
        on("CREATE UPDATE", "secrets"),
        inject,
    )
    .await;
    let secrets = "/api/v1/namespaces/default/secrets";
    ok(
        &server,
        "POST",
        secrets,
        json!({"metadata": {"name": "s"}, "data": {"k": "b25l"}}),
    )
    .await;
    ok(
        &server,
        "PATCH",
        &format!("{secrets}/s"),
        json!({"data": {"k": "dHdv"}}),
    )
    .await;
    let update = &mock.requests()[1];
    assert_eq!(
        [
            &update["oldObject"]["data"]["k"],
            &update["object"]["data"]["k"]
        ],
        ["b25l", "dHdv"]
    );
    let (_, history) = server
        .get("/reckon/v1/history?resource=secrets&namespace=default&name=s")
        .await;
    let record = json!([{"kind": "webhook", "name": "w.example.com", "configuration": "w", "paths": ["data.added"]}]);
    assert_eq!(
        (
            &history["items"][1]["mutations"],
            history["items"][0].get("mutations")
        ),
        (&record, None)
    );
}

/// `spec.size` of v1 is `spec.width` of v2.
fn convert(request: &Value) -> Value {
    let mut objects = request["objects"].clone();
    for object in objects.as_array_mut().unwrap() {
        let value = object["spec"].as_object().unwrap().values().next().cloned();
        object["apiVersion"] = request["desiredAPIVersion"].clone();
        object["spec"] = json!({"size": value, "width": value});
    }
    json!({"result": {"status": "Success"}, "convertedObjects": objects})
}

#[tokio::test(flavor = "multi_thread")]
async fn a_custom_resource_is_converted_for_a_webhook_and_back() {
    let server = server().await;
    let version = |name: &str, field: &str| {
        let spec = json!({"type": "object", "properties": {field: {"type": "integer"}}});
        let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}});
        json!({"name": name, "served": true, "storage": name == "v1", "schema": schema})
    };
    let converter = json!({"conversionReviewVersions": ["v1"], "clientConfig": {"url": Mock::start(&server, convert).url}});
    let spec = json!({
        "group": "example.com", "scope": "Namespaced", "names": {"plural": "boxes", "kind": "Box"},
        "versions": [version("v1", "size"), version("v2", "width")], "conversion": {"strategy": "Webhook", "webhook": converter},
    });
    let definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    ok(
        &server,
        "POST",
        definitions,
        json!({"metadata": {"name": "boxes.example.com"}, "spec": spec}),
    )
    .await;
    let boxes = "/apis/example.com/v1/namespaces/default/boxes";
    wait_for(&server, boxes, |list| list["kind"] == "BoxList").await;
    let in_v2 = |operations: &str| {
        let mut fields = on(operations, "boxes");
        fields["rules"][0]["apiVersions"] = json!(["v2"]);
        fields
    };
    let double = |request: &Value| {
        add(
            "/spec/width",
            json!(request["object"]["spec"]["width"].as_i64().unwrap() * 2),
        )
    };
    let mutating = Mock::install(&server, MUTATING, "w", in_v2("CREATE"), double).await;
    let validating = Mock::install(&server, VALIDATING, "w", in_v2("DELETE"), allow).await;
    let exact = Mock::install(
        &server,
        VALIDATING,
        "x",
        with(in_v2("*"), "matchPolicy", json!("Exact")),
        deny,
    )
    .await;

    let owner = ok(&server, "POST", MAPS, map("owner", "1")).await;
    let owners = json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": owner["metadata"]["uid"]}]);
    let a_box = |metadata: Value| json!({"apiVersion": "example.com/v1", "kind": "Box", "metadata": metadata, "spec": {"size": 2}});
    let created = ok(
        &server,
        "POST",
        boxes,
        a_box(json!({"name": "a", "ownerReferences": owners})),
    )
    .await;
    assert_eq!(created["spec"], json!({"size": 4}));
    let request = &mutating.requests()[0];
    assert_eq!(
        [
            &request["kind"]["version"],
            &request["requestKind"]["version"]
        ],
        ["v2", "v1"]
    );

    // The garbage collector's deletion is reviewed in v2 too. As in Kubernetes, those of a deleted definition are not reviewed.
    ok(&server, "DELETE", &format!("{MAPS}/owner"), json!({})).await;
    wait_for(&server, boxes, |list| list["items"] == json!([])).await;
    assert_eq!(
        validating.requests()[0]["oldObject"]["spec"],
        json!({"width": 4})
    );
    ok(&server, "POST", boxes, a_box(json!({"name": "b"}))).await;
    let definition = format!("{definitions}/boxes.example.com");
    ok(&server, "DELETE", &definition, json!({})).await;
    wait_for(&server, &definition, |status| status["code"] == 404).await;
    assert_eq!((validating.calls(), exact.calls()), (1, 0));
}
