//! Which voters count in the servers' verdicts on what the cluster can lose.

use super::{Harness, done, run_scenario};
use crate::fakes::DEFAULT_SPACE;
use futures::future::join_all;
use replica::resilience::{NotCounted, Obstacle};
use seams::DiskCapacity;
use std::time::Duration;
use tokio::time::sleep;

impl Harness {
    /// Until every server says that the cluster can lose exactly these.
    pub(super) async fn wait_until_can_lose(&self, servers: &[usize]) {
        let names = Vec::from_iter(servers.iter().map(|index| self.name(*index)));
        self.until("the verdict", 30, async || {
            let agrees = |index| self.replica(index).resilience().can_lose == names;
            (0..3).all(agrees).then_some(())
        })
        .await;
    }

    /// Never returns.
    async fn watch_for_false_alarms(&self) {
        loop {
            for index in 0..3 {
                let verdict = self.replica(index).resilience();
                assert!(
                    verdict.cannot_lose.is_empty() && verdict.not_counted.is_empty(),
                    "{verdict:?}"
                );
                assert_eq!(self.status(index).warnings, [""; 0]);
            }
            sleep(Duration::from_millis(20)).await;
        }
    }
}

#[test]
fn idleness_a_burst_and_a_new_leader_raise_no_alarm() {
    run_scenario(async {
        let harness = Harness::start(0, None).await;
        harness.wait_until_can_lose(&[0, 1, 2]).await;
        let work = async {
            sleep(Duration::from_secs(90)).await;

            let slow = &harness.cluster.servers[harness.followers()[0]];
            slow.runtime.set_disk_latency(Duration::from_millis(200));
            for burst in 0..10 {
                let names = Vec::from_iter((0..30).map(|number| format!("burst-{burst}-{number}")));
                let leader = harness.leader().unwrap();
                let answers = join_all(names.iter().map(|name| harness.create(leader, name))).await;
                answers.into_iter().for_each(|answer| drop(done(answer)));
            }
            slow.runtime.set_disk_latency(Duration::ZERO);

            for _ in 0..5 {
                let leader = harness.replica(harness.leader().unwrap());
                leader.node().transfer_leadership(None).await.unwrap();
                harness.wait_until_can_lose(&[0, 1, 2]).await;
                sleep(Duration::from_secs(15)).await;
            }
        };

        tokio::select! {
            biased;
            () = harness.watch_for_false_alarms() => {}
            () = work => {}
        }
    });
}

#[test]
fn a_voter_below_its_reserve_does_not_count_until_it_has_space() {
    run_scenario(async {
        let harness = Harness::start(0, None).await;
        let full = harness.followers()[0];
        let disks = &harness.cluster.servers[full].disks;
        disks.set_space(DiskCapacity {
            free: DEFAULT_SPACE.total / 100,
            ..DEFAULT_SPACE
        });

        harness.wait_until_can_lose(&[full]).await;
        let expected = [NotCounted {
            name: harness.name(full),
            obstacle: Obstacle::LowOnSpace,
        }];
        for index in 0..3 {
            assert_eq!(harness.replica(index).resilience().not_counted, expected);
        }

        disks.set_space(DEFAULT_SPACE);
        harness.wait_until_can_lose(&[0, 1, 2]).await;
    });
}
