//! A cluster with one server of the previous release. The log format version stays at one that this server supports. If it is raised
//! anyway, the server stops before applying that entry, says what to do, and resumes from its own data once upgraded.

use super::regressions::joined;
use super::{MAPS, Stage, cluster, done, play, refused};
use crate::workload::ANSWER_TIMEOUT;
use eventstore::{Actor, Cause, Command, EventKind, Intent, MAX_SUPPORTED_VERSION};
use http::Method;
use replica::Draft;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const OLD: u32 = MAX_SUPPORTED_VERSION - 1;
/// Every program reads it.
const FIRST: u32 = 1;
/// The leader looks every 5 s whether the level can rise: several times.
const LOOKS: Duration = Duration::from_secs(16);

/// Two upgraded servers, one of which leads, and the index of one that runs the release before.
async fn mixed() -> (Stage, usize) {
    let mut servers = cluster(3);
    servers.begin_old();
    let mut stage = Stage::of(servers, 0).await;
    let old = stage.followers()[0];
    for index in (0..3).filter(|index| *index != old) {
        stage.cluster.crash(index);
        stage.cluster.upgrade(index);
        stage.cluster.start_at_last(index).await;
        stage.until("a leader", 20, async || stage.leader()).await;
    }
    while stage.leader() == Some(old) {
        stage.cluster.crash(old);
        stage
            .until("another leader", 20, async || stage.leader())
            .await;
        stage.cluster.start_at_last(old).await;
    }
    (stage, old)
}

fn check_level(stage: &Stage, level: u32, when: &str) {
    for (_, server, parts) in stage.cluster.alive() {
        let is = parts.replica.view().level;
        assert_eq!(is, level, "{} {when}", server.name);
    }
}

/// Whoever leads raises the level without asking anybody.
async fn raise(stage: &Stage) -> u64 {
    let replica = stage.replica(stage.leader().unwrap());
    let draft = Draft {
        intent: Intent::Reconcile {
            what: "raise the level".into(),
        },
        expectations: Vec::new(),
        act: Command::RaiseVersion {
            level: MAX_SUPPORTED_VERSION,
        },
    };
    let name = "test".into();
    let mut request = replica.request(Actor::Server { name }, Cause::default());
    let proposed = replica.propose(&mut request, draft, Instant::now() + ANSWER_TIMEOUT);
    proposed.await.unwrap().revision()
}

/// Why a server stopped.
async fn stopped(stage: &Stage, index: usize) -> String {
    stage
        .until("it to stop", 30, async || {
            stage.replica(index).node().status().failed.clone()
        })
        .await
}

async fn catches_up(stage: &Stage, index: usize) {
    stage
        .until("it to catch up", 60, async || {
            let leader = stage.replica(stage.leader()?).view();
            let its = stage.replica(index).view();
            (its.digest == leader.digest && its.level == MAX_SUPPORTED_VERSION).then_some(())
        })
        .await;
    let store = stage.replica(index).store().clone();
    store.verify(1..=store.view().revision, |_| ()).unwrap();
}

#[test]
fn the_level_waits_for_the_last_server() {
    play(async {
        let (mut stage, old) = mixed().await;
        let leader = stage.leader().unwrap();
        sleep(LOOKS).await;
        check_level(&stage, OLD, "while an old server answers");
        stage.cut_off(old);
        sleep(LOOKS).await;
        check_level(&stage, OLD, "while one is cut off");
        stage.cluster.net.heal();
        stage.cluster.crash(old);
        sleep(LOOKS).await;
        check_level(&stage, OLD, "while one is dead");
        assert_eq!(
            stage.leader(),
            Some(leader),
            "the same one looked all the while"
        );
        stage.cluster.upgrade(old);
        stage.cluster.start_at_last(old).await;
        rises(&stage).await;
    });
}

async fn rises(stage: &Stage) {
    stage
        .until("the level to rise", LOOKS.as_secs(), async || {
            let mut alive = stage.cluster.alive();
            alive
                .all(|(_, _, parts)| parts.replica.view().level == MAX_SUPPORTED_VERSION)
                .then_some(())
        })
        .await;
}

