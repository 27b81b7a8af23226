//! Quotas and disruption budgets stay exact while clients of three servers and the controllers write at once.

use super::*;
use crate::harness::cluster;
use futures::future::join_all;

const QUOTAS: &str = "/api/v1/namespaces/default/resourcequotas";
const BUDGETS: &str = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";
const CLIENTS: usize = 64;

/// No scheduler takes these pods, so only the test changes them.
fn spec() -> Value {
    pod_spec(&json!({"schedulerName": "none"}))
}

async fn patch(server: &Server, path: &str, patch: Value) {
    let (code, answer) = server.json("PATCH", path, patch).await;
    assert_eq!(code, 200, "{path}: {answer}");
}

async fn wait_until(server: &Server, path: &str, pointer: &str, value: Value) {
    let pick = |object: &Value| (object.pointer(pointer) == Some(&value)).then_some(Value::Null);
    wait_for(server, path, pick).await;
}

async fn pod_count(server: &Server) -> usize {
    server.get(PODS).await.1["items"].as_array().unwrap().len()
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_creates_take_exactly_the_quota() {
    let servers = cluster(3).await;
    let (first, quota) = (&servers[0], format!("{QUOTAS}/q"));
    let hard = |pods: usize| json!({"metadata": {"name": "q"}, "spec": {"hard": {"pods": pods.to_string()}}});
    create(first, QUOTAS, hard(100)).await;
    create(first, &format!("{PODS}?dryRun=All"), pod("dry", &spec())).await;
    create(first, REPLICA_SETS, replica_set("web", 20, &spec())).await;
    let clients = (0..CLIENTS).map(async |client| {
        let (server, mut created) = (&servers[client % 3], 0);
        for attempt in 0..2 {
            let pod = pod(&format!("p-{client}-{attempt}"), &spec());
            let (code, answer) = server.json("POST", PODS, pod).await;
            let message = answer["message"].as_str().unwrap_or_default();
            assert!(
                code == 201 || message.ends_with("used: pods=100, limited: pods=100"),
                "{answer}"
            );
            created += usize::from(code == 201);
        }
        created
    });
    let created: usize = join_all(clients).await.into_iter().sum();
    assert_eq!(pod_count(first).await, 100);
    pods_of(first, "web", 100 - created).await;
    assert_eq!(first.get(&quota).await.1["status"]["used"]["pods"], "100");

    // A blocked ReplicaSet takes exactly what a higher quota adds, and then what a deletion releases.
    create(first, REPLICA_SETS, replica_set("big", 200, &spec())).await;
    assert!(
        replica_failure(first, "big")
            .await
            .contains("exceeded quota: q")
    );
    patch(first, &quota, hard(150)).await;
    wait_until(first, &quota, "/status/used/pods", json!("150")).await;
    assert_eq!(pod_count(first).await, 150);
    let (code, answer) = first
        .json("DELETE", &format!("{REPLICA_SETS}/web"), json!({}))
        .await;
    assert_eq!(code, 200, "{answer}");
    pods_of(first, "big", 150 - created).await;
    assert_eq!(pod_count(first).await, 150);
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_evictions_take_no_more_than_the_budget_allows() {
    let servers = cluster(3).await;
    let (first, budget) = (&servers[0], format!("{BUDGETS}/b"));
    let set_ready = async |number: usize, ready: &str| {
        let status =
            json!({"phase": "Running", "conditions": [{"type": "Ready", "status": ready}]});
        patch(
            first,
            &format!("{PODS}/p{number}/status"),
            json!({"status": status}),
        )
        .await;
    };
    let evict = async |number: usize, options: Value| {
        let eviction =
            json!({"metadata": {"name": format!("p{number}")}, "deleteOptions": options});
        let path = format!("{PODS}/p{number}/eviction");
        servers[number % 3].json("POST", &path, eviction).await.0
    };
    join_all((0..24).map(async |number| {
        create(first, PODS, pod(&format!("p{number}"), &spec())).await;
        set_ready(number, "True").await;
    }))
    .await;
    let wanted = json!({"metadata": {"name": "b"}, "spec": {"minAvailable": 14, "selector": {}}});
    create(first, BUDGETS, wanted).await;
    wait_until(first, &budget, "/status/disruptionsAllowed", json!(10)).await;
    // Neither of these charges the budget.
    assert_eq!(evict(0, json!({"dryRun": ["All"]})).await, 201);
    assert_eq!(
        evict(0, json!({"preconditions": {"uid": "another"}})).await,
        409
    );

    // The evictions start before the controller can have counted these two out.
    join_all([22, 23].map(|number| set_ready(number, "False"))).await;
    let codes = join_all((0..22).map(|number| evict(number, json!({})))).await;
    let count = |wanted: u16| codes.iter().filter(|code| **code == wanted).count();
    assert_eq!((count(201), count(429)), (8, 14), "{codes:?}");
    assert_eq!(pod_count(first).await, 16);
    wait_until(first, &budget, "/status/currentHealthy", json!(14)).await;

    // A status that allows too much, as a stale one would, lets no eviction through.
    let left = codes.iter().position(|code| *code == 429).unwrap();
    let stale = json!({"status": {"disruptionsAllowed": 5}});
    let status = format!("{budget}/status");
    for _ in 0..10 {
        let patched = patch(first, &status, stale.clone());
        assert_eq!(tokio::join!(patched, evict(left, json!({}))).1, 429);
    }
}
