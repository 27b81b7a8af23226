//! Injects faults drawn from the seed, and counts them.

pub mod counts;
mod slowdowns;

use crate::cluster::SimCluster;
use crate::fakes::{DEFAULT_SPACE, DiskFaults, NetFaults, SimRng};
use counts::FaultCounts;
use seams::DiskCapacity;
use slowdowns::Slowdowns;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The leader is lost at least once per interval. Intervals count from the start, so that a shorter run of a seed is a prefix of a longer
/// one.
const LEADER_LOSS_INTERVAL: Duration = Duration::from_secs(150);
/// The range of the pause between two faults.
const PAUSE_MS: (u64, u64) = (4_000, 25_000);
/// The chance per step that an agent's connection breaks, in parts per million.
const CONNECTION_BREAK_PPM: u64 = 50_000;
/// The chance per step that a server's disk becomes slow, or fast again.
const SLOW_DISK_PPM: u64 = 40_000;
/// The range of a slow disk's write latency.
const WRITE_LATENCY_MS: (u64, u64) = (1, 20);
/// The chance that a fast disk becomes slow just before a crash.
const SLOW_BEFORE_CRASH_PPM: u64 = 500_000;
/// How long a crash waits for a log write to interrupt.
const LOG_WRITE_WAIT: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The chance that a randomly chosen server shuts down cleanly instead of crashing.
const CLEAN_STOP_PPM: u64 = 300_000;
/// The time allowed for a clean shutdown, as in `server::server::run`.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// The chance that a server of the previous release is upgraded when it restarts.
const UPGRADE_PPM: u64 = 400_000;
/// One percent is free, which is below the disk reserve.
const NEARLY_FULL: DiskCapacity = DiskCapacity {
    total: DEFAULT_SPACE.total,
    free: DEFAULT_SPACE.total / 100,
};

/// Draws faults and carries them out, one step of a run at a time.
pub struct Faults {
    rng: SimRng,
    /// Draws slow disks and clean shutdowns. A separate stream keeps these draws from changing a seed's other faults.
    secondary_rng: SimRng,
    slowdowns: Slowdowns,
    /// How many agents there are.
    nodes: u32,
    pub counts: FaultCounts,
    started: Instant,
    next: Instant,
    heal_at: Option<Instant>,
    /// The server whose disk is nearly or completely full, and when its space is freed.
    free_space_at: Option<(usize, Instant)>,
    restart_at: Vec<(usize, Instant)>,
}

impl Faults {
    pub fn new([rng, secondary_rng, slowdowns]: [SimRng; 3], nodes: u32) -> Self {
        let started = Instant::now();
        Self {
            rng,
            secondary_rng,
            slowdowns: Slowdowns::new(slowdowns),
            nodes,
            counts: FaultCounts::default(),
            started,
            next: started + Duration::from_secs(15),
            heal_at: None,
            free_space_at: None,
            restart_at: Vec::new(),
        }
    }

    /// Ends the faults that have expired, and injects those that are due.
    pub async fn step(&mut self, cluster: &mut SimCluster) {
        let now = Instant::now();
        if self.heal_at.is_some_and(|at| at <= now) {
            tracing::info!("the partition is healed");
            cluster.net.heal();
            self.heal_at = None;
        }
        if let Some((index, _)) = self.free_space_at.take_if(|(_, at)| *at <= now) {
            free_space(cluster, index);
        }
        for index in self.due_restarts(now) {
            self.restart(cluster, index).await;
        }
        self.reap_failed(cluster);
        if self.rng.happens(CONNECTION_BREAK_PPM) {
            self.break_connection(cluster);
        }
        if self.secondary_rng.happens(SLOW_DISK_PPM) {
            self.toggle_slow_disk(cluster);
        }
        self.slowdowns.step(cluster, &mut self.counts);
        if now < self.next {
            return;
        }
        self.next = now + Duration::from_millis(self.rng.between(PAUSE_MS.0, PAUSE_MS.1));
        let required_losses = (now - self.started).as_secs() / LEADER_LOSS_INTERVAL.as_secs();
        if self.counts.leader_losses < required_losses || self.rng.happens(300_000) {
            self.lose_leader(cluster).await;
            return;
        }
        match self.rng.below(5) {
            0 => {
                let index = self.random_member(cluster);
                if self.secondary_rng.happens(CLEAN_STOP_PPM) {
                    self.stop(cluster, index).await;
                } else {
                    self.kill(cluster, index).await;
                }
            }
            1 => self.partition(cluster, self.random_member(cluster)),
            2 => self.inject_network_faults(cluster),
            3 => self.jump_clock(cluster),
            _ if self.rng.happens(500_000) => self.fill_disk(cluster),
            _ => self.inject_disk_faults(cluster),
        }
    }

