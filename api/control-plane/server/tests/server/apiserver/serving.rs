//! What a server answers for itself: whether it is there, and how much it takes.

use crate::harness::{
    MAPS, Place, Server, Setup, cluster_of, lead, map, server, server_with, start,
};
use replica::QueueLimits;
use seams::MemoryHub;
use serde_json::json;
use std::time::Duration;

/// Callers may name any number.
#[tokio::test(start_paused = true)]
async fn a_number_of_any_size_is_answered() {
    let server = server().await;
    let (signed, unsigned) = (i64::MAX, u64::MAX);
    let watch = format!("{MAPS}?watch=1&timeoutSeconds={signed}");
    drop(server.open(&watch).await);
    for (query, code) in [
        (format!("timeoutSeconds={signed}"), 200),
        (format!("limit={signed}"), 200),
        (format!("timeout={unsigned}"), 200),
        (format!("timeout={unsigned}h"), 400),
        (format!("resourceVersion={unsigned}"), 504),
    ] {
        let (found, answer) = server.get(&format!("{MAPS}?{query}")).await;
        assert_eq!(found, code, "{query}: {answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_api_has_a_service_of_its_own() {
    let server = server().await;
    let path = "/api/v1/namespaces/default/services/kubernetes";
    let mut found = server.get(path).await;
    for _ in 0..100 {
        if found.0 == 200 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
        found = server.get(path).await;
    }
    let (code, service) = found;
    assert_eq!(
        (code, &service["spec"]["clusterIP"]),
        (200, &json!("10.96.0.1")),
        "{service}"
    );
    assert_eq!(service["spec"]["ports"][0]["targetPort"], json!(6443));
    let taken = json!({"metadata": {"name": "s"}, "spec": {"clusterIP": "10.96.0.1", "ports": [{"port": 80}]}});
    let (code, refused) = server
        .json("POST", "/api/v1/namespaces/default/services", taken)
        .await;
    assert_eq!(code, 422, "{refused}");
    // What is there already can be written as it is: the first objects are such as the API would have made.
    let (code, written) = server.json("PUT", path, service.clone()).await;
    assert_eq!(code, 200, "{written}");
    assert_eq!(written["spec"], service["spec"]);
}

/// Who balances load asks `healthz`, and must send nobody here; who looks after processes asks `livez`, and must not start it again.
#[tokio::test(start_paused = true)]
async fn without_a_majority_a_server_lives_and_is_not_healthy() {
    let both = ["server-1", "server-2"];
    let server = start(Place::first(both[0], &both, &MemoryHub::default())).await;
    let no_leader = "[+]ping ok\n[+]log ok\n[-]leader failed: ";
    // path, code, how the answer begins
    for (path, code, begins) in [
        ("/livez", 200, "ok"),
        (
            "/livez?verbose",
            200,
            "[+]ping ok\n[+]log ok\nlivez check passed\n",
        ),
        ("/healthz", 500, no_leader),
        ("/healthz/leader", 500, "internal server error: "),
        ("/healthz/ping", 200, "ok"),
        ("/healthz?exclude=leader&exclude=namespaces", 200, "ok"),
        ("/readyz", 500, no_leader),
        (
            "/readyz/namespaces",
            500,
            "internal server error: the system namespaces have not been created",
        ),
    ] {
        let (found, answer) = server.get(path).await;
        let text = answer.as_str().unwrap_or_default();
        assert!(
            found == code && text.starts_with(begins),
            "{path}: {found} {answer}"
        );
    }

    let (code, status) = server.get("/livez/leader").await;
    assert_eq!(
        (code, status["message"].as_str()),
        (404, Some("404 page not found"))
    );
}

/// On one thread, so that the queue cannot drain while the writes are admitted, however slow admission is.
#[tokio::test]
async fn a_full_queue_tells_callers_to_come_again() {
    let bytes = QueueLimits {
        // The event with the default roles must fit, and two writes of `check_full` must not.
        bytes: 192 << 10,
        ..QueueLimits::default()
    };
    let proposals = QueueLimits {
        proposals: 2,
        ..QueueLimits::default()
    };
    for limits in [bytes, proposals] {
        let server = server_with(Setup::queueing(limits)).await;
        check_full(&server, "alone").await;
    }
    // A follower's clients: the leader's queue is full, or the follower's own way to the leader.
    for leads_narrow in [true, false] {
        for limits in [bytes, proposals] {
            let setup = |narrow: bool| {
                if narrow {
                    Setup::queueing(limits)
                } else {
                    Setup::default()
                }
            };
            let setups = [leads_narrow, !leads_narrow, !leads_narrow].map(setup);
            let servers = cluster_of(setups.into()).await;
            lead(&servers, 0).await;
            let which = format!("the leader is narrow: {leads_narrow}, {limits:?}");
            check_full(&servers[1], &which).await;
        }
    }
}

/// Of many that write at once through a server, some are told to come again, and what they asked for is not done; the others have it.
async fn check_full(server: &Server, which: &str) {
    const WRITERS: usize = 16;
    let create = |number: usize| async move {
        let name = format!("map-{number}");
        let body = map(&name, &"x".repeat(100 << 10)).to_string();
        let answer = server.exchange("POST", MAPS, "application/json", body.into());
        (name, answer.await)
    };
    let before = server.proposals("too_busy").await;
    let answers = futures::future::join_all((0..WRITERS).map(create)).await;
    let counted = server.proposals("too_busy").await - before;
    let (mut taken, mut refused) = (0, 0);
    for (name, (code, headers, body)) in answers {
        let (there, _) = server.get(&format!("{MAPS}/{name}")).await;
        match code {
            201 => {
                assert_eq!(there, 200, "{name}");
                taken += 1;
            }
            429 => {
                assert_eq!(there, 404, "{name} was refused: {body}");
                assert_eq!(headers["retry-after"], "1");
                assert_eq!(body["reason"], "TooManyRequests", "{body}");
                refused += 1;
            }
            _ => panic!("{code}: {body}"),
        }
    }
    println!("{which}: {taken} taken, {refused} refused");
    assert!(
        taken > 0 && refused > 0,
        "{which}: {taken} taken, {refused} refused"
    );
    assert_eq!(counted, refused, "{which}");
    // It drains within the Retry-After. A follower can answer before the leader has freed the space.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    let (_, (code, _, body)) = create(WRITERS).await;
    assert_eq!(code, 201, "{which}: {body}");
}
