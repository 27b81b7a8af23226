//! A forwarded write is applied exactly once, whichever server is asked again, when the forwarding server or the leader is killed or
//! isolated, or the caller gives up.

use super::{CONFIG_MAPS, Harness, done, run_scenario};
use crate::workload::{Answer, request, send};
use eventstore::{Event, EventKind};
use http::{Method, StatusCode};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Each round injects the fault `STEP_US` later after the write is sent, to hit it on the way to the follower, to the leader, and back.
const ROUNDS: std::ops::Range<u64> = 0..30;
const STEP_US: u64 = 100;
/// Longer than the 5 s timeout of one forwarding attempt, so the follower retries with the same id.
const OUTAGE: Duration = Duration::from_secs(7);

fn fault_delay(round: u64) -> Duration {
    Duration::from_micros(round * STEP_US)
}

/// The events that created ConfigMaps with this name prefix.
fn creations(harness: &Harness, prefix: &str) -> Vec<Arc<Event>> {
    let store = harness.replica(0).store();
    let upto = store.view().revision;
    let events = store.events(1..=upto, usize::MAX).unwrap();
    let creates = |event: &Arc<Event>| {
        matches!(event.envelope.happened, EventKind::Objects(_))
            && event.objects.iter().any(|folded| {
                &*folded.key.resource == "configmaps"
                    && folded.key.name.starts_with(prefix)
                    && folded.before.is_none()
            })
    };
    events.into_iter().filter(creates).collect()
}

/// Creates a ConfigMap with an `Audit-ID` chosen by the client, which might never receive one that the server generates.
fn create_with_audit_id(
    harness: &Harness,
    server: usize,
    audit_id: &str,
    map: &Value,
) -> impl Future<Output = Answer> + use<> {
    let (frontends, net) = (
        harness.cluster.frontends.clone(),
        harness.cluster.net.clone(),
    );
    let mut request = request(&frontends, Method::POST, CONFIG_MAPS, Some(map)).unwrap();
    let audit_id = audit_id.parse().unwrap();
    request.headers_mut().insert("audit-id", audit_id);
    let server = harness.name(server);
    async move { send(&frontends, &net, "client-0", &server, request).await }
}

/// The path that returns a request's outcome.
fn outcome_path(id: &str) -> String {
    format!("/reckon/v1/history?id={id}")
}

/// Checks that every server reports the request's outcome under its id.
async fn check_outcome(harness: &Harness, created: &Event) {
    let path = outcome_path(&created.envelope.id.uuid.to_string());
    for server in 0..3 {
        let outcome = done(harness.call(server, Method::GET, &path, None).await);
        assert_eq!(outcome["outcome"], "accepted", "{outcome}");
        assert_eq!(outcome["revision"], json!(created.revision()), "{outcome}");
    }
}

/// The client gives up and retries on another server. `via_leader`: the first attempt went to the leader. `killed`: the first server
/// crashes.
fn check_client_retry(via_leader: bool, killed: bool) {
    run_scenario(async {
        let mut harness = Harness::start(0, None).await;
        let (mut acknowledged, mut applied) = (0, 0);
        for round in ROUNDS {
            let name = format!("map-{round}");
            let map = json!({"metadata": {"name": name}});
            let (follower, leader) = (harness.followers()[0], harness.leader().unwrap());
            let (first, other) = if via_leader {
                (leader, follower)
            } else {
                (follower, leader)
            };
            let answer = tokio::select! {
                biased;
                answer = create_with_audit_id(&harness, first, &name, &map) => Some(answer),
                () = sleep(fault_delay(round)) => None,
            };
            acknowledged += u64::from(matches!(answer, Some(Answer::Done(_))));
            if killed {
                harness.cluster.crash(first);
            }
            sleep(Duration::from_secs(1)).await;
            // The outcome reported for the audit id must agree with whether the object exists.
            let outcome = harness
                .call(other, Method::GET, &outcome_path(&name), None)
                .await;
            let is_accepted = match outcome {
                Answer::Done(outcome) => outcome["outcome"] == "accepted",
                Answer::Refused(StatusCode::NOT_FOUND, _) => false,
                answer => panic!("{answer}"),
            };
            let is_found = match harness.create(other, &name).await {
                Answer::Done(_) => false,
                Answer::Refused(StatusCode::CONFLICT, _) => true,
                answer => panic!("{answer}"),
            };
            assert_eq!(is_accepted, is_found, "{name}");
            applied += u64::from(is_found);
            if killed {
                harness.cluster.start_with_retries(first).await;
            }
            sleep(Duration::from_secs(2)).await;
        }
        println!(
            "{acknowledged} writes were acknowledged before the fault, {applied} were applied"
        );
        // The fault hit both before and after the commit.
        assert!(
            applied > acknowledged && applied < ROUNDS.end,
            "{acknowledged} acknowledged, {applied} applied"
        );
        for round in ROUNDS {
            let created = creations(&harness, &format!("map-{round}"));
            let exactly = |event: &&Arc<Event>| {
                let name = format!("map-{round}");
                event.objects.iter().any(|folded| *folded.key.name == *name)
            };
            let created: Vec<_> = created.iter().filter(exactly).collect();
            assert_eq!(created.len(), 1, "map-{round}");
            check_outcome(&harness, created[0]).await;
        }
    });
}

