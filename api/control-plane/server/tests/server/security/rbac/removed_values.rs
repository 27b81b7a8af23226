//! Values that an object no longer has, for users who may not get the Secrets of its namespace.

use super::*;
use crate::harness::{MAPS, map, server};
use std::time::Duration;
use tokio::time::sleep;

const MAP: &str = "/api/v1/namespaces/default/configmaps/app";
const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";
const METADATA: &str = "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io";

/// A server on which `viewer` and `editor` have the roles `view` and `edit`, and `writer` may restore ConfigMaps.
async fn team() -> Server {
    let server = server().await;
    for (user, role) in [("viewer", "view"), ("editor", "edit")] {
        create(&server, BINDINGS, binding(user, "ClusterRole", role, user)).await;
    }
    grant(
        &server,
        "writer",
        &[rule(&["*"], &["configmaps", "restores"])],
    )
    .await;
    // The roles are aggregated.
    sleep(Duration::from_secs(2)).await;
    server
}

/// Gives the ConfigMap `app` these values, and returns the revision.
async fn set(server: &Server, data: Value) -> u64 {
    let (mut code, mut map) = server.json("PATCH", MAP, json!({"data": data})).await;
    if code == 404 {
        let new = json!({"metadata": {"name": "app"}, "data": data});
        (code, map) = server.json("POST", MAPS, new).await;
    }
    assert!(code < 300, "{map}");
    revision_of(&map)
}

fn revision_of(object: &Value) -> u64 {
    let version = object["metadata"]["resourceVersion"].as_str();
    version.unwrap().parse().unwrap()
}

/// The events of a watch that resumes after a revision, as text.
async fn watch(server: &Server, user: &str, from: u64, selector: &str) -> String {
    let path = format!("{MAPS}?watch=true&timeoutSeconds=1&resourceVersion={from}&{selector}");
    match get(server, user, &path, 200).await {
        Value::String(lines) => lines,
        event => event.to_string(),
    }
}

async fn restore(server: &Server, request: Value) -> Value {
    let route = "POST /reckon/v1/restore?namespace=default";
    expect(server, "writer", route, &request, 200).await
}

#[tokio::test(start_paused = true)]
async fn an_informer_with_only_view_resumes_until_a_value_is_gone_for_an_hour() {
    let server = team().await;
    let listed = revision_of(&get(&server, "viewer", MAPS, 200).await);
    create(&server, MAPS, map("another", "public")).await;
    let first = set(&server, json!({"password": "old-1", "color": "red"})).await;
    let page = get(&server, "viewer", &format!("{MAPS}?limit=1"), 200).await;
    let cleaned = set(&server, json!({"password": null})).await;

    let exact = |at: u64| format!("{MAPS}?resourceVersion={at}&resourceVersionMatch=Exact");
    let next_page = format!(
        "{MAPS}?limit=1&continue={}",
        page["metadata"]["continue"].as_str().unwrap()
    );

    // Within the hour, everything works as in Kubernetes, and nothing is masked.
    sleep(Duration::from_mins(58)).await;
    let events = watch(&server, "viewer", listed, "").await;
    assert_eq!(events.lines().count(), 3, "{events}");
    assert!(
        events.contains("old-1") && !events.contains("ERROR"),
        "{events}"
    );
    for path in [&exact(first), &next_page] {
        let list = get(&server, "viewer", path, 200).await;
        assert!(list.to_string().contains("old-1"), "{list}");
    }

    sleep(Duration::from_mins(3)).await;
    set(&server, json!({"color": "blue"})).await;
    let events = watch(&server, "viewer", listed, "").await;
    assert!(
        events.contains("\"code\":410") && !events.contains("old-1"),
        "{events}"
    );
    get(&server, "viewer", &exact(first), 410).await;
    get(&server, "viewer", &next_page, 410).await;

    // Old reads without such a value go on. The hour of `red` has only begun.
    let events = watch(&server, "viewer", first, "").await;
    assert_eq!(events.lines().count(), 2, "{events}");
    assert!(
        events.contains("\"red\"") && !events.contains("ERROR"),
        "{events}"
    );
    let events = watch(
        &server,
        "viewer",
        listed,
        "fieldSelector=metadata.name=another",
    )
    .await;
    assert!(
        events.contains("public") && !events.contains("ERROR"),
        "{events}"
    );
    get(&server, "viewer", &exact(cleaned), 200).await;

    assert!(watch(&server, "editor", listed, "").await.contains("old-1"));
    get(&server, "editor", &exact(first), 200).await;
}

#[tokio::test(start_paused = true)]
async fn under_at_only_tables_and_metadata_have_masks() {
    let server = team().await;
    let applied = "kubectl.kubernetes.io/last-applied-configuration";
    let mut object = map("app", "old-1");
    object["metadata"]["annotations"] = json!({applied: "old-1"});
    create(&server, MAPS, object).await;
    let first = set(&server, json!({"color": "red"})).await;
    let patch = json!({"metadata": {"annotations": null}, "data": {"k": null}});
    let cleaned = revision_of(&server.json("PATCH", MAP, patch).await.1);
    set(&server, json!({"size": "1"})).await;

    let refusal = get(&server, "viewer", &format!("/at/{first}{MAP}"), 403).await;
    assert!(message(&refusal).contains("get Secrets"), "{refusal}");
    get(&server, "viewer", &format!("/at/{first}{MAPS}"), 403).await;

    let in_form = async |accept: &str, query: &str| {
        let request = Request::get(format!("/at/{first}{MAP}{query}")).header("accept", accept);
        let request = request.body(Full::default()).unwrap();
        server
            .ask(request, caller_as(Some(("viewer", "team"))))
            .await
            .2
    };
    let table = in_form(TABLE, "?includeObject=Object").await;
    assert_eq!(
        table["rows"][0]["object"]["data"],
        json!({"k": "***", "color": "red"})
    );
    assert_eq!(
        in_form(METADATA, "").await["metadata"]["annotations"][applied],
        "***"
    );

    // An earlier version whose values are all present needs no mask, and an editor never does.
    let earlier = get(&server, "viewer", &format!("/at/{cleaned}{MAP}"), 200).await;
    assert_eq!(earlier["data"], json!({"color": "red"}));
    let whole = get(&server, "editor", &format!("/at/{first}{MAP}"), 200).await;
    assert_eq!(whole["data"]["k"], "old-1");
}

