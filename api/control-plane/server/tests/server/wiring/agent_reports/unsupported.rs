//! An older agent keeps its session and its pods. The server's status names one from before 0.6, and an Event the fields that it ignores.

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

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_is_warned_of_the_fields_that_its_agent_ignores() {
    let server = server().await;
    let started = json!({"phase": "Pending", "startTime": "2026-01-01T00:00:00Z"});
    let mut running = started.clone();
    running["phase"] = json!("Running");

    let rows = [
        ("ignored", "v1.37.0-reckon-0.6.0", json!({"mode": 0o700})),
        ("plain", "v1.37.0-reckon-0.6.0", json!({})),
        ("applied", "v1.38.0-reckon-0.7.0", json!({"mode": 0o700})),
    ];
    for (name, version, dir) in rows {
        let agent = connect(&server, name, version).await;
        let mut object = pod(name, name);
        object["spec"]["volumes"] = json!([{"name": "v", "emptyDir": dir}]);
        let (_, object) = server.json("POST", PODS, object).await;
        for status in [&started, &running] {
            agent.send_status(&object, status);
            wait_for(&server, &format!("{PODS}/{name}"), |pod| {
                ["phase", "startTime"]
                    .iter()
                    .all(|it| pod["status"][it] == status[it])
            })
            .await;
        }
    }

    let (_, events) = server
        .get("/api/v1/events?fieldSelector=reason=FieldsIgnored")
        .await;
    let events = events["items"].as_array().unwrap().iter();
    let shown = |it: &Value| json!([it["involvedObject"]["name"], it["count"], it["message"]]);
    let message = "The agent on ignored ignores the pod's fields for EmptyDirVolumeMode; upgrade the agent, and then create the pod again";
    assert_eq!(
        Vec::from_iter(events.map(shown)),
        [json!(["ignored", 1, message])]
    );
}
