//! Services whose ports and addresses others have by the time they are restored.

use super::{furnished, items, newest, put, restore};
use crate::harness::{Server, server};
use serde_json::{Value, json};

const SHOP: &str = "/api/v1/namespaces/shop";

fn ports(node_port: u16) -> Value {
    json!([{"port": 80, "nodePort": node_port}])
}

async fn make(server: &Server, namespace: &str, name: &str, node_port: u16) {
    let spec = json!({"type": "NodePort", "ports": ports(node_port)});
    let service = json!({"metadata": {"name": name}, "spec": spec});
    let path = format!("/api/v1/namespaces/{namespace}/services");
    put(server, &path, service).await;
}

/// A server with services in the namespace `shop`: each one's name and port.
async fn shop(services: &[(&str, u16)]) -> Server {
    let server = server().await;
    let namespace = json!({"metadata": {"name": "shop"}});
    put(&server, "/api/v1/namespaces", namespace).await;
    furnished(&server, "shop").await;
    for (name, node_port) in services {
        make(&server, "shop", name, *node_port).await;
    }
    server
}

async fn move_to(server: &Server, name: &str, node_port: u16) {
    let patch = json!({"spec": {"ports": ports(node_port)}});
    let path = format!("{SHOP}/services/{name}");
    let (code, answer) = server.json("PATCH", &path, patch).await;
    assert_eq!(code, 200, "{answer}");
}

async fn delete(server: &Server, name: &str) {
    let path = format!("{SHOP}/services/{name}");
    let (code, answer) = server.json("DELETE", &path, json!({})).await;
    assert_eq!(code, 200, "{answer}");
}

/// The node ports that services have now.
async fn check_ports(server: &Server, services: &[(&str, u16)]) {
    for (name, node_port) in services {
        let (_, service) = server.get(&format!("{SHOP}/services/{name}")).await;
        let has = &service["spec"]["ports"][0]["nodePort"];
        assert_eq!(*has, json!(node_port), "{name}: {service}");
    }
}

