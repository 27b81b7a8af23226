//! Faults that hit all servers at once, for longer than Raft's timeouts: shared storage stalls, or the network is congested.
//! Other faults continue meanwhile, so leaders are also lost during them.

use super::counts::FaultCounts;
use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use std::time::Duration;
use tokio::time::Instant;

/// The chance per step that a slowdown begins, in parts per million.
const BEGIN_PPM: u64 = 4_000;
const DURATION_MS: (u64, u64) = (3_000, 20_000);
const WRITE_LATENCY_MS: (u64, u64) = (100, 900);
const ROUND_TRIP_MS: (u64, u64) = (40, 250);
const CONGESTED_BITS_PER_S: u64 = 2_000_000;

pub(super) struct Slowdowns {
    rng: SimRng,
    ends_at: Option<Instant>,
}

impl Slowdowns {
    pub(super) fn new(rng: SimRng) -> Self {
        Self { rng, ends_at: None }
    }

    pub(super) fn step(&mut self, cluster: &SimCluster, counts: &mut FaultCounts) {
        match self.ends_at {
            Some(at) if at <= Instant::now() => self.end(cluster),
            None if self.rng.happens(BEGIN_PPM) => self.begin(cluster, counts),
            _ => {}
        }
    }

    /// Returns the network and all disks to normal speed.
    pub(super) fn end(&mut self, cluster: &SimCluster) {
        tracing::info!("disks and network are back to normal speed");
        self.ends_at = None;
        cluster.net.set_round_trip(Duration::ZERO);
        cluster.net.lift_bandwidth_limits();
        for server in &cluster.servers {
            server.runtime.set_disk_latency(Duration::ZERO);
        }
    }

    fn begin(&mut self, cluster: &SimCluster, counts: &mut FaultCounts) {
        self.ends_at = Some(Instant::now() + self.draw(DURATION_MS));
        if self.rng.happens(500_000) {
            let round_trip = self.draw(ROUND_TRIP_MS);
            tracing::info!(?round_trip, "the network is congested");
            cluster.net.set_round_trip(round_trip);
            for name in cluster.names() {
                cluster.net.limit_bandwidth(&name, CONGESTED_BITS_PER_S);
            }
            counts.congestions += 1;
        } else {
            tracing::info!("all disks stall");
            for server in &cluster.servers {
                server.runtime.set_disk_latency(self.draw(WRITE_LATENCY_MS));
            }
            counts.stalls += 1;
        }
    }

    fn draw(&self, (min, max): (u64, u64)) -> Duration {
        Duration::from_millis(self.rng.between(min, max))
    }
}
