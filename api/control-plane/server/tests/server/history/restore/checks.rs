//! A team's restore stores only what has passed its webhooks and quotas, and deletes nothing for an object that does not.

use super::*;
use crate::harness::MAPS;
use crate::harness::webhook::{MUTATING, Mock, VALIDATING, add, allow, deny, on};
use futures::future::join_all;

const QUOTAS: &str = "/api/v1/namespaces/default/resourcequotas";

/// The user `team` may write and restore pods, ConfigMaps and Secrets in `default`, but not read past values of Secrets.
pub(super) async fn server_with_team() -> Server {
    let server = server().await;
    furnished(&server, "default").await;
    let rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
    let rule = json!({"apiGroups": ["*"], "verbs": ["*"], "resources": ["pods", "configmaps", "secrets", "restores", "history"]});
    put(
        &server,
        &format!("{rbac}/roles"),
        json!({"metadata": {"name": "team"}, "rules": [rule]}),
    )
    .await;
    let binding = json!({"metadata": {"name": "team"}, "roleRef": {"kind": "Role", "name": "team"}, "subjects": [{"kind": "User", "name": "team"}]});
    put(&server, &format!("{rbac}/rolebindings"), binding).await;
    server
}

pub(super) async fn as_team(server: &Server, request: Value, code: u16) -> Value {
    let answer = server
        .post_as(
            Some(("team", "team")),
            "/reckon/v1/restore?namespace=default",
            request,
        )
        .await;
    assert_eq!(answer.0, code, "{}", answer.1);
    answer.1
}

