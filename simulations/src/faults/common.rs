//! Faults that hit all servers at once, because they share a power supply, a switch, a time source or the size of their disks.
//! Replication does not help against these. `slowdowns` has those that only delay.

use super::Faults;
use super::disks::Fill;
use super::partitions::{Blocked, others};
use crate::cluster::SimCluster;
use crate::workload::Answer;
use crate::workload::requester::{OPERATOR, Requester};
use http::{Method, StatusCode};
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(super) const HOUR_MS: i64 = 3_600_000;
/// A wrong time zone in the hardware clock, or a wrong date.
const CLOCK_OFFSETS_MS: [i64; 3] = [-8 * HOUR_MS, 8 * HOUR_MS, 400 * 24 * HOUR_MS];
const WRONG_CLOCKS_MS: (u64, u64) = (20_000, 120_000);
/// How long the operator takes to notice that the cluster's time is wrong.
const NOTICE_DELAY: Duration = Duration::from_secs(10);
const FULL_DISKS_MS: (u64, u64) = (5_000, 30_000);

impl Faults {
    /// Corrects the clocks when that is due, and may begin a common fault.
    pub(super) fn step_common(&mut self, cluster: &mut SimCluster) {
        let now = Instant::now();
        if self.correct_clocks_at.take_if(|at| *at <= now).is_some() {
            set_clocks(cluster, 0);
            let requester = Requester::new(self.profile_rng.clone(), cluster);
            tokio::spawn(requester.correct_calendar());
        }
        if !self.profile_rng.happens(self.profile.common_ppm) {
            return;
        }
        let rng = self.profile_rng.clone();
        let after = |(min, max)| now + Duration::from_millis(rng.between(min, max));
        match rng.below(5) {
            0 => self.cut_power(cluster),
            1 => {
                tracing::info!("every server is partitioned from every other");
                for server in cluster.names() {
                    Blocked::Everything.apply(&cluster.net, &server, &others(cluster, &server));
                }
                self.counts.total_partitions += 1;
                self.heal_later();
            }
            2 => {
                let fill = rng.one_of(&[Fill::BelowReserve, Fill::BelowFloor, Fill::Completely]);
                let all = Vec::from_iter(cluster.members().map(|(index, _)| index));
                self.fill_disks(cluster, &all, fill, after(FULL_DISKS_MS));
                self.counts.all_disks_filled += 1;
            }
            _ => {
                set_clocks(cluster, rng.one_of(&CLOCK_OFFSETS_MS));
                self.correct_clocks_at = Some(after(WRONG_CLOCKS_MS));
                self.counts.all_clocks_wrong += 1;
                // After a full stop, the servers have only their wall clocks to tell how much time has passed.
                if rng.happens(500_000) {
                    self.cut_power(cluster);
                }
            }
        }
    }

    fn cut_power(&mut self, cluster: &mut SimCluster) {
        tracing::info!("all servers lose power");
        for index in 0..cluster.servers.len() {
            self.crash(cluster, index);
        }
        self.counts.power_failures += 1;
    }
}

impl Requester {
    /// Steps the cluster's time to the wall clocks.
    pub(crate) async fn correct_calendar(self) {
        sleep(NOTICE_DELAY).await;
        let answered = |answer| match answer {
            Answer::Done(_) | Answer::Refused(StatusCode::CONFLICT, _) => Some(()),
            Answer::Refused(..) | Answer::Unknown => None,
        };
        let correct = (Method::POST, "/reckon/v1/clock", json!({}));
        self.until(OPERATOR, correct, answered).await;
    }
}

fn set_clocks(cluster: &SimCluster, offset_ms: i64) {
    tracing::info!(offset_ms, "setting all clocks");
    for server in &cluster.servers {
        server.clock.set_offset(offset_ms);
    }
}
