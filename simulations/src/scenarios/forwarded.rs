//! A forwarded write is applied exactly once, whichever server is asked again, when the forwarding server or the leader is killed or
//! isolated, or the caller gives up.

use super::{MAPS, Stage, done, play};
use crate::workload::{Answer, request, send};
use eventstore::{Event, EventKind};
use http::{Method, StatusCode};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// It strikes so long after a write was sent, one round each: on the way to the follower, to the leader, and back.
const STRIKES_AFTER_US: std::ops::Range<u64> = 0..30;
const STEP_US: u64 = 100;
/// Longer than a follower waits for one try to forward, which is 5 s: it asks again under the same id.
const CUT_OFF: Duration = Duration::from_secs(7);

fn strikes_after(round: u64) -> Duration {
    Duration::from_micros(round * STEP_US)
}

/// The events that brought ConfigMaps to life whose names begin so.
fn creations(stage: &Stage, prefix: &str) -> Vec<Arc<Event>> {
    let store = stage.replica(0).store();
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

/// Creates a ConfigMap by a request that has a name, for its caller may never hear how the server calls it.
fn create_called(
    stage: &Stage,
    server: usize,
    called: &str,
    map: &Value,
) -> impl Future<Output = Answer> + use<> {
    let (fronts, net) = (stage.cluster.fronts.clone(), stage.cluster.net.clone());
    let mut request = request(&fronts, Method::POST, MAPS, Some(map)).unwrap();
    let called = called.parse().unwrap();
    request.headers_mut().insert("audit-id", called);
    let server = stage.name(server);
    async move { send(&fronts, &net, "client-0", &server, request).await }
}

/// Where it is told what came of a request.
fn told(id: &str) -> String {
    format!("/reckon/v1/history?id={id}")
}

/// What became of a request is told under its id, on every server.
async fn check_told(stage: &Stage, created: &Event) {
    let path = told(&created.envelope.id.uuid.to_string());
    for server in 0..3 {
        let told = done(stage.ask(server, Method::GET, &path, None).await);
        assert_eq!(told["outcome"], "accepted", "{told}");
        assert_eq!(told["revision"], json!(created.revision()), "{told}");
    }
}

/// Its caller gives up, and asks again elsewhere. `of_leader`: it had asked the leader itself.
fn check_given_up(of_leader: bool, killed: bool) {
    play(async {
        let mut stage = Stage::set(0, None).await;
        let (mut answered, mut found_done) = (0, 0);
        for round in STRIKES_AFTER_US {
            let name = format!("map-{round}");
            let map = json!({"metadata": {"name": name}});
            let (follower, leader) = (stage.followers()[0], stage.leader().unwrap());
            let (first, other) = match of_leader {
                true => (leader, follower),
                false => (follower, leader),
            };
            let answer = tokio::select! {
                biased;
                answer = create_called(&stage, first, &name, &map) => Some(answer),
                () = sleep(strikes_after(round)) => None,
            };
            answered += u64::from(matches!(answer, Some(Answer::Done(_))));
            if killed {
                stage.cluster.crash(first);
            }
            sleep(Duration::from_secs(1)).await;
            // Asked by the name that it gave its request, and found so.
            let told = stage.ask(other, Method::GET, &told(&name), None).await;
            let is_told = match told {
                Answer::Done(told) => told["outcome"] == "accepted",
                Answer::Refused(StatusCode::NOT_FOUND, _) => false,
                answer => panic!("{answer}"),
            };
            let is_found = match stage.create(other, &name).await {
                Answer::Done(_) => false,
                Answer::Refused(StatusCode::CONFLICT, _) => true,
                answer => panic!("{answer}"),
            };
            assert_eq!(is_told, is_found, "{name}");
            found_done += u64::from(is_found);
            if killed {
                stage.cluster.start_at_last(first).await;
            }
            sleep(Duration::from_secs(2)).await;
        }
        println!("{answered} were answered before it struck, {found_done} were found done");
        // It struck on both sides of the commit.
        assert!(
            found_done > answered && found_done < STRIKES_AFTER_US.end,
            "{answered} answered, {found_done} done"
        );
        for round in STRIKES_AFTER_US {
            let created = creations(&stage, &format!("map-{round}"));
            let exactly = |event: &&Arc<Event>| {
                let name = format!("map-{round}");
                event.objects.iter().any(|folded| *folded.key.name == *name)
            };
            let created: Vec<_> = created.iter().filter(exactly).collect();
            assert_eq!(created.len(), 1, "map-{round}");
            check_told(&stage, created[0]).await;
        }
    });
}

#[test]
fn killed_and_asked_again_elsewhere() {
    check_given_up(false, true);
}

#[test]
fn killed_as_the_leader_and_asked_again_elsewhere() {
    check_given_up(true, true);
}

/// The connection to its caller is cut, and nothing else.
#[test]
fn left_alone_and_asked_again_elsewhere() {
    check_given_up(false, false);
}

/// Who asks what came of a request that may still be done is not told that it never will be. Whether nothing had come of it yet.
async fn is_not_known_yet(stage: &Stage, server: usize, id: &str) -> bool {
    match stage.ask(server, Method::GET, &told(id), None).await {
        Answer::Done(told) => {
            assert_eq!(told["outcome"], "accepted", "{told}");
            false
        }
        Answer::Refused(StatusCode::NOT_FOUND, status) => {
            let said = status["message"].as_str().unwrap();
            let until = "may still apply it up to 60 s after it was sent";
            assert!(said.contains(until), "{said}");
            true
        }
        answer => panic!("{answer}"),
    }
}

/// Its caller waits, while the follower that it asked is cut off, or the leader is killed.
fn check_waited_for(leader_killed: bool) {
    play(async {
        let mut stage = Stage::set(0, None).await;
        let mut not_yet = 0;
        for round in STRIKES_AFTER_US {
            // Each creation that is accepted makes another object: two would show.
            let prefix = format!("made-{round}-");
            let map = json!({"metadata": {"generateName": prefix}});
            let (followers, leader) = (stage.followers(), stage.leader().unwrap());
            let asked = tokio::spawn(create_called(&stage, followers[0], &prefix, &map));
            sleep(strikes_after(round)).await;
            if leader_killed {
                stage.cluster.crash(leader);
            } else {
                stage.cut_off(followers[0]);
                not_yet += u64::from(is_not_known_yet(&stage, followers[1], &prefix).await);
            }
            sleep(CUT_OFF).await;
            if leader_killed {
                stage.cluster.start_at_last(leader).await;
                sleep(Duration::from_secs(2)).await;
            } else {
                stage.cluster.net.heal();
            }
            let made = done(asked.await.unwrap());
            let created = creations(&stage, &prefix);
            assert_eq!(created.len(), 1, "{prefix}");
            let revision = made["metadata"]["resourceVersion"].as_str().unwrap();
            assert_eq!(revision, created[0].revision().to_string());
            check_told(&stage, &created[0]).await;
        }
        println!("{not_yet} were done after another server had been asked for them");
        assert!(not_yet > 0 || leader_killed);
    });
}

#[test]
fn cut_off_and_asking_again_itself() {
    check_waited_for(false);
}

#[test]
fn asking_again_itself_after_the_leader_was_killed() {
    check_waited_for(true);
}

/// The leader has said that it has the write in its queue, and hands over before it has appended it.
#[test]
fn what_a_leader_that_leaves_had_queued_goes_to_the_next_at_once() {
    play(async {
        let stage = Stage::set(0, None).await;
        for round in 0..40 {
            let leader = stage.replica(stage.leader().unwrap()).node();
            let follower = stage.followers()[round as usize % 2];
            let handed = async {
                leader.transfer_leadership(None).await.unwrap();
                Instant::now()
            };
            let written = async {
                sleep(Duration::from_millis(round / 4)).await;
                done(stage.create(follower, &format!("handed-{round}")).await);
                Instant::now()
            };
            let (handed, written) = tokio::join!(handed, written);
            let late = written.saturating_duration_since(handed);
            assert!(late <= Duration::from_millis(50), "{round}: {late:?}");
            sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(creations(&stage, "handed-").len(), 40);
    });
}