    /// Ends all network, clock and disk faults, upgrades the remaining servers and restarts those that are down.
    pub async fn heal(&mut self, cluster: &mut SimCluster) {
        cluster.net.heal();
        cluster.net.set_faults(NetFaults::default());
        self.heal_at = None;
        for index in 0..cluster.servers.len() {
            cluster.servers[index].clock.set_offset(0);
            let faults = cluster.bug_disk_faults();
            cluster.servers[index].disks.set_faults(faults);
            cluster.servers[index].disks.set_space(DEFAULT_SPACE);
        }
        self.slowdowns.end(cluster);
        self.free_space_at = None;
        for index in cluster.outdated_members() {
            self.crash(cluster, index);
            cluster.upgrade(index);
            self.counts.upgrades += 1;
        }
        self.reap_failed(cluster);
        self.restart_at.clear();
        let dead = cluster.members();
        let dead = dead.filter(|(_, server)| server.parts.is_none());
        let dead: Vec<_> = dead.map(|(index, _)| index).collect();
        for index in dead {
            self.restart(cluster, index).await;
        }
    }

    /// The index of a random server that has not been removed.
    fn random_member(&self, cluster: &SimCluster) -> usize {
        let members: Vec<_> = cluster.members().map(|(index, _)| index).collect();
        members[self.rng.below(members.len() as u64) as usize]
    }

    /// All fault counts, including those that the network and the disks keep.
    pub fn totals(&self, cluster: &SimCluster) -> FaultCounts {
        let net = cluster.net.counts();
        let disks: Vec<_> = cluster
            .servers
            .iter()
            .map(|server| server.disks.counts())
            .collect();
        FaultCounts {
            messages_lost: net.lost,
            messages_delayed: net.delayed,
            messages_duplicated: net.duplicated,
            messages_cut: net.cut,
            syncs_failed: disks.iter().map(|disk| disk.failed_syncs).sum(),
            writes_failed: disks.iter().map(|disk| disk.failed_writes).sum(),
            reads_corrupt: disks.iter().map(|disk| disk.corrupt_reads).sum(),
            files_failed: disks.iter().map(|disk| disk.failed_files).sum(),
            chunks_corrupt: disks.iter().map(|disk| disk.corrupt_chunks).sum(),
            writes_to_full_disk: disks.iter().map(|disk| disk.full_writes).sum(),
            batches_lost: disks.iter().map(|disk| disk.lost_batches).sum(),
            snapshots_installed: cluster.snapshots_installed(),
            pruned: cluster.pruned(),
            ..self.counts
        }
    }

    async fn lose_leader(&mut self, cluster: &mut SimCluster) {
        let Some(leader) = cluster.leader() else {
            return;
        };
        if self.rng.happens(600_000) {
            self.kill(cluster, leader).await;
        } else {
            self.partition(cluster, leader);
        }
    }

    /// Shuts a server down as SIGTERM does: it transfers leadership and flushes, as far as the timeout allows.
    async fn stop(&mut self, cluster: &mut SimCluster, index: usize) {
        if let Some(parts) = &cluster.servers[index].parts {
            let stopped = timeout(STOP_TIMEOUT, parts.replica.stop()).await;
            tracing::info!(server = cluster.servers[index].name, ?stopped, "stop");
            self.counts.stops += 1;
        }
        self.crash(cluster, index);
    }

