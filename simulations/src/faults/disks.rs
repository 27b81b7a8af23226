//! Disks that are full, slow or failing.

use super::Faults;
use crate::cluster::SimCluster;
use crate::fakes::{DEFAULT_SPACE, DiskFaults, SimDisks};
use seams::DiskCapacity;
use std::time::Duration;
use tokio::time::Instant;

/// The range of a slow disk's write latency.
const WRITE_LATENCY_MS: (u64, u64) = (1, 20);

/// How far another process fills a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fill {
    BelowReserve,
    BelowFloor,
    /// Every write fails.
    Completely,
}

impl Fill {
    pub(super) fn apply(self, disks: &SimDisks) {
        let free_percent = match self {
            Self::BelowReserve => 3,
            Self::BelowFloor => 1,
            Self::Completely => 0,
        };
        disks.set_space(DiskCapacity {
            free: DEFAULT_SPACE.total * free_percent / 100,
            ..DEFAULT_SPACE
        });
        disks.set_faults(DiskFaults {
            full: self == Self::Completely,
            ..disks.faults()
        });
    }
}

impl Faults {
    /// Fills a random server's disk for a while.
    pub(super) fn fill_disk(&mut self, cluster: &SimCluster) {
        let server = self.random_member(cluster);
        let fill = if self.rng.happens(500_000) {
            Fill::Completely
        } else {
            Fill::BelowFloor
        };
        let after = Duration::from_millis(self.rng.between(2_000, 15_000));
        self.fill_disks(cluster, &[server], fill, Instant::now() + after);
        self.counts.disks_filled += 1;
    }

    /// Frees the disks that were filled before, and fills those of these servers.
    pub(super) fn fill_disks(
        &mut self,
        cluster: &SimCluster,
        servers: &[usize],
        fill: Fill,
        until: Instant,
    ) {
        self.free_space(cluster, |_, _| true);
        for &index in servers {
            let server = &cluster.servers[index];
            tracing::info!(server = server.name, ?fill, "disk filled");
            fill.apply(&server.disks);
            self.free_space_at.push((index, until));
        }
    }

    /// Frees the filled disks that `is_due` selects by their server and the planned end of the fault.
    pub(super) fn free_space(
        &mut self,
        cluster: &SimCluster,
        is_due: impl Fn(usize, Instant) -> bool,
    ) {
        for (index, _) in self
            .free_space_at
            .extract_if(.., |(index, at)| is_due(*index, *at))
        {
            let disks = &cluster.servers[index].disks;
            disks.set_space(DEFAULT_SPACE);
            disks.set_faults(DiskFaults {
                full: false,
                ..disks.faults()
            });
        }
    }

    /// Makes a random server's disk slow, or fast again if it is slow.
    pub(super) fn toggle_slow_disk(&mut self, cluster: &SimCluster) {
        let members: Vec<_> = cluster.members().map(|(_, server)| server).collect();
        let Some(server) = self.secondary_rng.pick(&members) else {
            return;
        };
        let mut latency = Duration::ZERO;
        if server.runtime.disk_latency().is_zero() {
            latency = self.draw_write_latency();
            self.counts.disks_slowed += 1;
        }
        tracing::info!(
            server = server.name,
            ?latency,
            "setting the disk's write latency"
        );
        server.runtime.set_disk_latency(latency);
    }

    /// Draws the write latency of a slow disk.
    pub(super) fn draw_write_latency(&self) -> Duration {
        let (min, max) = WRITE_LATENCY_MS;
        Duration::from_millis(self.secondary_rng.between(min, max))
    }

    pub(super) fn inject_disk_faults(&mut self, cluster: &mut SimCluster) {
        let server = self.random_member(cluster);
        let scaled = |rate: u64| rate * self.profile.disk_percent / 100;
        let base = cluster.bug_disk_faults();
        let faults = match self.rng.below(5) {
            0 => DiskFaults {
                sync_failure_rate: scaled(5_000),
                ..base
            },
            1 => DiskFaults {
                write_failure_rate: scaled(2_000),
                ..base
            },
            2 => DiskFaults {
                corrupt_read_rate: scaled(20_000),
                ..base
            },
            3 => DiskFaults {
                file_failure_rate: scaled(200_000),
                ..base
            },
            _ => DiskFaults {
                corrupt_chunk_rate: scaled(200_000),
                ..base
            },
        };
        // A full disk stays full until its space is due to be freed.
        let faults = DiskFaults {
            full: cluster.servers[server].disks.faults().full,
            ..faults
        };
        tracing::info!(
            server = cluster.servers[server].name,
            ?faults,
            "injecting disk faults"
        );
        cluster.servers[server].disks.set_faults(faults);
    }
}
