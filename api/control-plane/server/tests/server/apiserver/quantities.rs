//! Quantities are stored in canonical form, so a write that only respells one changes nothing.

use crate::harness::server;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn respelled_quantities_are_no_change() {
    let server = server().await;
    let spec = |cpu: Value, memory: &str| json!({"containers": [{"name": "c", "image": "i", "resources": {"requests": {"cpu": cpu, "memory": memory}}}]});
    let pod = |spec: Value| json!({"kind": "Pod", "apiVersion": "v1", "metadata": {"name": "q"}, "spec": spec});
    let deployment = |spec: Value| {
        json!({"kind": "Deployment", "apiVersion": "apps/v1", "metadata": {"name": "q"}, "spec": {
            "replicas": 0, "selector": {"matchLabels": {"a": "b"}}, "template": {"metadata": {"labels": {"a": "b"}}, "spec": spec},
        }})
    };
    let (apply, strategic) = (
        "application/apply-patch+yaml",
        "application/strategic-merge-patch+json",
    );
    // A pod's resources are immutable, and a change of a Deployment's starts a rollout.
    type Build<'a> = &'a (dyn Fn(Value) -> Value + Sync);
    let kinds: [(&str, Build, u16); 2] = [
        ("/api/v1/namespaces/default/pods/q", &pod, 422),
        (
            "/apis/apps/v1/namespaces/default/deployments/q",
            &deployment,
            200,
        ),
    ];
    for (path, object, code_of_a_change) in kinds {
        let send = async |manager: &str, content_type: &str, cpu: Value, memory: &str| {
            let path = format!("{path}?fieldManager={manager}");
            let body = object(spec(cpu, memory)).to_string();
            server.send("PATCH", &path, content_type, body.into()).await
        };
        let (code, created) = send("first", apply, json!("1.2"), "0.5Gi").await;
        assert_eq!(code, 201, "{created}");
        for (manager, content_type) in [("patcher", strategic), ("first", apply), ("second", apply)]
        {
            let (code, found) = send(manager, content_type, json!(1.2), "536870912").await;
            assert_eq!(code, 200, "{found}");
            assert_eq!(found["spec"], created["spec"]);
            assert_eq!(found["metadata"]["generation"], 1);
            assert!(!found.to_string().contains("patcher"), "{found}");
        }
        assert_eq!(send("third", apply, json!(1.2), "536870913").await.0, 409);
        assert_eq!(
            send("patcher", strategic, json!(1.2), "536870913").await.0,
            code_of_a_change
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn quantities_are_stored_in_canonical_form() {
    let server = server().await;
    let create = async |cpu: &Value, memory: &str| {
        let container = json!({"name": "c", "image": "i", "resources": {"limits": {"cpu": cpu, "memory": memory}}});
        let template =
            json!({"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [container]}});
        let spec =
            json!({"replicas": 0, "selector": {"matchLabels": {"a": "b"}}, "template": template});
        let path = "/apis/apps/v1/namespaces/default/deployments";
        server
            .json(
                "POST",
                path,
                json!({"metadata": {"generateName": "q-"}, "spec": spec}),
            )
            .await
    };

    for (cpu, memory, stored_cpu, stored_memory) in [
        (json!("1.2"), "0.5Gi", "1200m", "512Mi"),
        (json!("2000m"), "2.7Gi", "2", "2899102924800m"),
        (json!("0.0001"), "129e6", "1m", "129e6"),
        (json!(0.25), "1024000Ki", "250m", "1000Mi"),
    ] {
        let (_, created) = create(&cpu, memory).await;
        let limits = created.pointer("/spec/template/spec/containers/0/resources/limits");
        assert_eq!(
            limits,
            Some(&json!({"cpu": stored_cpu, "memory": stored_memory})),
            "{created}"
        );
    }
    assert_eq!(create(&json!("1"), "1K").await.0, 400);
}
