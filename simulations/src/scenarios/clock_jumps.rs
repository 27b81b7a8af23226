//! Wall clocks jump in either direction. The continuous clock does not, so no timeout fires early or late. Calendar time follows only a
//! majority.

use super::{Harness, done, run_scenario};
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
const FAR_MS: i64 = 400 * 24 * HOUR_MS;
const CLOCK: &str = "/reckon/v1/clock";
const NODES: u32 = 3;
const PODS: &str = "/api/v1/namespaces/default/pods";
const EVENTS: &str = "/api/v1/namespaces/default/events";
const MEMBERS: &str = "/reckon/v1/members";

/// The uids of all pods.
async fn pods(harness: &Harness) -> BTreeSet<String> {
    let pods = done(harness.call(0, Method::GET, PODS, None).await);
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

/// Checks that no session was lost after revision `from`, and checks the timestamps. Returns the last revision checked.
fn check_history(harness: &Harness, from: u64, began: Instant) -> u64 {
    let store = harness.replica(0).store();
    let upto = store.view().revision;
    for event in store.events(from + 1..=upto, usize::MAX).unwrap() {
        let lost = matches!(event.envelope.happened, EventKind::SessionLost { .. });
        assert!(!lost, "a session is lost: {event:?}");
    }
    check_timestamps(harness, from, began)
}

/// Checks that the timestamps after revision `from` never decrease, and that the log's clock is close to the true time. Returns the last
/// revision checked.
fn check_timestamps(harness: &Harness, from: u64, began: Instant) -> u64 {
    let store = harness.replica(0).store();
    let upto = store.view().revision;
    let events = store.events(from + 1..=upto, usize::MAX).unwrap();
    let times: Vec<_> = events.iter().map(|event| event.envelope.time).collect();
    assert!(times.is_sorted(), "{times:?}");
    let real = EPOCH_MS + began.elapsed().as_millis() as i64;
    let stamped = times.last().map_or(real, |last| last.ms());
    assert!(
        stamped <= real + 5_000,
        "the last timestamp is {} ms in the future",
        stamped - real
    );
    let skew = harness.replica(0).now().ms() - real;
    assert!(skew.abs() < 5_000, "the log's clock is {skew} ms off");
    upto
}

#[test]
fn clock_jump_does_not_affect_timeouts_or_timestamps() {
    run_scenario(async {
        let began = Instant::now();
        let harness = Harness::start(NODES, None).await;
        prepare(
            &harness.cluster.frontends,
            &harness.cluster.net,
            &harness.cluster.names(),
        )
        .await;
        let nodes = "/api/v1/nodes";
        harness
            .until(
                "all nodes to be ready and all pods to exist",
                60,
                async || {
                    let ready = all_ready(&done(harness.call(0, Method::GET, nodes, None).await));
                    (ready && pods(&harness).await.len() == 6).then_some(())
                },
            )
            .await;
        let (before, mut checked) = (pods(&harness).await, harness.replica(0).view().revision);
        let sessions: Vec<_> = harness
            .replica(0)
            .view()
            .sessions()
            .map(|(_, s)| s.epoch)
            .collect();
        let mut number = 0;
        for offset_ms in [HOUR_MS, -HOUR_MS] {
            for on_leader in [true, false] {
                let leader = harness.leader().unwrap();
                let skewed = if on_leader {
                    leader
                } else {
                    harness.followers()[0]
                };
                harness.cluster.servers[skewed].clock.set_offset(offset_ms);
                // Keep writing for much longer than the node grace period.
                for _ in 0..40 {
                    sleep(Duration::from_secs(1)).await;
                    number += 1;
                    done(harness.create(skewed, &format!("map-{number}")).await);
                    let key = Key::new("configmaps", "default", format!("map-{number}"));
                    let created = harness
                        .replica(skewed)
                        .view()
                        .get(&key)
                        .unwrap()
                        .stamps
                        .created;
                    let real = (EPOCH_MS + began.elapsed().as_millis() as i64) / 1_000;
                    assert!(
                        (created.s() - real).abs() <= 3,
                        "created at {created}, but the true time is {real}"
                    );
                }
                // Only the server with the wrong clock reports an offset and a warning.
                for server in 0..3 {
                    let skew = harness
                        .replica(server)
                        .node()
                        .metrics()
                        .clock_offset_ms
                        .unwrap();
                    let want = if server == skewed { offset_ms } else { 0 };
                    assert!(
                        (skew - want).abs() < 3_000,
                        "{server}: {skew} ms off, not {want}"
                    );
                    let warned = harness.status(server).warnings;
                    assert_eq!(warned.len(), usize::from(server == skewed), "{warned:?}");
                }
                // The next leader continues the log's clock, even if its own wall clock is wrong.
                let next = if on_leader {
                    harness.followers()[0]
                } else {
                    skewed
                };
                let id = harness.status(next).id;
                let node = harness.replica(leader).node();
                node.transfer_leadership(Some(id)).await.unwrap();
                sleep(Duration::from_secs(20)).await;
                checked = check_history(&harness, checked, began);
                harness.cluster.servers[skewed].clock.set_offset(0);
                sleep(Duration::from_secs(20)).await;
                checked = check_history(&harness, checked, began);
            }
        }
        assert!(all_ready(&done(
            harness.call(0, Method::GET, nodes, None).await
        )));
        assert_eq!(pods(&harness).await, before, "pods were replaced");
        let after: Vec<_> = harness
            .replica(0)
            .view()
            .sessions()
            .map(|(_, s)| s.epoch)
            .collect();
        assert_eq!(after, sessions, "sessions were reopened");
    });
}

/// An Event is retained for an hour, and the join tokens here are valid for ten minutes.
#[test]
fn forward_jump_expires_no_event_or_join_token() {
    run_scenario(async {
        let harness = Harness::start(0, None).await;
        for (on_leader, name) in [(true, "server-4"), (false, "server-5")] {
            let event =
                json!({"metadata": {"name": name}, "involvedObject": {"namespace": "default"}});
            done(harness.call(0, Method::POST, EVENTS, Some(&event)).await);
            let server =
                json!({"name": name, "address": format!("{name}:6443"), "ttlSeconds": 600});
            let invited = done(harness.call(0, Method::POST, MEMBERS, Some(&server)).await);

            let leader = harness.leader().unwrap();
            let skewed = if on_leader {
                leader
            } else {
                harness.followers()[0]
            };
            harness.cluster.servers[skewed].clock.set_offset(HOUR_MS);
            if !on_leader {
                let id = harness.status(skewed).id;
                let node = harness.replica(leader).node();
                node.transfer_leadership(Some(id)).await.unwrap();
            }
            sleep(Duration::from_secs(40)).await;
            assert_eq!(harness.leader(), Some(skewed));
            let path = format!("{EVENTS}/{name}");
            done(harness.call(skewed, Method::GET, &path, None).await);
            let (path, token) = ("/reckon/v1/join", json!({"token": invited["token"]}));
            let response = done(harness.call(skewed, Method::POST, path, Some(&token)).await);
            assert_eq!(response["name"], name);
            harness.cluster.servers[skewed].clock.set_offset(0);
        }
    });
}

/// Proposes a write after a delay. It bypasses the API, whose initial read would wait for a leader.
async fn propose_after(replica: &Replica, after_ms: u64) -> Result<Arc<Event>, ProposeError> {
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

/// After a full outage no server has heard from a leader whose clock it could continue, and agents and clients write at once.
#[test]
fn wrong_clock_is_not_used_after_a_full_outage() {
    run_scenario(async {
        let began = Instant::now();
        let mut harness = Harness::start(NODES, None).await;
        let mut checked = harness.replica(0).view().revision;
        // The first server stands for election first.
        for (offset_ms, server) in [(HOUR_MS, 0), (-HOUR_MS, 0), (HOUR_MS, 1), (-HOUR_MS, 2)] {
            (0..3).for_each(|server| harness.cluster.crash(server));
            sleep(Duration::from_secs(60)).await;
            harness.cluster.servers[server].clock.set_offset(offset_ms);
            for server in 0..3 {
                harness.cluster.start(server).await.unwrap();
            }
            // Some proposals arrive when the leader has just been elected and has not heard from the other servers yet.
            let proposals = (0..300)
                .map(|number| propose_after(harness.replica(number % 3), number as u64 / 3));
            for result in join_all(proposals).await {
                result.unwrap();
            }
            sleep(Duration::from_secs(20)).await;
            let real = EPOCH_MS + began.elapsed().as_millis() as i64;
            let skew = harness.replica(0).now().ms() - real;
            assert!(
                skew.abs() < 5_000,
                "with an offset of {offset_ms} ms on server {server}, the log's clock is {skew} ms off"
            );
            checked = check_timestamps(&harness, checked, began);
            harness.cluster.servers[server].clock.set_offset(0);
        }
    });
}

/// Checks that calendar time is `offset_ms` ahead of the true time on every server.
fn check_calendar(harness: &Harness, began: Instant, offset_ms: i64) {
    let expected = EPOCH_MS + began.elapsed().as_millis() as i64 + offset_ms;
    for server in 0..3 {
        let skew = harness.replica(server).now().ms() - expected;
        assert!(skew.abs() < 2_000, "server {server} is {skew} ms off");
    }
}

fn set_all_clocks(harness: &Harness, offset_ms: i64) {
    let servers = harness.cluster.servers.iter();
    servers.for_each(|server| server.clock.set_offset(offset_ms));
}

#[test]
fn steps_lose_no_session_pod_or_event() {
    run_scenario(async {
        let began = Instant::now();
        let harness = Harness::start(NODES, None).await;
        let cluster = &harness.cluster;
        prepare(&cluster.frontends, &cluster.net, &cluster.names()).await;
        sleep(Duration::from_secs(60)).await;
        let event =
            json!({"metadata": {"name": "kept"}, "involvedObject": {"namespace": "default"}});
        done(harness.call(0, Method::POST, EVENTS, Some(&event)).await);
        let sessions = || {
            let view = harness.replica(0).view();
            Vec::from_iter(view.sessions().map(|(_, session)| session.clone()))
        };
        let before = (pods(&harness).await, sessions());
        assert_eq!(before.0.len(), 6);

        set_all_clocks(&harness, FAR_MS);
        sleep(Duration::from_secs(60)).await;
        check_calendar(&harness, began, FAR_MS);
        set_all_clocks(&harness, 0);
        sleep(Duration::from_secs(10)).await;
        check_calendar(&harness, began, FAR_MS);
        let follower = harness.followers()[0];
        done(
            harness
                .call(follower, Method::POST, CLOCK, Some(&json!({})))
                .await,
        );
        sleep(Duration::from_secs(60)).await;
        check_calendar(&harness, began, 0);

        assert_eq!((pods(&harness).await, sessions()), before);
        done(
            harness
                .call(0, Method::GET, &format!("{EVENTS}/kept"), None)
                .await,
        );
        let steps = harness.replica(0).view().settings.calendar.steps().len();
        assert_eq!(steps, 2);
    });
}

#[test]
#[ignore = "long"]
fn full_long_stop_steps_calendar_time_before_the_first_write_and_does_not_count() {
    run_scenario(async {
        let began = Instant::now();
        let mut harness = Harness::start(0, None).await;
        // An idle cluster records its clock, so that most of this time counts.
        sleep(Duration::from_secs(700)).await;
        let stopped = harness.replica(0).clock();
        (0..3).for_each(|server| harness.cluster.crash(server));
        sleep(Duration::from_secs(700)).await;
        for server in 0..3 {
            harness.cluster.start(server).await.unwrap();
        }
        let proposals =
            (0..300).map(|number| propose_after(harness.replica(number % 3), number as u64 * 5));
        for event in join_all(proposals).await {
            let stamped = event.unwrap().envelope.time;
            assert!(stamped.since_ms(stopped) >= 700_000, "{stamped}");
        }
        check_calendar(&harness, began, 0);
        let counted_ms = harness.replica(0).clock().since_ms(stopped);
        assert!((-310_000..20_000).contains(&counted_ms), "{counted_ms}");
    });
}