#[test]
fn client_retries_after_the_follower_crashes() {
    check_client_retry(false, true);
}

#[test]
fn client_retries_after_the_leader_crashes() {
    check_client_retry(true, true);
}

/// Only the client's connection breaks.
#[test]
fn client_retries_after_its_connection_breaks() {
    check_client_retry(false, false);
}

/// Whether the request has no outcome yet. If so, the response must say that it may still be applied.
async fn is_not_known_yet(harness: &Harness, server: usize, id: &str) -> bool {
    match harness
        .call(server, Method::GET, &outcome_path(id), None)
        .await
    {
        Answer::Done(outcome) => {
            assert_eq!(outcome["outcome"], "accepted", "{outcome}");
            false
        }
        Answer::Refused(StatusCode::NOT_FOUND, status) => {
            let message = status["message"].as_str().unwrap();
            let until = "may still apply it up to 60 s after it was sent";
            assert!(message.contains(until), "{message}");
            true
        }
        answer => panic!("{answer}"),
    }
}

/// The client keeps waiting while its follower is partitioned or the leader is killed.
fn check_follower_retry(leader_killed: bool) {
    run_scenario(async {
        let mut harness = Harness::start(0, None).await;
        let mut pending = 0;
        for round in ROUNDS {
            // With `generateName`, a write that is applied twice creates two objects.
            let prefix = format!("made-{round}-");
            let map = json!({"metadata": {"generateName": prefix}});
            let (followers, leader) = (harness.followers(), harness.leader().unwrap());
            let response =
                tokio::spawn(create_with_audit_id(&harness, followers[0], &prefix, &map));
            sleep(fault_delay(round)).await;
            if leader_killed {
                harness.cluster.crash(leader);
            } else {
                harness.cut_off(followers[0]);
                pending += u64::from(is_not_known_yet(&harness, followers[1], &prefix).await);
            }
            sleep(OUTAGE).await;
            if leader_killed {
                harness.cluster.start_with_retries(leader).await;
            } else {
                harness.cluster.net.heal();
            }
            let has_majority = async || {
                (0..3)
                    .all(|it| !harness.replica(it).is_majority_lost())
                    .then_some(())
            };
            harness.until("a majority", 10, has_majority).await;
            sleep(Duration::from_secs(2)).await;
            let object = done(response.await.unwrap());
            let created = creations(&harness, &prefix);
            assert_eq!(created.len(), 1, "{prefix}");
            let revision = object["metadata"]["resourceVersion"].as_str().unwrap();
            assert_eq!(revision, created[0].revision().to_string());
            check_outcome(&harness, &created[0]).await;
        }
        println!("{pending} writes were applied after another server had reported no outcome yet");
        assert!(pending > 0 || leader_killed);
    });
}

#[test]
fn follower_retries_after_a_partition() {
    check_follower_retry(false);
}

#[test]
fn follower_retries_after_the_leader_crashes() {
    check_follower_retry(true);
}

/// The leader confirms that it has queued the write, and transfers leadership before appending it.
#[test]
fn queued_writes_reach_the_new_leader_promptly_after_a_transfer() {
    run_scenario(async {
        let harness = Harness::start(0, None).await;
        for round in 0..40 {
            let leader = harness.replica(harness.leader().unwrap()).node();
            let follower = harness.followers()[round as usize % 2];
            let transferred = async {
                leader.transfer_leadership(None).await.unwrap();
                Instant::now()
            };
            let written = async {
                sleep(Duration::from_millis(round / 4)).await;
                done(harness.create(follower, &format!("handed-{round}")).await);
                Instant::now()
            };
            let (transferred, written) = tokio::join!(transferred, written);
            let late = written.saturating_duration_since(transferred);
            assert!(late <= Duration::from_millis(50), "{round}: {late:?}");
            sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(creations(&harness, "handed-").len(), 40);
    });
}
