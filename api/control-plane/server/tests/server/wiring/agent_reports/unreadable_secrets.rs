//! A server without the key of a Secret still serves the node's other pods.

use super::*;
use crate::harness::{Setup, cluster_of, lead};
use apiserver::secrets::KeyFile;
use seams::SystemEntropy;

fn secret_of(message: Down) -> Option<Value> {
    match message {
        Down::Object(object) if object.resource == "secrets" => {
            Some(serde_json::from_slice(&object.json.expect("the Secret exists")).unwrap())
        }
        _ => None,
    }
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_secret_holds_up_only_its_pods_and_is_sent_once_the_key_is_back() {
    let folder = tempfile::tempdir().unwrap();
    let [right, wrong] = ["right", "wrong"].map(|name| {
        let path = folder.path().join(name);
        std::fs::write(&path, KeyFile::new_line(&SystemEntropy)).unwrap();
        path
    });
    let setups = [&right, &right, &wrong].map(|path| {
        let mut setup = Setup::default();
        setup.encryption.key_file = Some(KeyFile::Path(path.clone()));
        setup
    });
    let servers = cluster_of(setups.into()).await;
    lead(&servers, 0).await;
    let (server, keyless) = (&servers[0], &servers[2]);
    wait_for(server, "/reckon/v1/encryption", |it| it["state"] == "on").await;
    let secret = json!({"metadata": {"name": "login"}, "data": {"k": "MQ=="}});
    let secrets = "/api/v1/namespaces/default/secrets";
    assert_eq!(server.json("POST", secrets, secret).await.0, 201);
    let mut agent = Agent::open(keyless, "a", false, json!({})).await.unwrap();
    let mut needy = pod("needy", "a");
    needy["spec"]["volumes"] =
        json!([{"name": "v", "secret": {"secretName": "login", "optional": true}}]);
    assert_eq!(server.json("POST", PODS, needy).await.0, 201);

    // The first session ends before it could time out, so that the agent tries another server.
    let soon = Duration::from_secs(7);
    while let Some(message) = timeout(soon, agent.down.recv()).await.unwrap() {
        assert_eq!(message.kind.and_then(secret_of), None);
    }
    let mut agent = Agent::open(keyless, "a", false, json!({})).await.unwrap();
    sleep(Duration::from_millis(3500)).await;
    agent.send(Up::Heartbeat(Default::default()));
    create_pod(server, "plain", "a").await;
    let is_plain = |message| match message {
        Down::PodAssigned(it) => String::from_utf8_lossy(&it.pod)
            .contains("plain")
            .then_some(()),
        _ => None,
    };
    agent.receive(is_plain).await;
    let warnings = "/api/v1/events?fieldSelector=reason=SecretUnreadable";
    let events = wait_for(server, warnings, |list| list["items"] != json!([])).await;
    let event = &events["items"][0];
    assert_eq!(event["involvedObject"]["name"], "needy");
    assert!(event["message"].to_string().contains("default/login"));

    std::fs::copy(&right, &wrong).unwrap();
    assert_eq!(agent.receive(secret_of).await["data"]["k"], "MQ==");
}