/// A new cluster that a new server comes to lead: which of the servers are old, when the last of them comes (the others don't wait for
/// it), the level that the cluster begins at, and within how long it does.
type Begins = (&'static [usize], Duration, u32, Duration);

/// The last server, which may come late.
const LAST: usize = 2;
const AT_ONCE: Duration = Duration::ZERO;
/// While the founder still asks, and after it has given up.
const A_LITTLE_LATE: Duration = Duration::from_secs(3);
const LATE: Duration = Duration::from_secs(15);
/// An election, and no wait.
const SOON: Duration = Duration::from_secs(1);
/// The founder asks for 5 s.
const GIVEN_UP: Duration = Duration::from_secs(6);

const BEGINS: &[Begins] = &[
    (&[], AT_ONCE, MAX_SUPPORTED_VERSION, SOON),
    (&[LAST], AT_ONCE, OLD, SOON),
    (&[1, LAST], AT_ONCE, OLD, SOON),
    (
        &[],
        A_LITTLE_LATE,
        MAX_SUPPORTED_VERSION,
        A_LITTLE_LATE.saturating_add(SOON),
    ),
    (
        &[LAST],
        A_LITTLE_LATE,
        OLD,
        A_LITTLE_LATE.saturating_add(SOON),
    ),
    // Nobody knows what comes.
    (&[], LATE, FIRST, GIVEN_UP),
    (&[LAST], LATE, FIRST, GIVEN_UP),
];

#[test]
fn a_new_cluster_begins_at_a_level_that_all_read() {
    for begins in BEGINS {
        play(check_begins(begins));
    }
}

async fn check_begins(begins: &Begins) {
    let (old, late, level, within) = *begins;
    let mut cluster = cluster(3);
    cluster.begin_old();
    for index in (0..3).filter(|index| !old.contains(index)) {
        cluster.upgrade(index);
    }
    let started = Instant::now();
    for index in 0..LAST {
        cluster.start(index).await.unwrap();
    }
    let nodes = Vec::new();
    let mut stage = Stage { cluster, nodes };
    let mut began = None;
    while began.is_none() || stage.cluster.alive().count() < 3 {
        let elapsed = started.elapsed();
        assert!(elapsed < LATE + LOOKS, "{begins:?}: not founded");
        if elapsed >= late && stage.cluster.alive().count() < 3 {
            stage.cluster.start(LAST).await.unwrap();
        }
        if began.is_none() {
            began = begun_at(&stage).map(|level| (level, elapsed));
        }
        sleep(Duration::from_millis(50)).await;
    }
    let (at, after) = began.unwrap();
    assert!(
        at == level && after <= within,
        "{begins:?}: level {at} after {after:?}"
    );
    assert_eq!(stage.leader(), Some(0), "{begins:?}: a new one leads");

    sleep(LOOKS).await;
    for (_, server, parts) in stage.cluster.alive() {
        let failed = parts.replica.node().status().failed;
        assert_eq!(failed, None, "{begins:?}: {}", server.name);
    }
    let all_read = if old.is_empty() {
        MAX_SUPPORTED_VERSION
    } else {
        OLD
    };
    check_level(&stage, all_read, "as all have come");
    for index in old {
        stage.cluster.crash(*index);
        stage.cluster.upgrade(*index);
        stage.cluster.start_at_last(*index).await;
    }
    rises(&stage).await;
    catches_up(&stage, LAST).await;
}

/// The level in the first event, as the leader has it.
fn begun_at(stage: &Stage) -> Option<u32> {
    let first = stage
        .replica(stage.leader()?)
        .store()
        .event_at(1)
        .unwrap()?;
    match first.envelope.happened {
        EventKind::Bootstrapped { level, .. } => Some(level),
        ref other => panic!("the first event: {other:?}"),
    }
}

fn check_upgrade_said(said: &str) {
    let upgrade = format!(
        "the log format version is {MAX_SUPPORTED_VERSION}, but this binary supports versions up to {OLD}: upgrade this server; its data is unchanged"
    );
    assert!(said.contains(&upgrade), "{said}");
}

#[test]
fn a_running_server_stops_before_it_applies_a_level_too_high() {
    play(async {
        let (mut stage, old) = mixed().await;
        let raised = raise(&stage).await;
        check_upgrade_said(&stopped(&stage, old).await);
        let view = stage.replica(old).view();
        assert!(
            view.level == OLD && view.revision < raised,
            "{} at {}",
            view.level,
            view.revision
        );
        // The others go on, and so does this one when it is started again: it says the same.
        done(stage.create(stage.leader().unwrap(), "meanwhile").await);
        stage.cluster.crash(old);
        stage.cluster.start_at_last(old).await;
        check_upgrade_said(&stopped(&stage, old).await);

        stage.cluster.crash(old);
        stage.cluster.upgrade(old);
        stage.cluster.start_at_last(old).await;
        catches_up(&stage, old).await;
    });
}

/// It would stop at the first entry, and be half of the votes.
#[test]
fn a_newcomer_that_can_not_read_the_log_gets_no_vote() {
    play(async {
        let mut stage = Stage::of(cluster(1), 0).await;
        check_level(&stage, MAX_SUPPORTED_VERSION, "alone");
        let name = "server-2";
        let place = joined(&stage, 0, name).await;
        let index = stage.cluster.engage(name.to_owned(), place);
        // Of those that start from now on.
        stage.cluster.begin_old();
        stage.cluster.start(index).await.unwrap();
        let path = format!("/reckon/v1/members/{name}/promote");
        let says = format!(
            "the log format version is {MAX_SUPPORTED_VERSION}, but {name} supports versions up to {OLD}: upgrade that server first"
        );
        stage
            .until("its vote to be refused for that", 10, async || {
                let answer = stage.ask(0, Method::POST, &path, Some(&json!({}))).await;
                refused(answer).1.contains(&says).then_some(())
            })
            .await;
        sleep(LOOKS).await;
        done(stage.create(0, "meanwhile").await);
        let votes = |stage: &Stage| {
            let members = stage.status(0).members;
            let mut newcomer = members.iter().filter(|member| member.name == name);
            newcomer.any(|member| member.voter)
        };
        assert!(!votes(&stage), "it votes");

        stage.cluster.crash(index);
        stage.cluster.upgrade(index);
        stage.cluster.start_at_last(index).await;
        stage
            .until("it to vote", 30, async || votes(&stage).then_some(()))
            .await;
    });
}

/// It was away for longer than the log reaches back, so that it meets the level in a snapshot.
#[test]
fn a_snapshot_of_a_level_too_high_is_not_taken() {
    play(async {
        let (mut stage, old) = mixed().await;
        let has = stage.replica(old).node().status().applied;
        let before = stage.replica(old).view();
        stage.cluster.crash(old);
        raise(&stage).await;
        let leader = stage.leader().unwrap();
        for number in 0..100 {
            let map = json!({
                "metadata": {"name": format!("map-{number}")},
                "data": {"text": "4 KiB".repeat(820)},
            });
            done(stage.ask(leader, Method::POST, MAPS, Some(&map)).await);
        }
        stage
            .until("the log to be cut off behind it", 60, async || {
                (stage.replica(leader).node().status().purged > has).then_some(())
            })
            .await;
        stage.cluster.start_at_last(old).await;
        check_upgrade_said(&stopped(&stage, old).await);
        let view = stage.replica(old).view();
        assert_eq!(view.level, OLD);
        assert!(view.revision >= before.revision);
        assert_eq!(stage.replica(old).snapshots_installed(), 0);
        done(stage.create(leader, "meanwhile").await);

        stage.cluster.crash(old);
        stage.cluster.upgrade(old);
        stage.cluster.start_at_last(old).await;
        catches_up(&stage, old).await;
        assert_eq!(stage.replica(old).snapshots_installed(), 1);
    });
}
