//! A write waits for slow disks longer than its caller does. A query for its outcome must not answer that there is none.

use super::{Harness, refused, run_scenario};
use crate::workload::Answer;
use eventstore::{Actor, Cause, Command, Intent};
use futures::future::join_all;
use http::{Method, StatusCode};
use replica::{Draft, ProposeError};
use std::assert_matches;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The latency of each log or state write. Heartbeat responses queue behind it, but still arrive in time for a read.
const WRITE_LATENCY: Duration = Duration::from_millis(250);
const CALLER_TIMEOUT: Duration = Duration::from_millis(50);
/// The outcome is queried at this interval for as long as the write is pending.
const QUERY_INTERVAL: Duration = Duration::from_millis(20);
const QUERIES: u32 = 50;

fn draft(intent: Intent, command: Command) -> Draft {
    Draft {
        intent,
        expectations: Vec::new(),
        command,
    }
}

fn check(rejected_before: bool) {
    run_scenario(async {
        let harness = Harness::start(0, None).await;
        // Let the bootstrap writes finish. Otherwise the proposal would still be queued when its caller times out, and be dropped.
        sleep(Duration::from_secs(5)).await;
        let leader = harness.leader().unwrap();
        let replica = harness.replica(leader);
        let name = "test".into();
        let mut request = replica.request(Actor::Server { name }, Cause::default());
        let path = format!("/reckon/v1/history?id={}", request.audit_id);
        if rejected_before {
            let name = "nobody".into();
            let draft = draft(Intent::Release, Command::Release { name });
            let deadline = Instant::now() + Duration::from_secs(10);
            let proposed = replica.propose(&mut request, draft, deadline).await;
            assert_matches!(proposed, Err(ProposeError::Rejected(_)));
        }

        for server in &harness.cluster.servers {
            server.runtime.set_disk_latency(WRITE_LATENCY);
        }
        let (name, revision) = ("audit".into(), 1);
        let draft = draft(Intent::Hold, Command::Hold { name, revision });
        let deadline = Instant::now() + CALLER_TIMEOUT;
        let proposed = replica.propose(&mut request, draft, deadline).await;
        assert_matches!(proposed, Err(ProposeError::Unknown(_)));
        let queries = (0..QUERIES).map(async |number| {
            sleep(QUERY_INTERVAL * number).await;
            harness.call(leader, Method::GET, &path, None).await
        });
        let mut accepted = 0;
        for answer in join_all(queries).await {
            match answer {
                Answer::Done(body) => {
                    assert_eq!(body["outcome"], "accepted", "{body}");
                    accepted += 1;
                }
                Answer::Refused(code, body) => {
                    assert_eq!(code, StatusCode::SERVICE_UNAVAILABLE, "{body}");
                }
                Answer::Unknown => {}
            }
        }
        assert!(accepted > 0);

        // A query for an unknown id returns 404 and writes no event.
        for server in &harness.cluster.servers {
            server.runtime.set_disk_latency(Duration::ZERO);
        }
        sleep(Duration::from_secs(5)).await;
        let before = replica.view().revision;
        let unknown_id = format!("/reckon/v1/history?id={}", uuid::Uuid::from_u128(7));
        let (code, message) = refused(harness.call(leader, Method::GET, &unknown_id, None).await);
        assert_eq!(code, StatusCode::NOT_FOUND, "{message}");
        assert_eq!(replica.view().revision, before);
    });
}

#[test]
fn pending_write_is_not_reported_as_missing() {
    check(false);
}

#[test]
fn rejected_attempt_does_not_hide_a_pending_retry() {
    check(true);
}
