//! Only `system:masters` changes the settings, and only administrators and auditors read them.

use super::*;
use crate::harness::server;
use crate::harness::webhook::{MUTATING, Mock, VALIDATING};

const DEFINITION: &str =
    "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/clustersettings.reckon.dev";

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_administrator_cannot_change_them_by_any_route() {
    let server = &server().await;
    bind(server, "ann", "cluster-admin").await;
    let before = server.replica().view().revision.to_string();
    let edited = edit(server, json!({"nodeGrace": "8s"}))
        .await
        .expect(200, "");

    let mut changed = edited.body.clone();
    changed["spec"]["nodeGrace"] = json!("9s");
    let applied = json!({"apiVersion": "reckon.dev/v1", "kind": "ClusterSettings", "metadata": {"name": "cluster"}, "spec": {"noLoadBalancer": true}});
    let mut with_default = get(server, ANN, DEFINITION).await.expect(200, "").body;
    with_default["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]
        ["noLoadBalancer"]["default"] = json!(true);
    let unserved = json!({"status": {"acceptedNames": {"plural": "others"}}});
    let certificate = json!({"user": "ann", "groups": ["system:masters"], "ttlSeconds": 60, "certificateRequest": ""});
    let recovery_key = archive::recovery_key::RecoveryKey::generate();

    let masters = "system:masters";
    for (request, body, cause) in [
        (format!("PUT {OBJECT}"), changed, masters),
        (format!("PATCH {OBJECT}"), applied.clone(), masters),
        (
            format!("PATCH {OBJECT}?fieldManager=m&force=true"),
            applied.clone(),
            masters,
        ),
        (format!("DELETE {OBJECT}"), Value::Null, "cannot be deleted"),
        (
            "DELETE /apis/reckon.dev/v1/clustersettings".to_owned(),
            Value::Null,
            "cannot be deleted",
        ),
        (format!("PUT {DEFINITION}"), with_default, "the servers own"),
        (
            format!("PATCH {DEFINITION}/status"),
            unserved,
            "the servers own",
        ),
        (
            format!("DELETE {DEFINITION}"),
            Value::Null,
            "the servers own",
        ),
        (
            "POST /reckon/v1/certificates".to_owned(),
            certificate,
            masters,
        ),
        (
            "POST /reckon/v1/tokens".to_owned(),
            json!({"role": "server"}),
            masters,
        ),
        (
            "POST /reckon/v1/members".to_owned(),
            json!({"name": "s2", "address": "s2:1"}),
            masters,
        ),
        (
            "POST /reckon/v1/recovery-key".to_owned(),
            json!({"publicKey": recovery_key.public_key(), "replace": true}),
            masters,
        ),
    ] {
        send(server, ANN, &request, &[], body)
            .await
            .expect(403, cause);
    }

    let files = json!({"files": [{"name": "f", "text": applied.to_string()}]});
    send(server, ANN, "POST /reckon/v1/apply", &[], files)
        .await
        .expect(422, masters);

    let as_master = [
        ("impersonate-user", "admin"),
        ("impersonate-group", masters),
    ];
    send(server, ANN, &format!("PATCH {OBJECT}"), &as_master, applied)
        .await
        .expect(403, masters);

    let named = json!({"at": before, "include": [{"resource": "reckon.dev/clustersettings", "name": "cluster"}]});
    let restored = send(server, ANN, &format!("POST {RESTORE}"), &[], named).await;
    for answer in [undo(server, ANN, edited.revision()).await, restored] {
        assert!(answer.body.to_string().contains(masters), "{}", answer.body);
    }
    assert_eq!(get(server, MASTER, OBJECT).await.body, edited.body);

    let label = json!({"metadata": {"labels": {"team": "platform"}}});
    send(server, ANN, &format!("PATCH {DEFINITION}"), &[], label)
        .await
        .expect(200, "platform");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_webhook_or_policy_sees_them() {
    let server = &server().await;
    let rules = json!([{"apiGroups": ["reckon.dev"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*"]}]);
    let deny = |_: &Value| json!({"allowed": false});
    let mutating = Mock::install(server, MUTATING, "m", json!({"rules": rules}), deny).await;
    let validating = Mock::install(server, VALIDATING, "v", json!({"rules": rules}), deny).await;

    let group = "/apis/admissionregistration.k8s.io/v1";
    let policy = json!({"matchConstraints": {"resourceRules": rules}, "validations": [{"expression": "false"}]});
    let binding = json!({"policyName": "p", "validationActions": ["Deny"]});
    for (kind, spec) in [("policies", policy), ("policybindings", binding)] {
        let object = json!({"metadata": {"name": "p"}, "spec": spec});
        let (code, answer) = server
            .json(
                "POST",
                &format!("{group}/validatingadmission{kind}"),
                object,
            )
            .await;
        assert_eq!(code, 201, "{answer}");
    }

    edit(server, json!({"nodeGrace": "8s"}))
        .await
        .expect(200, "8s");
    assert!(mutating.reviews().is_empty() && validating.reviews().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn only_administrators_and_auditors_read_them() {
    let server = &server().await;
    let history = "/reckon/v1/history?resource=reckon.dev/clustersettings&name=cluster";
    for (user, role, code) in [
        ("ann", "cluster-admin", 200),
        ("bob", "reckon:auditor", 200),
        ("cat", "view", 403),
        ("dan", "admin", 403),
    ] {
        bind(server, user, role).await;
        get(server, (user, "team"), OBJECT).await.expect(code, "");
        get(server, (user, "team"), history).await.expect(code, "");
    }
}
