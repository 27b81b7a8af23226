//! The leader's or a follower's wall clock jumps by an hour in either direction. The log's clock does not, so no timeout fires early or late.

use super::{Stage, done, play};
use crate::fakes::EPOCH_MS;
use crate::workload::prepare;
use eventstore::{Actor, Body, Cause, Change, Event, EventKind, Intent, Key, Mutation};
use futures::future::join_all;
use http::Method;
use replica::{Draft, ProposeError, Replica};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const HOUR_MS: i64 = 3_600_000;
const NODES: u32 = 3;
const PODS: &str = "/api/v1/namespaces/default/pods";
const EVENTS: &str = "/api/v1/namespaces/default/events";
const MEMBERS: &str = "/reckon/v1/members";

/// Name and uid of each pod.
async fn pods(stage: &Stage) -> BTreeSet<String> {
    let pods = done(stage.ask(0, Method::GET, PODS, None).await);
    let items = pods["items"].as_array().unwrap().iter();
    items
        .map(|pod| pod["metadata"]["uid"].to_string())
        .collect()
}

fn all_ready(nodes: &Value) -> bool {
    let nodes = nodes["items"].as_array().unwrap();
    let ready = |node: &Value| {
        let conditions = node["status"]["conditions"].as_array();
        conditions.is_some_and(|conditions| {
            conditions
                .iter()
                .any(|one| one["type"] == "Ready" && one["status"] == "True")
        })
    };
    nodes.len() == NODES as usize && nodes.iter().all(ready)
}

/// Follows the history from a revision on: no session is lost in it, and stamps are about what the time really is.
fn check_history(stage: &Stage, from: u64, began: Instant) -> u64 {
    let store = stage.replica(0).store();
    let upto = store.view().revision;
    for event in store.events(from + 1..=upto, usize::MAX).unwrap() {
        let lost = matches!(event.envelope.happened, EventKind::SessionLost { .. });
        assert!(!lost, "a session is lost: {event:?}");
    }
    check_stamps(stage, from, began)
}

/// From a revision on they grow, and end at about what the time really is.
fn check_stamps(stage: &Stage, from: u64, began: Instant) -> u64 {
    let store = stage.replica(0).store();
    let upto = store.view().revision;
    let events = store.events(from + 1..=upto, usize::MAX).unwrap();
    let times: Vec<_> = events.iter().map(|event| event.envelope.time).collect();
    assert!(times.is_sorted(), "{times:?}");
    let real = EPOCH_MS + began.elapsed().as_millis() as i64;
    let stamped = times.last().map_or(real, |last| last.ms());
    assert!(
        stamped <= real + 5_000,
        "stamped {} ms too late",
        stamped - real
    );
    let off = stage.replica(0).now().ms() - real;
    assert!(off.abs() < 5_000, "the log's clock is {off} ms off");
    upto
}

#[test]
fn nothing_ends_early_or_late_by_it() {
    play(async {
        let began = Instant::now();
        let stage = Stage::set(NODES, None).await;
        prepare(
            &stage.cluster.fronts,
            &stage.cluster.net,
            &stage.cluster.names(),
        )
        .await;
        let nodes = "/api/v1/nodes";
        stage
            .until("all nodes ready and all pods there", 60, async || {
                let ready = all_ready(&done(stage.ask(0, Method::GET, nodes, None).await));
                (ready && pods(&stage).await.len() == 6).then_some(())
            })
            .await;
        let (before, mut read) = (pods(&stage).await, stage.replica(0).view().revision);
        let sessions: Vec<_> = stage
            .replica(0)
            .view()
            .sessions()
            .map(|(_, s)| s.epoch)
            .collect();
        let mut number = 0;
        for off_ms in [HOUR_MS, -HOUR_MS] {
            for leads in [true, false] {
                let leader = stage.leader().unwrap();
                let jumps = if leads { leader } else { stage.followers()[0] };
                stage.cluster.servers[jumps].clock.set_off(off_ms);
                // Long past the grace, with writes all the while.
                for _ in 0..40 {
                    sleep(Duration::from_secs(1)).await;
                    number += 1;
                    done(stage.create(jumps, &format!("map-{number}")).await);
                    let key = Key::new("configmaps", "default", format!("map-{number}"));
                    let made = stage
                        .replica(jumps)
                        .view()
                        .get(&key)
                        .unwrap()
                        .stamps
                        .created;
                    let real = (EPOCH_MS + began.elapsed().as_millis() as i64) / 1_000;
                    assert!((made.s() - real).abs() <= 3, "stamped {made}, it is {real}");
                }
                // The clock that is off says so, and no other.
                for server in 0..3 {
                    let off = stage
                        .replica(server)
                        .node()
                        .measured()
                        .clock_off_ms
                        .unwrap();
                    let want = if server == jumps { off_ms } else { 0 };
                    assert!(
                        (off - want).abs() < 3_000,
                        "{server}: {off} ms off, not {want}"
                    );
                    let warned = stage.status(server).warnings;
                    assert_eq!(warned.len(), usize::from(server == jumps), "{warned:?}");
                }
                // Whoever leads next goes on where the other was, and be it with the clock that is off.
                let next = if leads { stage.followers()[0] } else { jumps };
                let id = stage.status(next).id;
                let node = stage.replica(leader).node();
                node.transfer_leadership(Some(id)).await.unwrap();
                sleep(Duration::from_secs(20)).await;
                read = check_history(&stage, read, began);
                stage.cluster.servers[jumps].clock.set_off(0);
                sleep(Duration::from_secs(20)).await;
                read = check_history(&stage, read, began);
            }
        }
        assert!(all_ready(&done(
            stage.ask(0, Method::GET, nodes, None).await
        )));
        assert_eq!(pods(&stage).await, before, "pods were replaced");
        let after: Vec<_> = stage
            .replica(0)
            .view()
            .sessions()
            .map(|(_, s)| s.epoch)
            .collect();
        assert_eq!(after, sessions, "sessions were opened anew");
    });
}

