//! No handler reads or writes more than was authorized, and a node reaches only what its pods need.

use super::*;
use crate::harness::{MAPS, map, server};

const NAMESPACES: &str = "/api/v1/namespaces";

#[tokio::test(flavor = "multi_thread")]
async fn a_request_reaches_only_what_was_authorized() {
    let server = &server().await;
    for name in ["one", "two"] {
        create(server, MAPS, map(name, "hidden")).await;
    }
    let mut named = rule(&["list"], &["configmaps"]);
    named["resourceNames"] = json!(["one"]);
    grant(
        server,
        "ann",
        &[named, rule(&["get", "list"], &["namespaces"])],
    )
    .await;
    get(server, "ann", MAPS, 403).await;
    let by_name = |name: &str| format!("{MAPS}?fieldSelector=metadata.name%3D{name}");
    get(server, "ann", &by_name("two"), 403).await;
    let list = get(server, "ann", &by_name("one"), 200).await;
    assert_eq!(list["items"].as_array().unwrap().len(), 1);
    let list = get(server, "ann", &by_name("one,metadata.name%3Dtwo"), 200).await;
    assert_eq!(list["items"], json!([]));

    get(server, "ann", &format!("{NAMESPACES}/default"), 200).await;
    get(server, "ann", &format!("{NAMESPACES}/kube-system"), 403).await;
    get(
        server,
        "ann",
        &format!("{NAMESPACES}/default/namespaces/kube-system"),
        404,
    )
    .await;
    get(
        server,
        "ann",
        &format!("{NAMESPACES}/default/namespaces"),
        404,
    )
    .await;
    for path in [
        "/metrics",
        "/debug/pprof",
        "/apis/metrics.k8s.io/v1beta1/pods",
        "/reckon/v1/members",
    ] {
        get(server, "ann", path, 403).await;
    }

    grant(
        server,
        "bob",
        &[rule(&["list", "patch", "update"], &["configmaps", "roles"])],
    )
    .await;
    let (_, page) = server.get("/api/v1/configmaps?limit=4").await;
    let token = page["metadata"]["continue"].as_str().unwrap();
    get(server, "bob", &format!("{MAPS}?continue={token}"), 400).await;
    expect(
        server,
        "bob",
        &format!("APPLY {MAPS}/one"),
        &map("one", "new"),
        200,
    )
    .await;
    let refusal = expect(
        server,
        "bob",
        &format!("APPLY {MAPS}/new"),
        &map("new", ""),
        403,
    )
    .await;
    assert!(message(&refusal).contains(r#"User "bob" cannot create resource "configmaps""#));
    expect(
        server,
        "bob",
        &format!("PUT {ROLES}/new"),
        &role("new", &[]),
        403,
    )
    .await;

    // The refusal is the same whether or not the object exists.
    let atomic = "POST /reckon/v1/apply?fieldManager=test&force=true";
    let dry_run = format!("{atomic}&dryRun=All");
    let existing = expect(
        server,
        "ann",
        &dry_run,
        &files(&[map("two", "hidden")]),
        403,
    )
    .await;
    let absent = expect(
        server,
        "ann",
        &dry_run,
        &files(&[map("new", "hidden")]),
        403,
    )
    .await;
    assert_eq!(message(&existing).replace("two", "new"), message(&absent));
    expect(
        server,
        "bob",
        atomic,
        &files(&[map("two", "b"), map("new", "")]),
        403,
    )
    .await;
    assert_eq!(
        server.get(&format!("{MAPS}/two")).await.1["data"]["k"],
        "hidden"
    );
    expect(server, "bob", atomic, &files(&[map("two", "b")]), 200).await;

    // Writing pods gives no right to their subresources, and reading exec none to run it.
    grant(
        server,
        "eve",
        &[rule(&["*"], &["pods"]), rule(&["get"], &["pods/exec"])],
    )
    .await;
    for request in [
        "POST p/binding",
        "POST p/eviction",
        "GET p/proxy/",
        "GET p/log",
        "GET p/exec",
    ] {
        let request = request.replace(' ', &format!(" {NAMESPACES}/default/pods/"));
        expect(server, "eve", &request, &json!({}), 403).await;
    }
    expect(
        server,
        "eve",
        &format!("POST {NAMESPACES}/default/bindings"),
        &json!({}),
        403,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_reads_a_config_map_while_one_of_its_pods_needs_it() {
    const PODS: &str = "/api/v1/namespaces/default/pods";
    let (server, node, path) = (&server().await, "system:node:a", format!("{MAPS}/m"));
    create(server, "/api/v1/nodes", json!({"metadata": {"name": "a"}})).await;
    create(server, MAPS, map("m", "")).await;
    let refusal = get(server, node, &path, 403).await;
    assert!(
        message(&refusal).ends_with(": no relationship found between node 'a' and this object")
    );
    // The first pod is found by comparing revisions, and the second by the watch.
    for name in ["first", "second"] {
        let container =
            json!({"name": "c", "image": "i", "envFrom": [{"configMapRef": {"name": "m"}}]});
        let spec = json!({"nodeName": "a", "containers": [container]});
        create(
            server,
            PODS,
            json!({"metadata": {"name": name}, "spec": spec}),
        )
        .await;
        get(server, node, &path, 200).await;
        get(server, "system:node:b", &path, 403).await;
        get(server, node, PODS, 403).await;
        let pods = get(
            server,
            node,
            "/api/v1/pods?fieldSelector=spec.nodeName%3Da",
            200,
        )
        .await;
        assert_eq!(pods["items"][0]["metadata"]["name"], name);
        let at_once = json!({"gracePeriodSeconds": 0});
        assert_eq!(
            server
                .json("DELETE", &format!("{PODS}/{name}"), at_once)
                .await
                .0,
            200
        );
        get(server, node, &path, 403).await;
    }
}
