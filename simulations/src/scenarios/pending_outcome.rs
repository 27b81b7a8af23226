//! A write waits for slow disks longer than its caller does. A query for its outcome must not answer that there is none.

use super::{Stage, play, refused};
use crate::workload::Answer;
use eventstore::{Actor, Cause, Command, Intent};
use futures::future::join_all;
use http::{Method, StatusCode};
use replica::{Draft, ProposeError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Each write of log or state. Heartbeats are answered behind it, soon enough for a read.
const A_WRITE_TAKES: Duration = Duration::from_millis(250);
const CALLER_WAITS: Duration = Duration::from_millis(50);
/// It is asked as often as that, all the while until it is done.
const ASKED_EVERY: Duration = Duration::from_millis(20);
const ASKED: u32 = 50;

fn draft(intent: Intent, act: Command) -> Draft {
    Draft {
        intent,
        expectations: Vec::new(),
        act,
    }
}

fn check(rejected_before: bool) {
    play(async {
        let stage = Stage::set(0, None).await;
        // Behind the writes of a new cluster, the proposal would still be queued when its caller leaves, and be dropped.
        sleep(Duration::from_secs(5)).await;
        let leader = stage.leader().unwrap();
        let replica = stage.replica(leader);
        let name = "test".into();
        let mut request = replica.request(Actor::Server { name }, Cause::default());
        let path = format!("/reckon/v1/history?id={}", request.audit_id);
        if rejected_before {
            let name = "nobody".into();
            let draft = draft(Intent::Release, Command::Release { name });
            let deadline = Instant::now() + Duration::from_secs(10);
            let proposed = replica.propose(&mut request, draft, deadline).await;
            assert!(matches!(proposed, Err(ProposeError::Rejected(_))));
        }

        for server in &stage.cluster.servers {
            server.runtime.set_disk_takes(A_WRITE_TAKES);
        }
        let (name, revision) = ("audit".into(), 1);
        let draft = draft(Intent::Hold, Command::Hold { name, revision });
        let deadline = Instant::now() + CALLER_WAITS;
        let proposed = replica.propose(&mut request, draft, deadline).await;
        assert!(matches!(proposed, Err(ProposeError::Unknown(_))));
        let asked = (0..ASKED).map(async |number| {
            sleep(ASKED_EVERY * number).await;
            stage.ask(leader, Method::GET, &path, None).await
        });
        let mut accepted = 0;
        for answer in join_all(asked).await {
            match answer {
                Answer::Done(told) => {
                    assert_eq!(told["outcome"], "accepted", "{told}");
                    accepted += 1;
                }
                Answer::Refused(code, told) => {
                    assert_eq!(code, StatusCode::SERVICE_UNAVAILABLE, "{told}");
                }
                Answer::Unknown => {}
            }
        }
        assert!(accepted > 0);

        // What never was is denied, and leaves no event.
        for server in &stage.cluster.servers {
            server.runtime.set_disk_takes(Duration::ZERO);
        }
        sleep(Duration::from_secs(5)).await;
        let before = replica.view().revision;
        let never = format!("/reckon/v1/history?id={}", uuid::Uuid::from_u128(7));
        let (code, message) = refused(stage.ask(leader, Method::GET, &never, None).await);
        assert_eq!(code, StatusCode::NOT_FOUND, "{message}");
        assert_eq!(replica.view().revision, before);
    });
}

#[test]
fn a_write_that_may_still_be_done_is_not_denied() {
    check(false);
}

#[test]
fn a_try_that_was_rejected_hides_no_later_one() {
    check(true);
}