async fn allow_one_pod(server: &Server) {
    put(
        server,
        QUOTAS,
        json!({"metadata": {"name": "q"}, "spec": {"hard": {"pods": "1"}}}),
    )
    .await;
    listed(server, QUOTAS, |quotas| {
        quotas[0]["status"]["used"].is_object()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn webhooks_validate_the_object_that_is_stored_before_its_namesake_is_deleted() {
    let server = server_with_team().await;
    for name in ["deleted", "replaced"] {
        put(&server, PODS, pod(name, "i", "unsafe")).await;
    }
    let request = moment(&server).await;
    delete(&server, PODS).await;
    let live = put(&server, PODS, pod("replaced", "i", "safe")).await;
    const MODE: &str = "/spec/containers/0/env/0/value";
    Mock::install(&server, MUTATING, "fix", on("CREATE", "pods"), |_| {
        add(MODE, json!("safe"))
    })
    .await;
    let check = |review: &Value| {
        if review["object"].pointer(MODE).unwrap() == "safe" {
            allow(review)
        } else {
            deny(review)
        }
    };
    Mock::install(&server, VALIDATING, "check", on("CREATE", "pods"), check).await;

    let done = as_team(&server, request, 200).await;
    let left = notes(&done["left"]);
    assert!(
        left.len() == 2 && left.iter().all(|why| why.contains("denied by the mock")),
        "{done}"
    );
    assert_eq!(done["revisions"], json!([]));
    assert_eq!(
        field(&server, PODS, "/items/0/metadata/uid").await,
        live["metadata"]["uid"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_quota_is_counted_net_of_the_deletions() {
    let server = server_with_team().await;
    put(&server, PODS, pod("a", "i", "old")).await;
    let request = moment(&server).await;
    allow_one_pod(&server).await;
    for name in ["b", "a"] {
        delete(&server, PODS).await;
        listed(&server, QUOTAS, |quotas| {
            quotas[0]["status"]["used"]["pods"] == "0"
        })
        .await;
        put(&server, PODS, pod(name, "i", "new")).await;
        let done = as_team(&server, request.clone(), 200).await;
        assert_eq!(
            items(&done),
            ["created pods/a", &format!("deleted pods/{name}")],
            "{done}"
        );
        assert_eq!(done["left"], json!([]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn parallel_restores_share_one_quota() {
    let server = server_with_team().await;
    let names = Vec::from_iter((0..8).map(|number| format!("p{number}")));
    join_all(
        names
            .iter()
            .map(|name| put(&server, PODS, pod(name, "i", "a"))),
    )
    .await;
    let request = with(&moment(&server).await, "resource", json!("pods"));
    delete(&server, PODS).await;
    allow_one_pod(&server).await;

    let all = join_all(
        names
            .iter()
            .map(|name| as_team(&server, with(&request, "name", json!(name)), 200)),
    )
    .await;
    let (refused, restored): (Vec<_>, Vec<_>) = all
        .iter()
        .partition(|done| done["left"].to_string().contains("exceeded quota"));
    assert_eq!((refused.len(), restored.len()), (7, 1), "{all:?}");
    let charged = format!("/at/{}{QUOTAS}/q", restored[0]["revisions"][0]);
    assert_eq!(field(&server, &charged, "/status/used/pods").await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_owner_does_not_return_without_its_secret() {
    let server = server_with_team().await;
    let top = put(&server, MAPS, map("top", "1")).await;
    let owner = put(&server, MAPS, owned_by(&top, true, map("owner", "1"))).await;
    put(
        &server,
        SECRETS,
        owned_by(&owner, true, json!({"metadata": {"name": "password"}})),
    )
    .await;
    let request = moment(&server).await;
    delete(&server, &format!("{MAPS}/top")).await;
    gone(&server, &format!("{SECRETS}/password")).await;

    let done = as_team(&server, request.clone(), 200).await;
    let left = notes(&done["left"]);
    assert_eq!((&done["items"], left.len()), (&json!([]), 3), "{done}");
    assert!(
        left[0].contains("would return without secrets/default/password")
            && left[2].contains("history/secrets"),
        "{done}"
    );
    let done = as_team(
        &server,
        with(&request, "exclude", json!([{"resource": "secrets"}])),
        200,
    )
    .await;
    assert_eq!(
        items(&done),
        ["created configmaps/owner", "created configmaps/top"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_live_object_stays_if_a_policy_denies_the_past_one_that_would_replace_it() {
    let server = server().await;
    put(&server, DEPLOYMENTS, deployment("old", 0)).await;
    let (request, web) = (moment(&server).await, format!("{DEPLOYMENTS}/web"));
    delete(&server, &web).await;
    let live = put(&server, DEPLOYMENTS, deployment("new", 0)).await;

    let rule = json!({"apiGroups": ["apps"], "apiVersions": ["v1"], "operations": ["CREATE", "UPDATE"], "resources": ["deployments"]});
    let expression = "object.spec.selector.matchLabels.app != 'old'";
    let policy = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": expression}]});
    let binding = json!({"policyName": "deny", "validationActions": ["Deny"]});
    for (plural, spec) in [("policies", policy), ("policybindings", binding)] {
        let path = format!("/apis/admissionregistration.k8s.io/v1/validatingadmission{plural}");
        put(
            &server,
            &path,
            json!({"metadata": {"name": "deny"}, "spec": spec}),
        )
        .await;
    }

    let done = restore(&server, request).await;
    assert!(
        notes(&done["left"])
            .concat()
            .contains("ValidatingAdmissionPolicy"),
        "{done}"
    );
    assert_eq!(
        field(&server, &web, "/metadata/uid").await,
        live["metadata"]["uid"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_team_restores_no_pod_without_the_limit_that_its_namespace_requires() {
    let server = server_with_team().await;
    put(&server, PODS, pod("p", "i", "any")).await;
    let request = with(
        &moment(&server).await,
        "include",
        json!([{"resource": "pods"}]),
    );
    delete(&server, PODS).await;

    let limits = json!({"limits": [{"type": "Container", "max": {"memory": "128Mi"}}]});
    let ranges = "/api/v1/namespaces/default/limitranges";
    put(
        &server,
        ranges,
        json!({"metadata": {"name": "l"}, "spec": limits}),
    )
    .await;

    let done = as_team(&server, request, 200).await;
    assert!(notes(&done["left"]).concat().contains("memory"), "{done}");
    assert_eq!(field(&server, PODS, "/items").await, json!([]));
}
