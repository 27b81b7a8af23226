//! Nearly full disks: users' writes that need space are rejected, everything else continues, and the cluster recovers.

use super::{MAPS, NODE_GRACE_S, Stage, done, play, refused};
use http::{Method, StatusCode};
use seams::Room;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const TOTAL: u64 = 100 << 30;
/// The servers look every 2 s, and ask each other then.
const LOOKS: Duration = Duration::from_secs(5);

/// How many of a hundred GiB are free on these servers' disks; 50 on the others'. The reserve is 5.
async fn free(stage: &Stage, few: &[(usize, u64)]) {
    for (index, server) in stage.cluster.servers.iter().enumerate() {
        let found = few.iter().find(|(which, _)| *which == index);
        let free = found.map_or(50, |(_, free)| *free) << 30;
        server.disks.set_room(Room { total: TOTAL, free });
    }
    sleep(LOOKS).await;
}

#[test]
fn the_leader_or_a_majority_without_room_refuses_users_and_nobody_else() {
    play(async {
        let stage = Stage::set(2, None).await;
        let (leader, followers) = (stage.leader().unwrap(), stage.followers());
        let names: Vec<_> = (0..3).map(|index| stage.name(index)).collect();
        let mut number = 0;
        let mut writes = async |fine: bool, says: &[&str]| {
            for server in 0..3 {
                number += 1;
                let answer = stage.create(server, &format!("map-{number}")).await;
                if fine {
                    done(answer);
                    continue;
                }
                let (code, message) = refused(answer);
                assert_eq!(code, StatusCode::INSUFFICIENT_STORAGE, "{message}");
                for part in says {
                    assert!(message.contains(part), "{part:?} is not in {message:?}");
                }
                // A deletion is an event too, and frees nothing.
                let path = format!("{MAPS}/map-1");
                let (code, _) = refused(stage.ask(server, Method::DELETE, &path, None).await);
                assert_eq!(code, StatusCode::INSUFFICIENT_STORAGE);
                done(stage.ask(server, Method::GET, &path, None).await);
            }
        };
        free(&stage, &[]).await;
        writes(true, &[]).await;
        // A follower alone stores what it can; the other two are a majority.
        free(&stage, &[(followers[0], 4)]).await;
        writes(true, &[]).await;
        let warning = stage.status(followers[0]).warnings.join(" ");
        assert!(
            warning.contains("4.0 GiB free of 100.0 GiB, below its reserve of 5.0 GiB"),
            "{warning}"
        );
        free(&stage, &[(leader, 4)]).await;
        let says = format!("{} has 4.0 GiB free of 100.0 GiB", names[leader]);
        writes(false, &[&says, "and it is the leader"]).await;
        free(&stage, &[(followers[0], 4), (followers[1], 3)]).await;
        let says: Vec<_> = [(followers[0], 4), (followers[1], 3)]
            .iter()
            .map(|(index, free)| format!("{} has {free}.0 GiB free", names[*index]))
            .collect();
        writes(
            false,
            &["only 1 of 3 servers have enough space", &says[0], &says[1]],
        )
        .await;

        // Long past the grace nothing is lost: sessions, reports and the reconcilers' own go on, on full disks too.
        free(&stage, &[(0, 0), (1, 0), (2, 0)]).await;
        sleep(Duration::from_secs(3 * NODE_GRACE_S)).await;
        writes(false, &["only 0 of 3 servers have enough space"]).await;
        let view = stage.replica(leader).view();
        assert_eq!(view.sessions().count(), 2);
        assert!(view.sessions().all(|(_, session)| session.lost.is_none()));
        let before = view.revision;
        stage.cluster.net.break_connections(&crate::agents::name(1));
        stage
            .until("its agent to be back", 20, async || {
                (stage.replica(leader).view().revision > before).then_some(())
            })
            .await;

        free(&stage, &[]).await;
        writes(true, &[]).await;
        for server in 0..3 {
            assert_eq!(stage.status(server).warnings, Vec::<String>::new());
        }
    });
}

/// With less than a quarter of the reserve free, a server takes no more of the log: a follower lags until there is room, and a leader hands over.
#[test]
fn a_full_follower_lags_and_a_full_leader_hands_over() {
    play(async {
        let stage = Stage::set(2, None).await;
        let (leader, full) = (stage.leader().unwrap(), stage.followers()[0]);
        let revision = |index: usize| stage.replica(index).view().revision;
        let level = async || {
            stage
                .until("all to have the same", 60, async || {
                    let first = revision(0);
                    (1..3).all(|index| revision(index) == first).then_some(())
                })
                .await;
        };
        free(&stage, &[(full, 1)]).await;
        for number in 0..20 {
            done(stage.create(leader, &format!("without-{number}")).await);
        }
        assert!(revision(full) + 20 <= revision(leader));
        let warning = stage.status(full).warnings.join(" ");
        assert!(
            warning.contains("is lagging behind the other servers"),
            "{warning}"
        );
        // It answers nothing that it does not know, and at once; its agents go elsewhere.
        let asked = Instant::now();
        let (code, message) = refused(stage.create(full, "there").await);
        assert_eq!(code, StatusCode::SERVICE_UNAVAILABLE, "{message}");
        assert!(asked.elapsed() < Duration::from_secs(5));
        sleep(Duration::from_secs(3 * NODE_GRACE_S)).await;
        let view = stage.replica(leader).view();
        assert_eq!(view.sessions().count(), 2);
        let held_by = |session: &eventstore::Session| session.server.to_string();
        assert!(
            view.sessions()
                .all(|(_, session)| session.lost.is_none() && held_by(session) != stage.name(full))
        );
        free(&stage, &[]).await;
        level().await;
        done(stage.create(full, "there").await);
        assert_eq!(stage.leader(), Some(leader));

        free(&stage, &[(leader, 1)]).await;
        let next = stage
            .until("one with room to lead", 60, async || {
                stage.leader().filter(|next| *next != leader)
            })
            .await;
        done(stage.create(next, "handed-over").await);
        free(&stage, &[]).await;
        level().await;

        // All at once: what makes room has to be committed.
        free(&stage, &[(0, 0), (1, 0), (2, 0)]).await;
        let before = revision(next);
        stage.cluster.net.break_connections(&crate::agents::name(1));
        stage
            .until("its agent to be back", 20, async || {
                (revision(next) > before).then_some(())
            })
            .await;
        free(&stage, &[]).await;
        level().await;
    });
}
