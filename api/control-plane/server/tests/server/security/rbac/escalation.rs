//! A user cannot grant more than the user holds, by any way of writing.

use super::*;
use crate::harness::server;
use admission::write::Origin;
use apiserver::registry::{Plan, Writer};
use eventstore::{Actor, Cause, Intent, Key, View};
use std::sync::Arc;
use types::access::{Access, Decision, Requester, User};
use types::write::Operation;

const WRITE: &[&str] = &["create", "update", "patch"];
const NOT_HELD: &str = "is attempting to grant RBAC permissions not currently held";

#[tokio::test(flavor = "multi_thread")]
async fn roles_and_bindings_need_the_rights_that_they_grant() {
    let server = &server().await;
    let (held, more) = (
        rule(&["get"], &["configmaps"]),
        rule(&["get"], &["secrets"]),
    );
    grant(
        server,
        "ann",
        &[rule(WRITE, &["roles", "rolebindings"]), held.clone()],
    )
    .await;
    let (narrow, wide) = (role("r", &[held]), role("r", &[more]));
    let (post, apply) = (format!("POST {ROLES}"), format!("APPLY {ROLES}/r"));
    expect(server, "ann", &post, &wide, 403).await;
    expect(server, "ann", &apply, &wide, 403).await;
    expect(server, "ann", &post, &narrow, 201).await;
    for method in ["PUT", "PATCH", "APPLY"] {
        let refusal = expect(server, "ann", &format!("{method} {ROLES}/r"), &wide, 403).await;
        assert_eq!(
            message(&refusal),
            format!(
                "roles.rbac.authorization.k8s.io \"r\" is forbidden: user \"ann\" (groups=[\"team\" \"system:authenticated\"]) {NOT_HELD}:\n\
                 {{APIGroups:[\"*\"], Resources:[\"secrets\"], Verbs:[\"get\"]}}"
            )
        );
    }
    let bind = format!("POST {BINDINGS}");
    let to_admin = binding("b2", "ClusterRole", "cluster-admin", "ann");
    expect(
        server,
        "ann",
        &bind,
        &binding("b1", "Role", "r", "bob"),
        201,
    )
    .await;
    expect(server, "ann", &bind, &to_admin, 403).await;
    expect(
        server,
        "ann",
        &bind,
        &binding("b3", "Role", "later", "ann"),
        404,
    )
    .await;

    let atomic = "POST /reckon/v1/apply?fieldManager=test&force=true";
    let refusal = expect(
        server,
        "ann",
        atomic,
        &files(&[to_admin.clone(), wide.clone()]),
        422,
    )
    .await;
    assert_eq!(message(&refusal).matches(NOT_HELD).count(), 2);
    let pair = [binding("b4", "Role", "new", "bob"), role("new", &[])];
    expect(server, "ann", atomic, &files(&pair), 200).await;

    // Only ownership may be changed in a role that is not held.
    create(server, ROLES, role("other", &[rule(&["*"], &["*"])])).await;
    let patch = format!("PATCH {ROLES}/other");
    expect(
        server,
        "ann",
        &patch,
        &json!({"metadata": {"finalizers": ["a/b"]}}),
        200,
    )
    .await;
    expect(
        server,
        "ann",
        &patch,
        &json!({"metadata": {"labels": {"a": "b"}}}),
        403,
    )
    .await;

    let verbs = ["create", "patch", "escalate", "bind"];
    grant(
        server,
        "eve",
        &[rule(&verbs, &["roles", "rolebindings", "clusterroles"])],
    )
    .await;
    expect(server, "eve", &apply, &wide, 200).await;
    expect(server, "eve", &bind, &to_admin, 201).await;

    let cluster = |mut object: Value, kind: &str| {
        object["kind"] = json!(kind);
        object
    };
    let (roles, bindings) = (
        format!("{RBAC}/clusterroles"),
        format!("{RBAC}/clusterrolebindings"),
    );
    let writer = role(
        "w",
        &[rule(WRITE, &["clusterroles", "clusterrolebindings"])],
    );
    create(server, &roles, cluster(writer, "ClusterRole")).await;
    create(
        server,
        &bindings,
        cluster(
            binding("w", "ClusterRole", "w", "ann"),
            "ClusterRoleBinding",
        ),
    )
    .await;
    // Ann is by now an administrator of one namespace, which counts for nothing here.
    expect(
        server,
        "ann",
        &format!("POST {bindings}"),
        &cluster(to_admin, "ClusterRoleBinding"),
        403,
    )
    .await;
    let aggregated =
        json!({"metadata": {"name": "all"}, "aggregationRule": {"clusterRoleSelectors": [{}]}});
    let refusal = expect(server, "ann", &format!("POST {roles}"), &aggregated, 403).await;
    assert!(
        message(&refusal)
            .ends_with("must have cluster-admin privileges to use the aggregationRule")
    );

    assert!(
        restore_without_rights(server, wide)
            .await
            .contains(NOT_HELD)
    );
}

struct WithoutRights(User);

impl Requester for WithoutRights {
    fn user(&self) -> &User {
        &self.0
    }

    fn decide(&self, _: &User, _: &Access) -> Decision {
        Decision::NoOpinion(String::new())
    }

    fn annotate(&self, _: &str, _: String) {}
}

/// The error of writing a role as a restore does.
async fn restore_without_rights(server: &Server, mut role: Value) -> String {
    role["metadata"] = json!({"name": "restored", "namespace": "default"});
    let (registry, actor) = (
        server.api.registry(),
        Actor::Server {
            name: "test".into(),
        },
    );
    let writer = Writer {
        origin: Origin::Restore,
        request: &mut server.replica().request(actor, Cause::default()),
        requester: Some(Arc::new(WithoutRights(User::default()))),
        deadline: tokio::time::Instant::now() + std::time::Duration::from_secs(20),
        dry_run: false,
    };
    let mut planner = |_: &View| {
        let key = Key::new(kinds::rbac::ROLES, "default", "restored");
        let write = registry.resolve(key, Operation::Create(role.clone()))?;
        Ok(Plan::new(Intent::Create, vec![write]))
    };
    let result = registry.write(writer, &mut planner).await;
    result.err().unwrap().to_string()
}