#[tokio::test(start_paused = true)]
async fn a_viewer_sees_which_change_set_a_masked_key() {
    let server = team().await;
    set(&server, json!({"password": "old-1"})).await;
    let changed = set(&server, json!({"password": "old-2"})).await;
    let unrelated = set(&server, json!({"color": "red"})).await;
    let removed = set(&server, json!({"password": null})).await;

    let object = "resource=configmaps&namespace=default&name=app";
    let blame = get(
        &server,
        "viewer",
        &format!("/reckon/v1/blame?{object}&at={unrelated}"),
        200,
    )
    .await;
    let mut fields = blame["fields"].as_array().unwrap().iter();
    let field = fields.find(|it| it["path"] == "data.password").unwrap();
    assert_eq!(
        (&field["value"], &field["revision"]),
        (&json!("***"), &json!(changed))
    );

    let search = format!("/reckon/v1/changes?{object}&field=data.password&verb=patch&order=oldest");
    let found = get(&server, "viewer", &search, 200).await;
    let items = found["items"].as_array().unwrap().iter();
    let rows = items.map(|it| json!([it["revision"], it["diff"][0]["from"], it["diff"][0]["to"]]));
    assert_eq!(
        Value::from_iter(rows),
        json!([
            [changed, "*** (before)", "*** (after)"],
            [removed, "***", null]
        ])
    );
}

#[tokio::test(start_paused = true)]
async fn a_writer_undoes_a_change_without_seeing_or_writing_a_mask() {
    let server = team().await;
    set(&server, json!({"password": "old-1"})).await;
    let changed = set(&server, json!({"password": "old-2"})).await;
    set(&server, json!({"password": "present"})).await;

    let undo = |is_dry_run: bool, reverts: bool| {
        let undo = json!({"revision": changed, "revertConflicts": reverts});
        restore(
            &server,
            json!({"namespace": "default", "dryRun": is_dry_run, "undo": undo}),
        )
    };
    let asked = undo(true, false).await;
    let line = json!([{"path": "data.password", "from": "present", "to": "*** (before)"}]);
    assert_eq!(asked["questions"][0]["diff"], line, "{asked}");

    let planned = undo(true, true).await;
    assert_eq!(
        planned["items"][0]["diff"][0]["to"], "*** (after)",
        "{planned}"
    );
    assert!(
        !format!("{asked}{planned}").contains("old-"),
        "{asked}{planned}"
    );

    assert_eq!(undo(false, true).await["exitCode"], 0);
    assert_eq!(
        server.get(MAP).await.1["data"],
        json!({"password": "old-1"})
    );
}

#[tokio::test(start_paused = true)]
async fn no_message_of_a_policy_quotes_a_removed_value() {
    const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1";
    let server = team().await;
    let first = set(&server, json!({"password": "old-1"})).await;
    set(&server, json!({"password": "old-2"})).await;
    set(&server, json!({"password": "present"})).await;

    let rules = json!([{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["configmaps"]}]);
    let policy = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingAdmissionPolicy", "metadata": {"name": "quote"},
        "spec": {
            "matchConstraints": {"resourceRules": rules},
            "validations": [{"expression": "false", "messageExpression": "'found ' + object.data.password"}],
        },
    });

    // The author of a policy tries it on past changes.
    let mut author = role(
        "author",
        &[rule(&["*"], &["configmaps", "validatingadmissionpolicies"])],
    );
    author["kind"] = "ClusterRole".into();
    create(&server, &format!("{RBAC}/clusterroles"), author).await;
    let mut bound = binding("author", "ClusterRole", "author", "author");
    bound["kind"] = "ClusterRoleBinding".into();
    create(&server, &format!("{RBAC}/clusterrolebindings"), bound).await;

    let mut request = files(std::slice::from_ref(&policy));
    request["since"] = first.to_string().into();
    let plan = expect(&server, "author", "POST /reckon/v1/plan", &request, 200).await;
    assert_eq!(plan["hidden"], true, "{plan}");
    assert!(
        plan.to_string().contains("found ***") && !plan.to_string().contains("old-"),
        "{plan}"
    );

    // The policy refuses a restore.
    create(
        &server,
        &format!("{ADMISSION}/validatingadmissionpolicies"),
        policy,
    )
    .await;
    let binding = json!({"metadata": {"name": "quote"}, "spec": {"policyName": "quote", "validationActions": ["Deny"]}});
    create(
        &server,
        &format!("{ADMISSION}/validatingadmissionpolicybindings"),
        binding,
    )
    .await;
    sleep(Duration::from_secs(2)).await;
    let request = json!({"namespace": "default", "resource": "configmaps", "name": "app", "at": first.to_string()});
    let refused = restore(&server, request).await.to_string();
    assert!(
        refused.contains("found ***") && !refused.contains("old-"),
        "{refused}"
    );
}
