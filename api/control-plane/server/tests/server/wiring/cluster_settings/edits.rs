//! An edit is checked, takes effect on every server, and has an undo.

use super::*;
use crate::harness::{MAPS, cluster, map, server, server_with};

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_edit_is_refused_with_its_field() {
    let server = &server().await;
    let policy = json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [{"level": "Metadata"}]});
    let mut by_path = pod_security("baseline");
    by_path["plugins"][0] = json!({"name": "PodSecurity", "path": "/etc/passwd"});
    let issuer = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration", "jwt": [{"issuer": {"url": "id"}}]});

    for (field, value, cause) in [
        ("nodeGrace", json!("soon"), "invalid duration"),
        ("nodeGrace", json!(8), "must be of type string"),
        ("serviceCIDR", json!("10.97.0.0/16"), "it is fixed"),
        ("clusterCIDR", json!("none"), "it is fixed"),
        (
            "auditLogPath",
            json!("/etc/cron.d/x"),
            "cannot name /etc/cron.d/x",
        ),
        ("archive", json!("file:///tmp"), "cannot name file:///tmp"),
        ("archiveRetention", json!("1d"), "cannot shorten"),
        ("authorizationMode", json!(["ABAC"]), "is not supported"),
        ("auditPolicy", policy, "needs --audit-log-path"),
        (
            "admissionControlConfig",
            pod_security("strict"),
            "plugins[0].configuration",
        ),
        ("admissionControlConfig", by_path, "put the file's contents"),
        ("authenticationConfig", issuer, "must be an https URL"),
    ] {
        let answer = edit(server, json!({field: value})).await;
        answer
            .expect(422, cause)
            .expect(422, &format!("spec.{field}"));
    }

    let other = json!({"apiVersion": "reckon.dev/v1", "kind": "ClusterSettings", "metadata": {"name": "other"}});
    let created = send(
        server,
        MASTER,
        "POST /apis/reckon.dev/v1/clustersettings",
        &[],
        other,
    )
    .await;
    created.expect(422, "metadata.name");
    let owner = json!({"apiVersion": "v1", "kind": "Node", "name": "gone", "uid": "11111111-1111-4111-8111-111111111111"});
    let owned = json!({"metadata": {"ownerReferences": [owner]}});
    send(server, MASTER, &format!("PATCH {OBJECT}"), &[], owned)
        .await
        .expect(422, "no owner");
    send(
        server,
        MASTER,
        &format!("DELETE {OBJECT}"),
        &[],
        Value::Null,
    )
    .await
    .expect(403, "cannot be deleted");
    assert_eq!(spec(server).await, json!({}));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edit_holds_on_every_server_at_once_and_one_undo_takes_it_back() {
    let servers = cluster(3).await;
    let edited = edit(
        &servers[0],
        json!({"admissionControlConfig": pod_security("baseline"), "nodeGrace": "8s"}),
    )
    .await;
    let edited = edited.expect(200, "");
    assert_eq!(edited.warnings, [""; 0]);

    for server in &servers {
        // The read makes a follower catch up.
        assert_eq!(spec(server).await["nodeGrace"], "8s");
        assert!(!accepts_privileged_pods(server).await);
        assert_eq!(warnings(server).await, [""; 0]);
    }
    eventually("the controllers have the new grace", async || {
        let view = servers[0].replica().view();
        let config = view
            .get(&reconcilers::World::config_key())
            .and_then(|it| reconcilers::Config::read(it));
        config.is_some_and(|it| it.node_grace_ms == 8_000)
    })
    .await;

    undo(&servers[1], MASTER, edited.revision())
        .await
        .expect(200, "");
    for server in &servers {
        assert_eq!(spec(server).await, json!({}));
        assert!(accepts_privileged_pods(server).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_authorizer_leaves_the_masters_their_undo() {
    let server = &server().await;
    bind(server, "ann", "cluster-admin").await;

    let edited = edit(server, json!({"authorizationMode": ["AlwaysDeny"]}))
        .await
        .expect(200, "");
    get(server, ANN, MAPS).await.expect(403, "");

    undo(server, MASTER, edited.revision())
        .await
        .expect(200, "");
    get(server, ANN, MAPS).await.expect(200, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_issuer_is_warned_of_and_undone() {
    let server = &server().await;
    let path = "/api/v1/namespaces/default/serviceaccounts/default/token";
    let (_, issued) = server.json("POST", path, json!({"spec": {}})).await;
    let is_valid = async || {
        let review = json!({"spec": {"token": issued["status"]["token"]}});
        let (_, review) = server
            .json(
                "POST",
                "/apis/authentication.k8s.io/v1/tokenreviews",
                review,
            )
            .await;
        review["status"]["authenticated"] == true
    };
    assert!(is_valid().await);

    let edited = edit(
        server,
        json!({"serviceAccountIssuer": ["https://wrong.example"]}),
    )
    .await
    .expect(200, "");
    assert!(
        edited.warnings[0].contains("are refused from now on"),
        "{:?}",
        edited.warnings
    );
    assert!(!is_valid().await);

    undo(server, MASTER, edited.revision())
        .await
        .expect(200, "");
    assert!(is_valid().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn status_names_a_server_that_needs_a_restart() {
    let server = &server().await;
    let edited = edit(server, json!({"electionTimeout": "1s"}))
        .await
        .expect(200, "");
    assert!(
        edited.warnings[0].contains("when a server restarts"),
        "{:?}",
        edited.warnings
    );
    let found = warnings(server).await;
    assert!(
        found[0].starts_with(
            "server-1 needs a restart for the cluster's settings (spec.electionTimeout)"
        ),
        "{found:?}"
    );

    edit(server, json!({"electionTimeout": null}))
        .await
        .expect(200, "");
    assert_eq!(warnings(server).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_leaves_the_settings_alone_unless_they_are_named() {
    let server = &server_with(with_flags(&["--node-grace=8"])).await;
    let at = server.replica().view().revision.to_string();
    edit(server, json!({"noLoadBalancer": true}))
        .await
        .expect(200, "");
    assert_eq!(server.json("POST", MAPS, map("newer", "")).await.0, 201);

    let whole = json!({"at": at});
    let restored = send(server, MASTER, &format!("POST {RESTORE}"), &[], whole)
        .await
        .expect(200, "");
    assert!(
        !restored.body.to_string().contains("clustersettings"),
        "{}",
        restored.body
    );
    get(server, MASTER, &format!("{MAPS}/newer"))
        .await
        .expect(404, "");
    assert_eq!(
        spec(server).await,
        json!({"nodeGrace": "8s", "noLoadBalancer": true})
    );

    let named = json!({"at": at, "include": [{"resource": "reckon.dev/clustersettings", "name": "cluster"}]});
    send(server, MASTER, &format!("POST {RESTORE}"), &[], named)
        .await
        .expect(200, "");
    assert_eq!(spec(server).await, json!({"nodeGrace": "8s"}));
}
