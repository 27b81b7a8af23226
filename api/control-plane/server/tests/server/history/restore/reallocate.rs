//! Services whose ports and addresses others have by the time they are restored.

use super::{furnished, items, newest, notes, patch, put, restore};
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

/// `other` is out of scope, so `a` keeps its present port, which `b` then cannot have. Their other fields are restored.
#[tokio::test(flavor = "multi_thread")]
async fn live_service_keeps_its_port_if_the_old_one_is_taken() {
    let server = shop(&[("a", 30_001), ("b", 30_002)]).await;
    let at = newest(&server).await;
    move_to(&server, "a", 30_003).await;
    move_to(&server, "b", 30_004).await;
    move_to(&server, "a", 30_002).await;
    make(&server, "default", "other", 30_001).await;
    let a = format!("{SHOP}/services/a");
    patch(&server, &a, json!({"spec": {"selector": {"app": "wrong"}}})).await;

    let asked = json!({"at": at.to_string(), "namespace": "shop"});
    let done = restore(&server, asked).await;
    assert_eq!(done["left"], json!([]), "{done}");
    let warnings = [
        "services/shop/a: it has node port 30002 instead of node port 30001 (taken, or out of range)",
        "services/shop/b: it has node port 30004 instead of node port 30002 (taken, or out of range)",
    ];
    assert_eq!(notes(&done["warnings"]), warnings);
    assert_eq!(server.get(&a).await.1["spec"]["selector"], Value::Null);
    check_ports(&server, &[("a", 30_002), ("b", 30_004)]).await;
}

/// A load balancer's cluster IP, two node ports and health check port.
async fn gate(server: &Server) -> [Value; 4] {
    let (_, gate) = server.get(&format!("{SHOP}/services/gate")).await;
    let fields = [
        "/clusterIP",
        "/ports/0/nodePort",
        "/ports/1/nodePort",
        "/healthCheckNodePort",
    ];
    fields.map(|field| gate["spec"].pointer(field).unwrap().clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn recreated_service_loses_only_the_claim_that_is_taken_and_says_so() {
    let server = shop(&[]).await;
    let services = format!("{SHOP}/services");
    let ports = json!([{"name": "a", "port": 80}, {"name": "b", "port": 443}]);
    let spec = json!({"type": "LoadBalancer", "externalTrafficPolicy": "Local", "ports": ports});
    put(
        &server,
        &services,
        json!({"metadata": {"name": "gate"}, "spec": spec}),
    )
    .await;
    let (was, at) = (gate(&server).await, newest(&server).await);
    let asked =
        json!({"at": at.to_string(), "namespace": "shop", "resource": "services", "name": "gate"});

    for (taken, value) in was.iter().enumerate() {
        delete(&server, "gate").await;
        let (spec, claim) = match taken {
            0 => (
                json!({"clusterIP": value, "ports": [{"port": 80}]}),
                "cluster IP",
            ),
            _ => (
                json!({"type": "NodePort", "ports": [{"port": 80, "nodePort": value}]}),
                "node port",
            ),
        };
        put(
            &server,
            &services,
            json!({"metadata": {"name": "other"}, "spec": spec}),
        )
        .await;
        let done = restore(&server, asked.clone()).await;
        assert_eq!(items(&done), ["created services/gate"], "{done}");
        let now = gate(&server).await;
        for field in 0..was.len() {
            assert_eq!(now[field] == was[field], field != taken, "{was:?} {now:?}");
        }
        let [old, new] = [value, &now[taken]].map(|value| value.to_string().replace('"', ""));
        let warning = [format!(
            "services/shop/gate: it has {claim} {new} instead of {claim} {old} (taken, or out of range)"
        )];
        assert_eq!(notes(&done["warnings"]), warning);

        // A second restore changes nothing while the claim is taken, and gives it back once it is free.
        let again = restore(&server, asked.clone()).await;
        assert_eq!((&again["items"], &again["left"]), (&json!([]), &json!([])));
        assert_eq!(notes(&again["warnings"]), warning);
        delete(&server, "other").await;
        let again = restore(&server, asked.clone()).await;
        assert_eq!(again["warnings"], json!([]));
        assert_eq!(gate(&server).await, was);
    }
}
