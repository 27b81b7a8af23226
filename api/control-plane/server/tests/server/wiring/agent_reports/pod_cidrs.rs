//! A new Node keeps the pod CIDRs that its agent brings, unless another Node has one of them. No stored Node is renumbered.

use super::*;

async fn register(server: &Server, node: &str, ranges: &[&str], simulated: bool) -> Value {
    let object = json!({"spec": {"podCIDR": ranges[0], "podCIDRs": ranges}});
    let hello = Hello {
        node_name: node.to_owned(),
        node: object.to_string().into_bytes(),
        simulated,
        ..Hello::default()
    };
    Agent::greet(server, hello).await.unwrap();
    ranges_of(server, node).await
}

async fn ranges_of(server: &Server, node: &str) -> Value {
    let has_ranges = |node: &Value| node["spec"]["podCIDRs"].is_array();
    let node = wait_for(server, &format!("/api/v1/nodes/{node}"), has_ranges).await;
    node["spec"]["podCIDRs"].clone()
}

async fn nodes_that_lost_a_range(server: &Server) -> Vec<String> {
    let (_, events) = server
        .get("/api/v1/events?fieldSelector=reason=PodCIDRTaken")
        .await;
    let events = events["items"].as_array().unwrap().iter();
    let names = events.map(|event| event["involvedObject"]["name"].as_str().unwrap().to_owned());
    names.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_that_brings_a_taken_range_gets_another() {
    let server = server().await;
    let held = ["10.200.1.0/24", "fd00:1::/64"];
    assert_eq!(register(&server, "holder", &held, false).await, json!(held));
    register(&server, "simulated", &["10.200.9.0/24"], true).await;

    for (node, brought, is_kept) in [
        ("equal", &["10.200.1.0/24"][..], false),
        ("inside", &["10.200.1.128/25"], false),
        ("ipv6", &["10.200.3.0/24", "fd00:1::/64"], false),
        ("wider", &["10.200.0.0/23"], false),
        ("free", &["10.200.2.0/24", "fd00:2::/64"], true),
        ("beside-simulated", &["10.200.9.0/24"], true),
    ] {
        let ranges = register(&server, node, brought, false).await;
        if is_kept {
            assert_eq!(ranges, json!(brought), "{node}");
        } else {
            let first = ranges[0].as_str().unwrap();
            assert!(first.starts_with("10.44."), "{node}: {ranges}");
        }
    }

    assert_eq!(ranges_of(&server, "holder").await, json!(held));
    let told = nodes_that_lost_a_range(&server).await;
    assert_eq!(told, ["equal", "inside", "ipv6", "wider"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_node_keeps_its_range_even_if_it_overlaps() {
    let server = server().await;
    let range = ["10.200.1.0/24"];
    for name in ["a", "b"] {
        let node = json!({"metadata": {"name": name}, "spec": {"podCIDRs": range}});
        assert_eq!(server.json("POST", "/api/v1/nodes", node).await.0, 201);
    }

    assert_eq!(register(&server, "b", &range, false).await, json!(range));
    assert_eq!(ranges_of(&server, "a").await, json!(range));
    assert!(nodes_that_lost_a_range(&server).await.is_empty());
}
