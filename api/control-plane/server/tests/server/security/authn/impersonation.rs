//! Impersonation with the verb `impersonate`, and in the constrained modes.

use super::fixture::{get, grant, start, whoami};
use crate::wiring::listener::fixture::ADMIN;
use serde_json::json;

const USER: &str = "impersonate-user";
const GROUP: &str = "impersonate-group";
const ROBOT: &str = "system:serviceaccount:ns:robot";
const AUTHENTICATION: &str = "authentication.k8s.io";

#[tokio::test(flavor = "multi_thread")]
async fn each_part_of_an_impersonated_identity_is_authorized() {
    let server = start(Default::default()).await.unwrap();
    let rule = |verb: &str, group: &str, resource: &str, names: &[&str]| json!({"verbs": [verb], "apiGroups": [group], "resources": [resource], "resourceNames": names});
    let unconstrained = json!([
        rule("impersonate", "", "users", &["ann"]),
        rule("impersonate", "", "groups", &["dev"]),
        rule("impersonate", "", "serviceaccounts", &["robot"]),
        rule("impersonate", AUTHENTICATION, "uids", &["7"]),
        rule("impersonate", AUTHENTICATION, "userextras/scope", &["view"]),
    ]);
    grant(&server, "bob", unconstrained).await;
    let constrained = json!([
        rule("impersonate:user-info", AUTHENTICATION, "users", &["ann"]),
        rule("impersonate:user-info", AUTHENTICATION, "groups", &[]),
        rule("impersonate-on:user-info:list", "", "pods", &[]),
        rule(
            "impersonate:arbitrary-node",
            AUTHENTICATION,
            "nodes",
            &["a"]
        ),
        rule(
            "impersonate-on:arbitrary-node:create",
            AUTHENTICATION,
            "selfsubjectreviews",
            &[]
        ),
    ]);
    grant(&server, "carl", constrained).await;
    grant(&server, "ann", json!([rule("list", "", "*", &[])])).await;

    let all = [
        (USER, "ann"),
        (GROUP, "dev"),
        ("impersonate-uid", "7"),
        ("impersonate-extra-scope", "view"),
    ];
    let robots = [
        "system:serviceaccounts",
        "system:serviceaccounts:ns",
        "system:authenticated",
    ];
    #[rustfmt::skip]
    let rows = [
        ("bob", &all[..], json!({"username": "ann", "uid": "7", "groups": ["dev", "system:authenticated"], "extra": {"scope": ["view"]}})),
        ("bob", &[(USER, ROBOT)], json!({"username": ROBOT, "groups": robots})),
        ("carl", &[(USER, "system:node:a")], json!({"username": "system:node:a", "groups": ["system:nodes", "system:authenticated"]})),
    ];
    for (who, headers, expected) in rows {
        let mut client = server.http2(Some((who, "staff"))).await;
        assert_eq!(whoami(&mut client, headers).await, Ok(expected));
    }

    #[rustfmt::skip]
    let rows = [
        ("bob", "pods", &[(USER, "ann")][..], ""),
        ("bob", "pods", &[(USER, "eve")], r#"users "eve" is forbidden: User "bob" cannot impersonate resource "users" in API group "" at the cluster scope"#),
        ("bob", "pods", &[(USER, "ann"), (GROUP, "system:masters")], r#"groups "system:masters" is forbidden: User "bob" cannot impersonate resource "groups" in API group "" at the cluster scope"#),
        ("bob", "pods", &[(USER, "ann"), ("impersonate-uid", "8")], r#"uids.authentication.k8s.io "8" is forbidden: User "bob" cannot impersonate resource "uids" in API group "authentication.k8s.io" at the cluster scope"#),
        ("bob", "pods", &[(USER, "ann"), ("impersonate-extra-scope", "edit")], r#"userextras.authentication.k8s.io "edit" is forbidden: User "bob" cannot impersonate resource "userextras/scope" in API group "authentication.k8s.io" at the cluster scope"#),
        ("bob", "pods", &[(USER, "system:serviceaccount:ns:other")], r#"serviceaccounts "other" is forbidden: User "bob" cannot impersonate resource "serviceaccounts" in API group "" in the namespace "ns""#),
        ("bob", "pods", &[(GROUP, "dev")], r#"requested &user.DefaultInfo{Name:"", UID:"", Groups:[]string{"dev"}, Extra:map[string][]string(nil)} without impersonating a user name"#),
        ("carl", "pods", &[(USER, "ann"), (GROUP, "dev")], ""),
        ("carl", "secrets", &[(USER, "ann")], r#"secrets is forbidden: User "carl" cannot impersonate-on:user-info:list resource "secrets" in API group "" at the cluster scope"#),
        ("carl", "pods", &[(USER, "eve")], r#"users.authentication.k8s.io "eve" is forbidden: User "carl" cannot impersonate:user-info resource "users" in API group "authentication.k8s.io" at the cluster scope"#),
        ("carl", "pods", &[(USER, "ann"), (GROUP, "system:masters")], r#"groups.authentication.k8s.io "system:masters" is forbidden: User "carl" cannot impersonate:user-info resource "groups" in API group "authentication.k8s.io" at the cluster scope: impersonating the system:masters group is not allowed"#),
        ("carl", "pods", &[(USER, ROBOT)], r#"pods is forbidden: User "carl" cannot impersonate-on:serviceaccount:list resource "pods" in API group "" at the cluster scope"#),
    ];
    for (who, resource, headers, expected) in rows {
        let mut client = server.http2(Some((who, "staff"))).await;
        let (code, answer) = get(&mut client, &format!("/api/v1/{resource}"), headers).await;
        assert_eq!(answer["message"].as_str().unwrap_or_default(), expected);
        assert_eq!(code == 200, expected.is_empty(), "{who} {headers:?}");
    }

    let mut admin = server.http2(ADMIN).await;
    assert_eq!(
        whoami(&mut admin, &[(USER, "system:anonymous")]).await,
        Err(403)
    );
}
