//! Writes that are admitted more than once: on a lagging server, or after a lost race.

use super::*;
use crate::harness::webhook::connect;
use crate::harness::{Setup, cluster_on, lead};
use futures::future::join_all;
use seams::MemoryHub;
use tokio::time::{sleep, timeout};

async fn limit_pods(server: &Server) {
    let quota = json!({"metadata": {"name": "q"}, "spec": {"hard": {"pods": "100"}}});
    ok(
        server,
        "POST",
        "/api/v1/namespaces/default/resourcequotas",
        quota,
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_lagging_server_misses_neither_a_new_webhook_nor_its_deletion() {
    let hub = MemoryHub::default();
    let servers = cluster_on(&hub, vec![Setup::default(); 3]).await;
    servers.iter().for_each(connect);
    let create_while_behind = async |name: &str| {
        let reconnect = async {
            sleep(Duration::from_millis(100)).await;
            hub.cut("server-3", false);
        };
        tokio::join!(servers[2].json("POST", MAPS, map(name, "1")), reconnect).0
    };
    lead(&servers, 0).await;
    hub.cut("server-3", true);
    Mock::install(
        &servers[0],
        VALIDATING,
        "w",
        on("CREATE", "configmaps"),
        deny,
    )
    .await;
    let (code, status) = create_while_behind("a").await;
    assert_eq!(code, 403, "{status}");
    lead(&servers, 0).await;
    hub.cut("server-3", true);
    ok(&servers[0], "DELETE", &format!("{VALIDATING}/w"), json!({})).await;
    let (code, status) = create_while_behind("b").await;
    assert_eq!(code, 201, "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_and_controllers_that_race_for_a_quota_ask_each_webhook_once() {
    let server = server().await;
    limit_pods(&server).await;
    let annotate = |_: &Value| add("/metadata/annotations", json!({"a": "b"}));
    let mutating = Mock::install(&server, MUTATING, "w", on("CREATE", "pods"), annotate).await;
    let validating = Mock::install(&server, VALIDATING, "w", on("CREATE", "pods"), allow).await;
    // All are admitted over the same revision of the quota.
    validating.answer_up_to(0);
    for name in ["a", "b"] {
        let labels = json!({"app": name});
        let spec = json!({"replicas": 3, "selector": {"matchLabels": labels}, "template": pod(json!({"labels": labels}))});
        let set = json!({"metadata": {"name": name}, "spec": spec});
        ok(
            &server,
            "POST",
            "/apis/apps/v1/namespaces/default/replicasets",
            set,
        )
        .await;
    }
    let creates =
        join_all((0..12).map(|_| ok(&server, "POST", PODS, pod(json!({"generateName": "p-"})))));
    tokio::join!(creates, async {
        validating.called(14).await;
        validating.release();
    });
    wait_for(&server, PODS, |list| items(&list["items"]).len() == 18).await;
    assert_eq!((mutating.calls(), validating.calls()), (18, 18));
    let (_, quota) = server
        .get("/api/v1/namespaces/default/resourcequotas/q")
        .await;
    assert_eq!(quota["status"]["used"]["pods"], "18");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_must_ask_again_gives_up_its_turn() {
    let server = server().await;
    limit_pods(&server).await;
    let mock = Mock::install(
        &server,
        VALIDATING,
        "w",
        when(on("CREATE", "pods"), "request.name == 'slow'"),
        allow,
    )
    .await;
    mock.answer_up_to(0);
    tokio::join!(
        ok(&server, "POST", PODS, pod(json!({"name": "slow"}))),
        async {
            // It loses the race for the quota, and its second attempt makes another pod.
            mock.called(1).await;
            ok(&server, "POST", PODS, pod(json!({"name": "first"}))).await;
            let secrets = json!({"imagePullSecrets": [{"name": "s"}]});
            ok(
                &server,
                "PATCH",
                "/api/v1/namespaces/default/serviceaccounts/default",
                secrets,
            )
            .await;
            mock.answer_up_to(1);
            mock.called(2).await;
            // A request waits 5 s for its turn.
            let second = ok(&server, "POST", PODS, pod(json!({"name": "second"})));
            timeout(Duration::from_secs(4), second).await.unwrap();
            mock.release();
        }
    );
    assert_eq!(mock.calls(), 2);
}