/// Shown first, then done, in one event.
async fn check_restored(server: &Server, at: u64, expected: &[&str]) {
    let asked =
        |dry_run: bool| json!({"at": at.to_string(), "namespace": "shop", "dryRun": dry_run});
    for dry_run in [true, false] {
        let done = restore(server, asked(dry_run)).await;
        assert_eq!(
            (items(&done), &done["left"]),
            (
                expected.iter().map(|item| (*item).to_owned()).collect(),
                &json!([])
            ),
            "{done}"
        );
        let events = done["revisions"].as_array().unwrap().len();
        assert_eq!(events, usize::from(!dry_run), "{done}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_restore_frees_is_had_again() {
    let server = shop(&[("a", 30_001), ("gone", 30_009)]).await;
    let (_, gone) = server.get(&format!("{SHOP}/services/gone")).await;
    let at = newest(&server).await;
    move_to(&server, "a", 30_005).await;
    make(&server, "shop", "b", 30_001).await;
    delete(&server, "gone").await;
    let mut heir = json!({"metadata": {"name": "heir"}, "spec": {"ports": [{"port": 80}]}});
    heir["spec"]["clusterIP"] = gone["spec"]["clusterIP"].clone();
    put(&server, &format!("{SHOP}/services"), heir).await;

    let expected = [
        "created services/gone",
        "deleted services/b",
        "deleted services/heir",
        "updated services/a",
    ];
    check_restored(&server, at, &expected).await;
    check_ports(&server, &[("a", 30_001), ("gone", 30_009)]).await;
    let (_, again) = server.get(&format!("{SHOP}/services/gone")).await;
    assert_eq!(again["spec"]["clusterIP"], gone["spec"]["clusterIP"]);
    // They are theirs: nobody else gets them, and they are free when these go.
    let taken =
        json!({"metadata": {"name": "c"}, "spec": {"type": "NodePort", "ports": ports(30_001)}});
    let path = format!("{SHOP}/services");
    let (code, answer) = server.json("POST", &path, taken).await;
    assert_eq!(code, 422, "{answer}");
    delete(&server, "a").await;
    make(&server, "shop", "c", 30_001).await;
    make(&server, "shop", "d", 30_005).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_that_exchanged_their_ports_exchange_them_back() {
    let before = [("blue", 30_001), ("green", 30_002)];
    let server = shop(&before).await;
    let at = newest(&server).await;
    for (name, node_port) in [("blue", 30_003), ("green", 30_001), ("blue", 30_002)] {
        move_to(&server, name, node_port).await;
    }
    let then = newest(&server).await;
    let expected = ["updated services/blue", "updated services/green"];
    check_restored(&server, at, &expected).await;
    check_ports(&server, &before).await;
    check_restored(&server, then, &expected).await;
    check_ports(&server, &[("blue", 30_002), ("green", 30_001)]).await;
}

/// Each was made again since, the other way round.
#[tokio::test(flavor = "multi_thread")]
async fn a_service_is_headless_again_or_no_more() {
    let server = shop(&[]).await;
    let services = format!("{SHOP}/services");
    let spec = json!({"selector": {"app": "a"}, "ports": [{"port": 80}]});
    // Gives the addresses of both.
    let make = async |headless: &str, other: &str| {
        for name in [headless, other] {
            let mut service = json!({"metadata": {"name": name}, "spec": spec});
            if name == headless {
                service["spec"]["clusterIP"] = json!("None");
            }
            put(&server, &services, service).await;
        }
        addresses(&server).await
    };
    let before = make("db", "web").await;
    let at = newest(&server).await;
    delete(&server, "db").await;
    delete(&server, "web").await;
    let after = make("web", "db").await;
    let then = newest(&server).await;
    assert_eq!((&before[0], &after[1]), (&json!("None"), &json!("None")));

    let expected = ["updated services/db", "updated services/web"];
    for (at, expected_addresses) in [(at, before), (then, after)] {
        check_restored(&server, at, &expected).await;
        assert_eq!(addresses(&server).await, expected_addresses);
    }
}

async fn addresses(server: &Server) -> [Value; 2] {
    let (_, db) = server.get(&format!("{SHOP}/services/db")).await;
    let (_, web) = server.get(&format!("{SHOP}/services/web")).await;
    [db, web].map(|service| service["spec"]["clusterIP"].clone())
}

/// It belongs to somebody whom the restore does not touch, so that what would have its port stays as it is, and so does who waits for that one's.
#[tokio::test(flavor = "multi_thread")]
async fn what_can_not_have_its_port_again_is_left_and_the_rest_is_done() {
    let server = shop(&[("a", 30_001), ("b", 30_002)]).await;
    let map = json!({"metadata": {"name": "m"}, "data": {"text": "1"}});
    let maps = format!("{SHOP}/configmaps");
    put(&server, &maps, map).await;
    let at = newest(&server).await;
    move_to(&server, "a", 30_003).await;
    move_to(&server, "b", 30_004).await;
    move_to(&server, "a", 30_002).await;
    make(&server, "default", "other", 30_001).await;
    let patch = json!({"data": {"text": "2"}});
    let (code, _) = server.json("PATCH", &format!("{maps}/m"), patch).await;
    assert_eq!(code, 200);

    let asked = json!({"at": at.to_string(), "namespace": "shop"});
    let done = restore(&server, asked).await;
    assert_eq!(items(&done), ["updated configmaps/m"], "{done}");
    let left = done["left"].as_array().unwrap();
    let keys: Vec<&Value> = left.iter().map(|left| &left["key"]).collect();
    assert_eq!(keys, ["services/shop/a", "services/shop/b"], "{done}");
    for left in left {
        let why = left["why"].as_str().unwrap();
        assert!(why.contains("port is already allocated"), "{why}");
    }
    check_ports(&server, &[("a", 30_002), ("b", 30_004)]).await;
}
