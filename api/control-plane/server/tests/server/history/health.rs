//! The pages of `/reckon/v1/health`.

use serde_json::{Value, json};

use crate::harness::server;

#[tokio::test(start_paused = true)]
async fn both_ways_of_paging_list_each_object_of_either_moment_once() {
    let server = server().await;
    let names = Vec::from_iter((0..300).map(|it| format!("node-{it:03}")));
    for name in &names {
        assert_eq!(
            server
                .json("POST", "/api/v1/nodes", json!({"metadata": {"name": name}}))
                .await
                .0,
            201
        );
    }
    let from = server.replica().view().revision;
    for name in names.iter().step_by(10) {
        assert_eq!(
            server
                .json("DELETE", &format!("/api/v1/nodes/{name}"), json!({}))
                .await
                .0,
            200
        );
    }
    let page = async |query: String| {
        server
            .get(&format!("/reckon/v1/health?from={from}&{query}"))
            .await
    };
    let first = page(String::new()).await.1;
    for query in [
        format!("skip={}", first["next"]),
        format!("continue={}", first["continue"].as_str().unwrap()),
    ] {
        let second = page(query).await.1;
        let items = [&first, &second]
            .into_iter()
            .flat_map(|it| it["items"].as_array().unwrap());
        assert_eq!(
            Vec::from_iter(items.map(|it| it["key"]["name"].as_str().unwrap())),
            names
        );
        assert_eq!(second["next"], Value::Null);
    }
    assert_eq!(page("continue=nonsense".to_owned()).await.0, 400);
}
