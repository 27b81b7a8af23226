//! A pod of a ReplicaSet gets the same admission as a pod that a client creates.

use super::*;
use crate::harness::server;

const ACCOUNTS: &str = "/api/v1/namespaces/default/serviceaccounts";

/// What admission decides, without the random end of the token volume's name.
fn admitted(pod: &Value) -> Value {
    let volume = pod["spec"]["volumes"][0]["name"].as_str().unwrap();
    let spec = pod["spec"].to_string().replace(volume, "token");
    json!({"spec": serde_json::from_str::<Value>(&spec).unwrap(), "qosClass": pod["status"]["qosClass"]})
}

#[tokio::test(flavor = "multi_thread")]
async fn both_pods_are_admitted_alike() {
    let server = server().await;
    let account =
        json!({"metadata": {"name": "puller"}, "imagePullSecrets": [{"name": "registry"}]});
    create(&server, ACCOUNTS, account).await;
    let amounts = json!({"cpu": "1", "memory": "1Gi"});
    // The spec's fields; a field of the admitted pod, and its value.
    for (name, fields, pointer, value) in [
        (
            "secrets",
            json!({"serviceAccountName": "puller"}),
            "/spec/imagePullSecrets",
            json!([{"name": "registry"}]),
        ),
        (
            "qos",
            json!({"resources": {"requests": amounts, "limits": amounts}}),
            "/qosClass",
            json!("Guaranteed"),
        ),
        (
            "critical",
            json!({"priorityClassName": "system-node-critical"}),
            "/spec/priority",
            json!(2_000_001_000),
        ),
        (
            "plain",
            json!({}),
            "/spec/tolerations/1/tolerationSeconds",
            json!(300),
        ),
    ] {
        let spec = pod_spec(&fields);
        let by_client = admitted(&create(&server, PODS, pod(name, &spec)).await);
        create(&server, REPLICA_SETS, replica_set(name, 1, &spec)).await;
        let by_controller = admitted(&pods_of(&server, name, 1).await[0]);
        assert_eq!(by_controller, by_client, "{name}");
        assert_eq!(by_controller.pointer(pointer), Some(&value), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn both_pods_are_refused_alike_and_the_controller_backs_off() {
    let server = server().await;
    for (name, fields, why) in [
        (
            "account",
            json!({"serviceAccountName": "late"}),
            r#"serviceaccount "late" not found"#,
        ),
        (
            "class",
            json!({"priorityClassName": "gold"}),
            "no PriorityClass with name gold was found",
        ),
    ] {
        let spec = pod_spec(&fields);
        let (code, status) = server.json("POST", PODS, pod(name, &spec)).await;
        assert_eq!(code, 403, "{status}");
        assert!(
            status["message"].as_str().unwrap().ends_with(why),
            "{status}"
        );
        create(&server, REPLICA_SETS, replica_set(name, 3, &spec)).await;
        let message = replica_failure(&server, name).await;
        assert!(message.ends_with(why), "{message}");
        pods_of(&server, name, 0).await;
    }
    // With delays of 250 ms, 500 ms and 1 s, two seconds hold a handful of attempts, and they count up one Event.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let path = "/api/v1/namespaces/default/events?fieldSelector=involvedObject.name%3Daccount,reason%3DFailedCreate";
    let (_, events) = server.get(path).await;
    assert_eq!(events["items"].as_array().unwrap().len(), 1, "{events}");
    assert!(
        (2..=8).contains(&events["items"][0]["count"].as_u64().unwrap()),
        "{events}"
    );

    create(&server, ACCOUNTS, json!({"metadata": {"name": "late"}})).await;
    pods_of(&server, "account", 3).await;
    wait_for(&server, &format!("{REPLICA_SETS}/account"), |set| {
        let status = &set["status"];
        (status["replicas"] == 3 && status["conditions"].is_null()).then_some(Value::Null)
    })
    .await;
}
