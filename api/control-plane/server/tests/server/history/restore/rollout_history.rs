//! A Deployment's old ReplicaSets come back with it, so that `kubectl rollout undo` works after a restore.

use super::*;

const WEB: &str = "/apis/apps/v1/namespaces/default/deployments/web";

/// Waits until the ReplicaSets are exactly these, each as `REVISION IMAGE`, and belong to the live Deployment.
async fn check_history(server: &Server, expected: &[&str]) {
    let (_, web) = server.get(WEB).await;
    listed(server, REPLICA_SETS, |sets| {
        let line = |set: &Value| {
            let revision = &set["metadata"]["annotations"]["deployment.kubernetes.io/revision"];
            let image = &set["spec"]["template"]["spec"]["containers"][0]["image"];
            format!("{revision} {image}").replace('"', "")
        };
        let mut lines: Vec<String> = sets.iter().map(line).collect();
        lines.sort();
        let is_owned =
            |set: &Value| set["metadata"]["ownerReferences"][0]["uid"] == web["metadata"]["uid"];
        lines == expected && sets.iter().all(is_owned)
    })
    .await;
}

async fn roll_out(server: &Server, image: &str, history: &[&str]) {
    let template = json!({"spec": {"containers": [{"name": "c", "image": image}]}});
    patch(server, WEB, json!({"spec": {"template": template}})).await;
    check_history(server, history).await;
}

async fn with_web(web: Value) -> Server {
    let server = server().await;
    furnished(&server, "default").await;
    put(&server, DEPLOYMENTS, web).await;
    check_history(&server, &["1 i:1"]).await;
    server
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_deployment_gets_its_rollout_history_back() {
    let server = with_web(deployment("web", 0)).await;
    let history = ["1 i:1", "2 i:2", "3 i:3"];
    roll_out(&server, "i:2", &history[..2]).await;
    roll_out(&server, "i:3", &history).await;
    let at = newest(&server).await.to_string();
    let named =
        json!({"at": at, "namespace": "default", "resource": "apps/deployments", "name": "web"});
    for asked in [named, json!({"at": at, "namespace": "default"})] {
        // The restore may start before the garbage collector has deleted the ReplicaSets.
        delete(&server, WEB).await;
        let done = restore(&server, asked.clone()).await;
        assert_eq!(
            (&done["exitCode"], &done["left"]),
            (&json!(0), &json!([])),
            "{done}"
        );
        check_history(&server, &history).await;
        assert_eq!(restore(&server, asked).await["items"], json!([]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn history_beyond_the_limit_is_not_restored() {
    let mut web = deployment("web", 0);
    web["spec"]["revisionHistoryLimit"] = json!(1);
    let server = with_web(web).await;
    roll_out(&server, "i:2", &["1 i:1", "2 i:2"]).await;
    let at = newest(&server).await.to_string();
    roll_out(&server, "i:3", &["2 i:2", "3 i:3"]).await;

    let done = restore(&server, json!({"at": at, "namespace": "default"})).await;
    assert_eq!(items(&done), ["updated apps/deployments/web"], "{done}");
    check_history(&server, &["3 i:3", "4 i:2"]).await;
}

/// The controller creates no ReplicaSet for a paused Deployment.
#[tokio::test(flavor = "multi_thread")]
async fn paused_deployment_gets_its_pods_back() {
    let server = with_web(deployment("web", 2)).await;
    listed(&server, PODS, |pods| pods.len() == 2).await;
    patch(&server, WEB, json!({"spec": {"paused": true}})).await;
    let at = newest(&server).await.to_string();
    delete(&server, WEB).await;
    listed(&server, PODS, <[Value]>::is_empty).await;

    restore(&server, json!({"at": at, "namespace": "default"})).await;
    check_history(&server, &["1 i:1"]).await;
    listed(&server, PODS, |pods| pods.len() == 2).await;
}
