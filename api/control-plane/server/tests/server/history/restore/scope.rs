//! Which objects a restore covers, and what it says about the others.

use super::*;
use crate::harness::MAPS;

#[tokio::test(flavor = "multi_thread")]
async fn kinds_names_labels_and_exclusions_limit_the_scope() {
    let server = server().await;
    let owner = put(&server, MAPS, map("a", "red")).await;
    put(&server, MAPS, map("b", "blue")).await;
    put(
        &server,
        SECRETS,
        owned_by(&owner, true, json!({"metadata": {"name": "of-a"}})),
    )
    .await;
    put(&server, SECRETS, json!({"metadata": {"name": "s"}})).await;
    let request = with(&moment(&server).await, "dryRun", json!(true));
    delete(&server, &format!("{MAPS}/a")).await;
    delete(&server, &format!("{SECRETS}/s")).await;
    gone(&server, &format!("{SECRETS}/of-a")).await;
    patch(&server, &format!("{MAPS}/b"), map("b", "green")).await;
    let newer = put(&server, MAPS, map("c", "red")).await;
    put(&server, MAPS, owned_by(&newer, true, map("of-c", "other"))).await;

    let one = |resource: &str, name: &str| json!({"resource": resource, "name": name});
    for (option, value, expected) in [
        (
            "include",
            json!([{"resource": "configmaps"}]),
            "a b c of-a of-c",
        ),
        (
            "include",
            json!([one("configmaps", "b"), one("secrets", "s")]),
            "b s",
        ),
        ("labelSelector", json!("text=red"), "a c of-a"),
        ("labelSelector", json!("text=blue"), "b"),
        ("labelSelector", json!("text=green"), "b"),
        (
            "exclude",
            json!([{"resource": "secrets"}, one("configmaps", "b")]),
            "a c of-c",
        ),
        // Deleting its owner would delete it too.
        ("exclude", json!([one("configmaps", "of-c")]), "a b of-a s"),
        ("exclude", json!([one("namespaces", "default")]), ""),
    ] {
        let done = restore(&server, with(&request, option, value.clone())).await;
        let names = BTreeSet::from_iter(
            done["items"]
                .as_array()
                .unwrap()
                .iter()
                .map(|item| item["key"]["name"].as_str().unwrap()),
        );
        assert_eq!(
            Vec::from_iter(names).join(" "),
            expected,
            "{option} {value}"
        );
    }
    for (option, value, cause) in [
        ("labelSelector", json!("a in"), "invalid label selector"),
        ("labelSelector", json!(""), "selector is empty"),
        (
            "exclude",
            json!([{"resource": "secret"}]),
            "unknown resource",
        ),
        (
            "include",
            json!([one("configmaps", "b"), one("configmaps", "typo")]),
            "typo",
        ),
        ("before", json!(5), "exactly one of at and before"),
    ] {
        let (code, error) = server
            .json("POST", "/reckon/v1/restore", with(&request, option, value))
            .await;
        assert!(
            code / 100 == 4 && error["message"].as_str().unwrap().contains(cause),
            "{error}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_class_returns_and_a_grant_is_only_named() {
    let server = server().await;
    let (classes, bindings) = (
        "/apis/scheduling.k8s.io/v1/priorityclasses",
        "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
    );
    for (name, namespace) in [("needed", "default"), ("unrelated", "other")] {
        put(
            &server,
            classes,
            json!({"metadata": {"name": name}, "value": 1}),
        )
        .await;
        let subject = json!({"kind": "ServiceAccount", "namespace": namespace, "name": "default"});
        put(&server, bindings, json!({"metadata": {"name": name}, "roleRef": {"kind": "ClusterRole", "name": "view"}, "subjects": [subject]})).await;
    }
    let mut web = deployment("web", 0);
    web["spec"]["template"]["spec"]["priorityClassName"] = json!("needed");
    put(&server, DEPLOYMENTS, web).await;
    let request = moment(&server).await;
    delete(&server, DEPLOYMENTS).await;
    for name in ["needed", "unrelated"] {
        delete(&server, &format!("{classes}/{name}")).await;
        delete(&server, &format!("{bindings}/{name}")).await;
    }

    let done = restore(&server, request).await;
    assert_eq!(
        items(&done),
        [
            "created apps/deployments/web",
            "created scheduling.k8s.io/priorityclasses/needed"
        ]
    );
    let command = format!(
        "'reckon restore clusterrolebindings.rbac.authorization.k8s.io/needed --at {}'",
        done["at"]
    );
    assert!(
        matches!(&notes(&done["warnings"])[..], [warning] if warning.ends_with(&command)),
        "{done}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_token_and_remaining_differences_are_named() {
    let server = server().await;
    furnished(&server, "default").await;
    put(
        &server,
        SECRETS,
        json!({"metadata": {"name": "join"}, "type": "bootstrap.kubernetes.io/token"}),
    )
    .await;
    put(&server, REPLICA_SETS, deployment("web", 1)).await;
    let pod = listed(&server, PODS, |pods| pods.len() == 1).await[0]["metadata"]["name"]
        .as_str()
        .unwrap()
        .to_owned();
    let request = moment(&server).await;
    delete(&server, SECRETS).await;
    write_as(
        &server,
        "ann",
        &format!("PATCH {PODS}/{pod}"),
        json!({"metadata": {"labels": {"debug": "1"}}}),
    )
    .await;
    put(
        &server,
        MAPS,
        json!({"metadata": {"name": "held", "finalizers": ["example.com/hold"]}}),
    )
    .await;

    let done = restore(&server, with(&request, "runFinalizers", json!(true))).await;
    assert_eq!(done["exitCode"], 1);
    assert!(
        done["questions"]
            .to_string()
            .contains("revoked this bootstrap token"),
        "{done}"
    );
    let label = format!(
        "pods/default/{pod}: it has other values in metadata.labels.debug; ann changed it, but it is left to its controller"
    );
    assert_eq!(
        notes(&done["differences"]),
        ["configmaps/default/held: it is still being deleted", &label]
    );
}
