//! What an agent may do to mirror pods.

use super::*;
use agent_protocol::proto::MirrorPodRequest;
use agent_protocol::proto::mirror_pod_request::Action;

const STATIC_UID: &str = "0123456789abcdef0123456789abcdef";

async fn write(server: &Server, node: &str, name: &str, action: Action) -> Result<(), String> {
    let identity = AgentIdentity {
        common_name: format!("system:node:{node}"),
        organizations: vec!["system:nodes".to_owned()],
    };
    let request = MirrorPodRequest {
        namespace: "default".to_owned(),
        name: name.to_owned(),
        action: Some(action),
    };
    let written = server.hub().write_mirror(&identity, &request).await;
    written.map_err(|status| status.message().to_owned())
}

fn static_pod(node: &str) -> Value {
    let mut pod = pod("web-a", node);
    pod["metadata"]["namespace"] = json!("default");
    pod["metadata"]["uid"] = json!(STATIC_UID);
    pod
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_writes_only_its_own_mirror_pods() {
    let server = server().await;
    let agent = Agent::open(&server, "a", false, json!({})).await.unwrap();
    let _other = Agent::open(&server, "b", false, json!({})).await.unwrap();
    let regular = create_pod(&server, "regular", "a").await;
    let create = |pod: &Value| Action::Create(pod.to_string().into_bytes());
    let delete = |pod: &Value| Action::DeleteUid(identity(pod).2);
    let mut with_secret = static_pod("a");
    with_secret["spec"]["imagePullSecrets"] = json!([{"name": "s"}]);
    for (name, pod, expected) in [
        ("web-a", static_pod("b"), "spec.nodeName set to its node"),
        ("web-a", with_secret, "may not reference secrets"),
        ("regular", static_pod("a"), "already has this name"),
    ] {
        let error = write(&server, "a", name, create(&pod)).await.unwrap_err();
        assert!(error.contains(expected), "{error}");
    }

    let (path, web) = (format!("{PODS}/web-a"), static_pod("a"));
    for _ in 0..2 {
        write(&server, "a", "web-a", create(&web)).await.unwrap();
    }
    agent.send_status(&web, &json!({"phase": "Running"}));
    let mirror = wait_for(&server, &path, |pod| pod["status"]["phase"] == "Running").await;
    let metadata = &mirror["metadata"];
    assert_eq!(
        metadata["annotations"]["kubernetes.io/config.mirror"],
        STATIC_UID
    );
    assert_eq!(metadata["ownerReferences"][0]["name"], "a");

    write(&server, "b", "web-a", delete(&mirror)).await.unwrap();
    write(&server, "a", "regular", delete(&regular))
        .await
        .unwrap();
    assert_eq!(server.get(&path).await.0, 200);
    assert_eq!(server.get(&format!("{PODS}/regular")).await.0, 200);
    write(&server, "a", "web-a", delete(&mirror)).await.unwrap();
    assert_eq!(server.get(&path).await.0, 404);
}
