//! Nearly full disks: users' writes that need space are rejected, everything else continues, and the cluster recovers.

use super::{CONFIG_MAPS, Harness, NODE_GRACE_S, done, refused, run_scenario};
use http::{Method, StatusCode};
use seams::DiskCapacity;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const TOTAL: u64 = 100 << 30;
/// Long enough for the servers to notice: they check and exchange their free space every 2 s.
const DETECTION_TIME: Duration = Duration::from_secs(5);

/// Sets the free GiB, out of 100, of the listed servers, and 50 for the others. The reserve is 5 GiB.
async fn set_free_gib(harness: &Harness, overrides: &[(usize, u64)]) {
    for (index, server) in harness.cluster.servers.iter().enumerate() {
        let found = overrides.iter().find(|(which, _)| *which == index);
        let free = found.map_or(50, |(_, free)| *free) << 30;
        server.disks.set_space(DiskCapacity { total: TOTAL, free });
    }
    sleep(DETECTION_TIME).await;
}

#[test]
fn low_space_on_the_leader_or_a_majority_rejects_only_user_writes() {
    run_scenario(async {
        let harness = Harness::start(2, None).await;
        let (leader, followers) = (harness.leader().unwrap(), harness.followers());
        let names: Vec<_> = (0..3).map(|index| harness.name(index)).collect();
        let mut number = 0;
        let mut check_writes = async |accepted: bool, expected: &[&str]| {
            for server in 0..3 {
                number += 1;
                let answer = harness.create(server, &format!("map-{number}")).await;
                if accepted {
                    done(answer);
                    continue;
                }
                let (code, message) = refused(answer);
                assert_eq!(code, StatusCode::INSUFFICIENT_STORAGE, "{message}");
                for part in expected {
                    assert!(message.contains(part), "{part:?} is not in {message:?}");
                }
                // A deletion is an event too, and frees nothing.
                let path = format!("{CONFIG_MAPS}/map-1");
                let (code, _) = refused(harness.call(server, Method::DELETE, &path, None).await);
                assert_eq!(code, StatusCode::INSUFFICIENT_STORAGE);
                done(harness.call(server, Method::GET, &path, None).await);
            }
        };
        set_free_gib(&harness, &[]).await;
        check_writes(true, &[]).await;
        // One follower below its reserve blocks no writes, because the other two servers are a majority.
        set_free_gib(&harness, &[(followers[0], 4)]).await;
        check_writes(true, &[]).await;
        let warning = harness.status(followers[0]).warnings.join(" ");
        assert!(
            warning.contains("4.0 GiB free of 100.0 GiB, below its reserve of 5.0 GiB"),
            "{warning}"
        );
        set_free_gib(&harness, &[(leader, 4)]).await;
        let expected = format!("{} has 4.0 GiB free of 100.0 GiB", names[leader]);
        check_writes(false, &[&expected, "and it is the leader"]).await;
        set_free_gib(&harness, &[(followers[0], 4), (followers[1], 3)]).await;
        let expected: Vec<_> = [(followers[0], 4), (followers[1], 3)]
            .iter()
            .map(|(index, free)| format!("{} has {free}.0 GiB free", names[*index]))
            .collect();
        check_writes(
            false,
            &[
                "only 1 of 3 servers have enough space",
                &expected[0],
                &expected[1],
            ],
        )
        .await;

        // No session is lost, long after the node grace period: sessions, agents' reports and reconcilers can still write above the floor.
        set_free_gib(&harness, &[(0, 2), (1, 2), (2, 2)]).await;
        sleep(Duration::from_secs(3 * NODE_GRACE_S)).await;
        check_writes(false, &["only 0 of 3 servers have enough space"]).await;
        let view = harness.replica(leader).view();
        assert_eq!(view.sessions().count(), 2);
        assert!(view.sessions().all(|(_, session)| session.lost.is_none()));
        let before = view.revision;
        harness
            .cluster
            .net
            .break_connections(&crate::agents::name(1));
        harness
            .until("the agent to reconnect", 20, async || {
                (harness.replica(leader).view().revision > before).then_some(())
            })
            .await;

        set_free_gib(&harness, &[]).await;
        check_writes(true, &[]).await;
        for server in 0..3 {
            assert_eq!(harness.status(server).warnings, Vec::<String>::new());
        }
    });
}

/// With less than a quarter of the reserve free, a server stops appending: a follower lags until space is freed, and a leader transfers
/// leadership.
#[test]
fn a_full_follower_lags_and_a_full_leader_transfers_leadership() {
    run_scenario(async {
        let harness = Harness::start(2, None).await;
        let (leader, full) = (harness.leader().unwrap(), harness.followers()[0]);
        let revision = |index: usize| harness.replica(index).view().revision;
        let wait_until_in_sync = async || {
            harness
                .until("all servers to reach the same revision", 60, async || {
                    let first = revision(0);
                    (1..3).all(|index| revision(index) == first).then_some(())
                })
                .await;
        };
        set_free_gib(&harness, &[(full, 1)]).await;
        for number in 0..20 {
            done(harness.create(leader, &format!("without-{number}")).await);
        }
        assert!(revision(full) + 20 <= revision(leader));
        let warning = harness.status(full).warnings.join(" ");
        assert!(
            warning.contains("is lagging behind the other servers"),
            "{warning}"
        );
        // The lagging follower fails fast instead of answering from stale state, and its agents move to other servers.
        let sent_at = Instant::now();
        let (code, message) = refused(harness.create(full, "there").await);
        assert_eq!(code, StatusCode::SERVICE_UNAVAILABLE, "{message}");
        assert!(sent_at.elapsed() < Duration::from_secs(5));
        sleep(Duration::from_secs(3 * NODE_GRACE_S)).await;
        let view = harness.replica(leader).view();
        assert_eq!(view.sessions().count(), 2);
        let held_by = |session: &eventstore::Session| session.server.to_string();
        assert!(
            view.sessions().all(
                |(_, session)| session.lost.is_none() && held_by(session) != harness.name(full)
            )
        );
        set_free_gib(&harness, &[]).await;
        wait_until_in_sync().await;
        done(harness.create(full, "there").await);
        assert_eq!(harness.leader(), Some(leader));

        set_free_gib(&harness, &[(leader, 1)]).await;
        let next = harness
            .until(
                "a server with free space to become leader",
                60,
                async || harness.leader().filter(|next| *next != leader),
            )
            .await;
        done(harness.create(next, "handed-over").await);
        set_free_gib(&harness, &[]).await;
        wait_until_in_sync().await;

        // If all disks are at the floor, not even a session is recorded until space is freed.
        set_free_gib(&harness, &[(0, 0), (1, 0), (2, 0)]).await;
        let before = revision(next);
        harness
            .cluster
            .net
            .break_connections(&crate::agents::name(1));
        sleep(Duration::from_secs(20)).await;
        assert_eq!(revision(next), before);
        set_free_gib(&harness, &[]).await;
        harness
            .until("the agent to reconnect", 20, async || {
                (revision(next) > before).then_some(())
            })
            .await;
        wait_until_in_sync().await;
    });
}
