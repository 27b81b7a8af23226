//! Faults that hit all servers at once, for longer than Raft's timeouts: shared storage stalls, or the network is congested.
//! Other faults continue meanwhile, so leaders are also lost during them.

use super::counts::FaultCounts;
use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use std::time::Duration;
use tokio::time::Instant;

/// Steps in which one begins, in a million.
const BEGINS: u64 = 4_000;
const LASTS_MS: (u64, u64) = (3_000, 20_000);
const A_WRITE_TAKES_MS: (u64, u64) = (100, 900);
const ROUND_TRIP_MS: (u64, u64) = (40, 250);

pub(super) struct Spells {
    rng: SimRng,
    ends_at: Option<Instant>,
}

impl Spells {
    pub(super) fn new(rng: SimRng) -> Self {
        Self { rng, ends_at: None }
    }

    pub(super) fn step(&mut self, cluster: &SimCluster, counts: &mut FaultCounts) {
        match self.ends_at {
            Some(at) if at <= Instant::now() => self.end(cluster),
            None if self.rng.happens(BEGINS) => self.begin(cluster, counts),
            _ => {}
        }
    }

    /// The network and every disk are quick.
    pub(super) fn end(&mut self, cluster: &SimCluster) {
        tracing::info!("disks and network are back to normal speed");
        self.ends_at = None;
        cluster.net.set_round_trip(Duration::ZERO);
        for server in &cluster.servers {
            server.runtime.set_disk_takes(Duration::ZERO);
        }
    }

    fn begin(&mut self, cluster: &SimCluster, counts: &mut FaultCounts) {
        self.ends_at = Some(Instant::now() + self.draw(LASTS_MS));
        if self.rng.happens(500_000) {
            let round_trip = self.draw(ROUND_TRIP_MS);
            tracing::info!(?round_trip, "the network is congested");
            cluster.net.set_round_trip(round_trip);
            counts.congestions += 1;
        } else {
            tracing::info!("all disks stall");
            for server in &cluster.servers {
                server.runtime.set_disk_takes(self.draw(A_WRITE_TAKES_MS));
            }
            counts.stalls += 1;
        }
    }

    fn draw(&self, (least, most): (u64, u64)) -> Duration {
        Duration::from_millis(self.rng.between(least, most))
    }
}