/// An Event is kept for an hour, and a token to join with is good for ten minutes here.
#[test]
fn an_hour_ahead_ends_no_event_and_no_token() {
    play(async {
        let stage = Stage::set(0, None).await;
        for (leads, name) in [(true, "server-4"), (false, "server-5")] {
            let event =
                json!({"metadata": {"name": name}, "involvedObject": {"namespace": "default"}});
            done(stage.ask(0, Method::POST, EVENTS, Some(&event)).await);
            let server =
                json!({"name": name, "address": format!("{name}:6443"), "ttlSeconds": 600});
            let invited = done(stage.ask(0, Method::POST, MEMBERS, Some(&server)).await);

            let leader = stage.leader().unwrap();
            let jumps = if leads { leader } else { stage.followers()[0] };
            stage.cluster.servers[jumps].clock.set_off(HOUR_MS);
            if !leads {
                let id = stage.status(jumps).id;
                let node = stage.replica(leader).node();
                node.transfer_leadership(Some(id)).await.unwrap();
            }
            sleep(Duration::from_secs(40)).await;
            assert_eq!(stage.leader(), Some(jumps));
            let path = format!("{EVENTS}/{name}");
            done(stage.ask(jumps, Method::GET, &path, None).await);
            let (path, token) = ("/reckon/v1/join", json!({"token": invited["token"]}));
            let place = done(stage.ask(jumps, Method::POST, path, Some(&token)).await);
            assert_eq!(place["name"], name);
            stage.cluster.servers[jumps].clock.set_off(0);
        }
    });
}

/// Comes so long after the start, and reads nothing first, which only a leader's word would allow.
async fn comes(replica: &Replica, after_ms: u64) -> Result<Arc<Event>, ProposeError> {
    sleep(Duration::from_millis(after_ms)).await;
    let actor = Actor::Server {
        name: replica.name().into(),
    };
    let name = format!("of-{}", replica.name());
    let change = Change {
        key: Key::new("configmaps", "default", name.as_str()),
        what: Mutation::Put {
            body: Body::cut(&json!({"metadata": {"name": name, "namespace": "default"}})).unwrap(),
            delete_grace_s: None,
        },
    };
    let draft = Draft::objects(Intent::Update, Vec::new(), vec![change]);
    let deadline = Instant::now() + Duration::from_secs(10);
    replica
        .propose(
            &mut replica.request(actor, Cause::default()),
            draft,
            deadline,
        )
        .await
}

/// Nobody has heard a leader then, whose clock he could go on with, and agents and clients ask for writes at once.
#[test]
fn a_wrong_clock_stamps_nothing_after_all_were_away() {
    play(async {
        let began = Instant::now();
        let mut stage = Stage::set(NODES, None).await;
        let mut read = stage.replica(0).view().revision;
        // The first server stands for election first.
        for (off_ms, server) in [(HOUR_MS, 0), (-HOUR_MS, 0), (HOUR_MS, 1), (-HOUR_MS, 2)] {
            (0..3).for_each(|server| stage.cluster.crash(server));
            sleep(Duration::from_secs(60)).await;
            stage.cluster.servers[server].clock.set_off(off_ms);
            for server in 0..3 {
                stage.cluster.start(server).await.unwrap();
            }
            // Some while the first is elected, and has yet to hear from the others.
            let coming = (0..300).map(|number| comes(stage.replica(number % 3), number as u64 / 3));
            for result in join_all(coming).await {
                result.unwrap();
            }
            sleep(Duration::from_secs(20)).await;
            let real = EPOCH_MS + began.elapsed().as_millis() as i64;
            let off = stage.replica(0).now().ms() - real;
            assert!(off.abs() < 5_000, "{off_ms} of {server}: {off} ms off");
            read = check_stamps(&stage, read, began);
            stage.cluster.servers[server].clock.set_off(0);
        }
    });
}