    /// Crashes a server. If its disk is slow, or is made slow here, the crash waits briefly for a log write to interrupt. Steps are whole
    /// seconds, so a crash would rarely hit a write by chance.
    async fn kill(&mut self, cluster: &mut SimCluster, index: usize) {
        let runtime = cluster.servers[index].runtime.clone();
        let before = runtime.disk_latency();
        let mut latency = before;
        if latency.is_zero() && self.secondary_rng.happens(SLOW_BEFORE_CRASH_PPM) {
            latency = self.draw_write_latency();
        }
        if !latency.is_zero() && cluster.servers[index].parts.is_some() {
            runtime.set_disk_latency(latency);
            let until = Instant::now() + LOG_WRITE_WAIT;
            while !runtime.is_writing_log() && Instant::now() < until {
                sleep(POLL_INTERVAL).await;
            }
            let latency_ms = latency.as_millis() as u64;
            sleep(Duration::from_millis(self.secondary_rng.below(latency_ms))).await;
            self.counts.crashes_during_log_write += u64::from(runtime.is_writing_log());
        }
        self.crash(cluster, index);
        runtime.set_disk_latency(before);
    }

    fn crash(&mut self, cluster: &mut SimCluster, index: usize) {
        if cluster.servers[index].parts.is_none() {
            return;
        }
        if cluster.leader() == Some(index) {
            self.counts.leader_losses += 1;
        }
        tracing::info!(server = cluster.servers[index].name, "crash");
        cluster.crash(index);
        self.counts.crashes += 1;
        let after = Duration::from_millis(self.rng.between(500, 15_000));
        self.restart_at.push((index, Instant::now() + after));
    }

    /// Treats a server whose Raft node failed or whose controller loop ended as crashed, so that it is restarted as a supervisor would do.
    fn reap_failed(&mut self, cluster: &mut SimCluster) {
        let dead: Vec<_> = cluster
            .alive()
            .filter(|(_, _, parts)| {
                parts.replica.node().status().failed.is_some() || parts.leading.is_finished()
            })
            .map(|(index, _, _)| index)
            .collect();
        for index in dead {
            self.crash(cluster, index);
        }
    }

    fn due_restarts(&mut self, now: Instant) -> Vec<usize> {
        let due = self
            .restart_at
            .iter()
            .filter(|(_, at)| *at <= now)
            .map(|(index, _)| *index)
            .collect();
        self.restart_at.retain(|(_, at)| *at > now);
        due
    }

    async fn restart(&mut self, cluster: &mut SimCluster, index: usize) {
        if cluster.members().any(|(member, _)| member == index) {
            if cluster.outdated_members().contains(&index) && self.rng.happens(UPGRADE_PPM) {
                tracing::info!(server = cluster.servers[index].name, "upgraded");
                cluster.upgrade(index);
                self.counts.upgrades += 1;
            }
            // A server cannot start on a full disk, so the operator frees space first.
            if let Some((index, _)) = self.free_space_at.take_if(|(full, _)| *full == index) {
                free_space(cluster, index);
            }
            cluster.start_with_retries(index).await;
            tracing::info!(server = cluster.servers[index].name, "restarted");
            self.counts.restarts += 1;
        }
    }

    fn partition(&mut self, cluster: &mut SimCluster, index: usize) {
        if cluster.leader() == Some(index) {
            self.counts.leader_losses += 1;
        }
        let isolated = [cluster.servers[index].name.clone()];
        let mut others: Vec<_> = cluster
            .names()
            .into_iter()
            .filter(|name| *name != isolated[0])
            .collect();
        // Half of the time, the server is also partitioned from the first three agents.
        if self.rng.happens(500_000) {
            others.extend((1..=3).map(crate::agents::name));
        }
        tracing::info!(?isolated, ?others, "partition");
        cluster.net.cut(&isolated, &others);
        self.counts.partitions += 1;
        self.heal_at =
            Some(Instant::now() + Duration::from_millis(self.rng.between(1_000, 20_000)));
    }

