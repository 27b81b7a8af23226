//! Flags seed the object, override it on their own server, and are recorded when all voters agree.

use super::*;
use crate::harness::{MAPS, Place, cluster_of, cluster_on, lead, server_with, start};
use seams::MemoryHub;

#[tokio::test(flavor = "multi_thread")]
async fn only_what_every_voter_gives_is_recorded_and_each_difference_is_named() {
    let shared = [
        "--no-default-storage-class",
        "--authorization-mode=Node,AlwaysAllow",
    ];
    let graces = ["--node-grace=8", "--node-grace=8", "--node-grace=40"];
    let setups = graces.map(|grace| with_flags(&[shared[0], shared[1], grace]));
    let servers = cluster_of(setups.into()).await;
    eventually("the object exists", async || {
        servers[0].get(OBJECT).await.0 == 200
    })
    .await;
    assert_eq!(
        spec(&servers[0]).await,
        json!({"noDefaultStorageClass": true})
    );

    let always_allow = "overrides the cluster's settings: --authorization-mode is Node,AlwaysAllow, and spec.authorizationMode is not set";
    let expected = [
        "server-1 overrides the cluster's settings: --node-grace is 8s, and spec.nodeGrace is 40s. To end that, restart server-1 without \
         --node-grace, or make it the cluster's with: kubectl patch clustersettings cluster --type=merge -p '{\"spec\":{\"nodeGrace\":\"8s\"}}'"
            .to_owned(),
        format!("server-1 {always_allow}. To end that, restart server-1 without --authorization-mode"),
    ];
    assert_eq!(warnings(&servers[0]).await, expected);
    let (_, metrics) = servers[0].get("/metrics").await;
    assert!(
        metrics
            .as_str()
            .unwrap()
            .contains("\nreckon_settings_override{flag=\"node-grace\"} 1\n")
    );

    // An edit is judged by the voters' reports, which each server sends at its start.
    eventually("an edit that all voters override is refused", async || {
        let dry_run = format!("PATCH {OBJECT}?dryRun=All");
        send(
            &servers[0],
            MASTER,
            &dry_run,
            &[],
            json!({"spec": {"nodeGrace": "9s"}}),
        )
        .await
        .code
            == 422
    })
    .await;
    edit(&servers[0], json!({"nodeGrace": "9s"}))
        .await
        .expect(422, "on every voter (server-1, server-2, server-3)");
    let (_, status) = servers[0].get("/reckon/v1/status").await;
    let difference = "--node-grace differs between the servers (8s on server-1, 8s on server-2, 40s on server-3)";
    assert_eq!(status["differingSettings"], json!([difference]));

    let edited = edit(&servers[0], json!({"nodeGrace": "8s"}))
        .await
        .expect(200, "");
    assert!(
        edited.warnings[0].contains("no effect on server-3,"),
        "{:?}",
        edited.warnings
    );
    assert_eq!(warnings(&servers[0]).await, expected[1..]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_file_is_applied_and_recorded() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, pod_security("privileged").to_string()).unwrap();
    let flag = format!("--admission-control-config-file={}", file.path().display());
    let server = &server_with(with_flags(&[&flag])).await;
    assert_eq!(
        spec(server).await["admissionControlConfig"],
        pod_security("privileged")
    );

    std::fs::write(&file, pod_security("baseline").to_string()).unwrap();
    eventually("the change is recorded", async || {
        spec(server).await["admissionControlConfig"] == pod_security("baseline")
    })
    .await;
    assert!(!accepts_privileged_pods(server).await);

    // The recorded contents outlive the file.
    file.close().unwrap();
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    assert!(!accepts_privileged_pods(server).await);
}

/// The servers share one machine here, so the credential is removed after the first has read it.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_lacks_a_credential_serves_only_masters_and_stays_a_learner() {
    let file = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    let kubeconfig = json!({
        "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c"}}],
        "clusters": [{"name": "c", "cluster": {"server": "https://127.0.0.1:1"}}],
    });
    std::fs::write(&file, kubeconfig.to_string()).unwrap();
    let flag = format!(
        "--authentication-token-webhook-config-file={}",
        file.display()
    );
    let hub = MemoryHub::default();
    let mut servers = cluster_on(&hub, vec![with_flags(&[&flag])]).await;
    bind(&servers[0], "ann", "cluster-admin").await;
    assert_eq!(
        spec(&servers[0]).await,
        json!({"authenticationTokenWebhookConfigFile": file.to_str()})
    );
    std::fs::remove_file(&file).unwrap();

    let invitation = json!({"name": "server-2", "address": "server-2:6443", "promote": true});
    assert_eq!(
        servers[0]
            .json("POST", "/reckon/v1/members", invitation)
            .await
            .0,
        201
    );
    let (_, joined) = servers[0]
        .post_as(
            Some(("server-2", "system:reckon:servers")),
            "/reckon/v1/join",
            json!({}),
        )
        .await;
    assert_eq!(joined["flags"], json!([]), "{joined}");
    let mut place = Place::first("server-2", &[], &hub);
    place.joined = Some(server::config::Joined {
        id: joined["id"].as_u64().unwrap(),
        cluster: joined["cluster"].as_str().unwrap().to_owned(),
    });
    place.setup.copy = serde_json::from_value(joined["settings"].clone()).unwrap();
    servers.push(start(place).await);
    servers[1].founded().await;

    let path = file.to_str().unwrap();
    get(&servers[1], ANN, MAPS).await.expect(503, path);
    let as_master = [
        ("impersonate-user", "admin"),
        ("impersonate-group", "system:masters"),
    ];
    send(
        &servers[1],
        ANN,
        &format!("GET {MAPS}"),
        &as_master,
        Value::Null,
    )
    .await
    .expect(503, path);
    get(&servers[1], ANN, "/readyz").await.expect(500, path);
    get(&servers[1], MASTER, MAPS).await.expect(200, "");
    get(&servers[0], ANN, MAPS).await.expect(200, "");
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(servers[1].replica().status().role, "learner");

    std::fs::write(&file, kubeconfig.to_string()).unwrap();
    eventually("it votes", async || {
        servers[1].replica().status().role == "follower"
    })
    .await;
    lead(&servers, 1).await;
    get(&servers[1], ANN, MAPS).await.expect(200, "");
    assert_eq!(warnings(&servers[1]).await, [""; 0]);
}
