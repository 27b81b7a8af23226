//! A server whose apply goes wrong detects that its history differs from the others', and stops serving.

use super::{CONFIG_MAPS, Harness, done, refused, run_scenario};
use crate::workload::Answer;
use eventstore::{Command, Entry, Position, Time};
use http::{Method, StatusCode};
use replica::Tamper;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Digests are compared every 2 s, and the compared revision may be two rounds old.
const FENCED_WITHIN_S: u64 = 10;
const DIFFERING: &str = "reckon_digest_checks_total{result=\"differing\"} ";
const UNCLEAR: &str = "reckon_digest_unclear ";

/// Once `enabled` is set, the server applies object changes with a timestamp that is 1 ms late.
fn diverge_when(enabled: &Arc<AtomicBool>) -> Tamper {
    let enabled = enabled.clone();
    Arc::new(move |_: Position, entry: &mut Entry| {
        let changes =
            |proposal: &eventstore::Proposal| matches!(proposal.command, Command::Objects(_));
        if enabled.load(Ordering::Relaxed) && entry.proposals.iter().any(changes) {
            entry.clock = Time::from_ms(entry.clock.ms() + 1);
        }
    })
}

/// The value of a sample in a server's `/metrics`.
async fn metric(harness: &Harness, server: usize, sample: &str) -> u64 {
    let page = done(harness.call(server, Method::GET, "/metrics", None).await);
    let mut lines = page.as_str().unwrap().lines();
    let value = lines.find_map(|line| line.strip_prefix(sample)?.trim().parse().ok());
    value.unwrap_or_else(|| panic!("{sample} is not in {page}"))
}