    /// Breaks a random agent's connection without a partition, so it can reconnect at once.
    fn break_connection(&mut self, cluster: &mut SimCluster) {
        let agent = crate::agents::name(1 + self.rng.below(u64::from(self.nodes)) as u32);
        tracing::debug!(agent, "breaking an agent's connection");
        cluster.net.break_connections(&agent);
        self.counts.connections_broken += 1;
    }

    fn inject_network_faults(&mut self, cluster: &mut SimCluster) {
        let faults = match self.rng.below(4) {
            0 => NetFaults::default(),
            // Duplicates alone, as caused by a sender that retries too early.
            1 => NetFaults {
                duplicate_rate: 200_000,
                ..NetFaults::default()
            },
            2 => NetFaults {
                loss_rate: 5_000,
                delay_rate: 50_000,
                max_delay_ms: 50,
                duplicate_rate: 10_000,
            },
            _ => NetFaults {
                loss_rate: 50_000,
                delay_rate: 200_000,
                max_delay_ms: 300,
                duplicate_rate: 20_000,
            },
        };
        tracing::info!(?faults, "injecting network faults");
        cluster.net.set_faults(faults);
    }

    fn jump_clock(&mut self, cluster: &mut SimCluster) {
        let server = self.random_member(cluster);
        let offset_ms = self.rng.between(0, 7_200_000) as i64 - 3_600_000;
        tracing::info!(
            server = cluster.servers[server].name,
            offset_ms,
            "clock jump"
        );
        cluster.servers[server].clock.set_offset(offset_ms);
        self.counts.clock_jumps += 1;
    }

    /// Fills a random server's disk beyond its reserve for a while, as another process might. Any previously filled disk is freed first.
    fn fill_disk(&mut self, cluster: &mut SimCluster) {
        if let Some((index, _)) = self.free_space_at.take() {
            free_space(cluster, index);
        }
        let server = self.random_member(cluster);
        let disks = &cluster.servers[server].disks;
        let completely = self.rng.happens(500_000);
        tracing::info!(
            server = cluster.servers[server].name,
            completely,
            "disk filled"
        );
        if completely {
            disks.set_space(DiskCapacity {
                free: 0,
                ..NEARLY_FULL
            });
            disks.set_faults(DiskFaults {
                full: true,
                ..disks.faults()
            });
        } else {
            disks.set_space(NEARLY_FULL);
        }
        self.counts.disks_filled += 1;
        let after = Duration::from_millis(self.rng.between(2_000, 15_000));
        self.free_space_at = Some((server, Instant::now() + after));
    }

    /// Makes a random server's disk slow, or fast again if it is slow.
    fn toggle_slow_disk(&mut self, cluster: &SimCluster) {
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
    fn draw_write_latency(&self) -> Duration {
        let (min, max) = WRITE_LATENCY_MS;
        Duration::from_millis(self.secondary_rng.between(min, max))
    }

    fn inject_disk_faults(&mut self, cluster: &mut SimCluster) {
        let server = self.random_member(cluster);
        let base = cluster.bug_disk_faults();
        let faults = match self.rng.below(5) {
            0 => DiskFaults {
                sync_failure_rate: 5_000,
                ..base
            },
            1 => DiskFaults {
                write_failure_rate: 2_000,
                ..base
            },
            2 => DiskFaults {
                corrupt_read_rate: 20_000,
                ..base
            },
            3 => DiskFaults {
                file_failure_rate: 200_000,
                ..base
            },
            _ => DiskFaults {
                corrupt_chunk_rate: 200_000,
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

/// Undoes [`Faults::fill_disk`].
fn free_space(cluster: &SimCluster, index: usize) {
    let disks = &cluster.servers[index].disks;
    disks.set_space(DEFAULT_SPACE);
    disks.set_faults(DiskFaults {
        full: false,
        ..disks.faults()
    });
}
