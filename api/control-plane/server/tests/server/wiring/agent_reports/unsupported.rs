//! An agent that is older than 0.6 keeps its session and its pods, and the server's status names it.

use super::*;

async fn connect(server: &Server, name: &str, version: &str) -> Agent {
    let node = json!({"status": {
        "conditions": [{"type": "Ready", "status": "True"}],
        "nodeInfo": {"kubeletVersion": version},
    }});
    let hello = Hello {
        node_name: name.to_owned(),
        node: node.to_string().into_bytes(),
        ..Hello::default()
    };
    Agent::greet(server, hello).await.unwrap()
}

async fn warnings(server: &Server) -> Vec<String> {
    let (_, status) = server.get("/reckon/v1/status").await;
    let mut warnings: Vec<String> = serde_json::from_value(status["warnings"].clone()).unwrap();
    warnings.retain(|it| it.contains("unsupported"));
    warnings
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_agent_is_served_and_named_until_it_is_upgraded() {
    let server = server().await;
    for (name, version) in [
        ("previous", "v1.37.0-reckon-0.6.0"),
        ("later", "v1.39.0-reckon-0.10.0"),
        ("kubelet", "v1.37.0"),
    ] {
        connect(&server, name, version).await;
    }
    assert_eq!(warnings(&server).await, [""; 0]);

    let mut old = connect(&server, "old", "v1.37.0-reckon-0.5.0").await;
    let spec = json!({"nodeName": "old", "containers": [{"name": "c", "image": "i"}]});
    let pod = json!({"metadata": {"name": "web"}, "spec": spec});
    assert_eq!(server.json("POST", PODS, pod).await.0, 201);
    old.receive(|message| matches!(message, Down::PodAssigned(_)).then_some(()))
        .await;
    assert_eq!(
        warnings(&server).await,
        [
            "agents before 0.6 are unsupported, although their pods keep running; upgrade the agent on old"
        ]
    );

    connect(&server, "old", "v1.37.0-reckon-0.7.0").await;
    assert_eq!(warnings(&server).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_of_older_agents_is_bounded() {
    let server = server().await;
    for number in 10..22 {
        connect(&server, &format!("n{number}"), "v1.36.2-reckon-0.1.0").await;
    }

    let warnings = warnings(&server).await;
    assert!(warnings[0].ends_with("n18, n19 and 2 more"), "{warnings:?}");
}