/// `on_leader`: whether the diverging server is the leader.
fn check(on_leader: bool) {
    run_scenario(async {
        let enabled = Arc::new(AtomicBool::new(false));
        let mut harness = Harness::start(2, Some((2, diverge_when(&enabled)))).await;
        let to = if on_leader { 2 } else { 0 };
        let id = harness.status(to).id;
        if harness.leader() != Some(to) {
            let leader = harness.replica(harness.leader().unwrap());
            leader.node().transfer_leadership(Some(id)).await.unwrap();
        }
        sleep(Duration::from_secs(30)).await;
        for server in 0..3 {
            assert_eq!(
                harness.replica(server).fenced(),
                None,
                "fenced before any divergence"
            );
            assert_eq!(metric(&harness, server, DIFFERING).await, 0);
        }

        enabled.store(true, Ordering::Relaxed);
        done(harness.create(0, "the-first-that-differs").await);
        let diverged_at = Instant::now();
        // This watch lasts ten minutes unless fencing ends it.
        let path = format!("{CONFIG_MAPS}?watch=1&timeoutSeconds=600");
        let watching = harness.call(2, Method::GET, &path, None);
        let fenced = harness.until("the server to be fenced", FENCED_WITHIN_S, async || {
            harness.replica(2).fenced()
        });
        let (watched, reason) = tokio::join!(watching, fenced);
        assert!(
            matches!(watched, Answer::Done(_)),
            "fencing did not end the watch"
        );
        println!(
            "fenced after {:.1} s: {reason}",
            diverged_at.elapsed().as_secs_f32()
        );
        for part in [
            "server-3 has diverged from a majority",
            " on server-1 and server-2. ",
            "reckon member remove server-3",
        ] {
            assert!(reason.contains(part), "{part:?} is not in {reason:?}");
        }
        assert!(metric(&harness, 2, DIFFERING).await > 0);
        assert_eq!(metric(&harness, 2, UNCLEAR).await, 0);
        // The fenced server gives up leadership, and the others accept writes.
        harness
            .until("another server to become leader", 10, async || {
                harness.leader().filter(|leader| *leader != 2)
            })
            .await;
        for server in [0, 1] {
            done(harness.create(server, &format!("after-{server}")).await);
            assert_eq!(harness.replica(server).fenced(), None);
        }
        // It refuses all reads and writes, including reads of history, and gives the reason for the fencing.
        for (method, path) in [
            (Method::GET, CONFIG_MAPS.to_owned()),
            (Method::GET, format!("{CONFIG_MAPS}?resourceVersion=0")),
            (Method::GET, format!("/at/1{CONFIG_MAPS}")),
            (Method::GET, "/reckon/v1/events".to_owned()),
            (Method::DELETE, format!("{CONFIG_MAPS}/after-0")),
        ] {
            let (code, message) = refused(harness.call(2, method, &path, None).await);
            assert_eq!(code, StatusCode::SERVICE_UNAVAILABLE, "{path}: {message}");
            assert_eq!(message, &*reason, "{path}");
        }
        let (code, _) = refused(harness.create(2, "never").await);
        assert_eq!(code, StatusCode::SERVICE_UNAVAILABLE);
        let status = done(
            harness
                .call(2, Method::GET, "/reckon/v1/status", None)
                .await,
        );
        assert_eq!(
            (&status["fenced"], &status["fault"]),
            (&true.into(), &(&*reason).into())
        );
        // Its agents move to other servers.
        harness
            .until("the sessions to move to other servers", 30, async || {
                let view = harness.replica(0).view();
                let elsewhere = |(_, session): (_, &eventstore::Session)| {
                    session.lost.is_none() && &*session.server != "server-3"
                };
                (view.sessions().count() == 2 && view.sessions().all(elsewhere)).then_some(())
            })
            .await;

        // Fencing survives a restart, and the fenced server does not become leader when the leader crashes.
        harness.cluster.crash(2);
        harness.cluster.start(2).await.unwrap();
        assert_eq!(harness.replica(2).fenced().as_deref(), Some(&*reason));
        let leader = harness.leader().unwrap();
        harness.cluster.crash(leader);
        sleep(Duration::from_secs(20)).await;
        assert_ne!(harness.leader(), Some(2), "{:?}", harness.status(2));
        // Its vote and its log still count towards the majority.
        let other = 1 - leader;
        harness
            .until(
                "the remaining healthy server to become leader",
                10,
                async || (harness.leader() == Some(other)).then_some(()),
            )
            .await;
        match harness.create(other, "with-its-vote").await {
            Answer::Done(_) => {}
            answer => panic!("{answer}"),
        }
    });
}

#[test]
fn diverged_follower_fences_itself() {
    check(false);
}

#[test]
fn diverged_leader_fences_itself_and_is_replaced() {
    check(true);
}

/// Two servers disagree while the third is down: both warn, and neither is fenced.
#[test]
fn divergence_without_a_majority_only_warns() {
    run_scenario(async {
        let enabled = Arc::new(AtomicBool::new(false));
        let mut harness = Harness::start(0, Some((2, diverge_when(&enabled)))).await;
        harness.cluster.crash(1);
        harness
            .until("a leader", 20, async || harness.leader())
            .await;
        enabled.store(true, Ordering::Relaxed);
        done(harness.create(0, "differs").await);
        for server in [0, 2] {
            let warning = harness
                .until("a divergence warning", FENCED_WITHIN_S, async || {
                    harness.status(server).warnings.first().cloned()
                })
                .await;
            assert!(warning.contains("no majority agrees on one"), "{warning}");
            assert_eq!(harness.replica(server).fenced(), None);
            assert!(metric(&harness, server, DIFFERING).await > 0);
            assert_eq!(metric(&harness, server, UNCLEAR).await, 1);
            done(harness.create(server, &format!("still-{server}")).await);
        }
        // The third server returns and breaks the tie.
        harness.cluster.start(1).await.unwrap();
        harness
            .until(
                "the diverged server to be fenced",
                FENCED_WITHIN_S,
                async || harness.replica(2).fenced(),
            )
            .await;
        assert_eq!(harness.replica(0).fenced(), None);
    });
}
