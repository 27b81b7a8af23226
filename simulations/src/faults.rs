//! Injects faults drawn from the seed, and counts them.

pub mod agents;
mod common;
pub mod counts;
mod disks;
pub mod lasting;
mod partitions;
pub mod profile;
mod slowdowns;

use crate::cluster::SimCluster;
use crate::fakes::{DEFAULT_SPACE, NetFaults, SimRng};
use counts::FaultCounts;
use lasting::Lasting;
use profile::FaultProfile;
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

/// Draws faults and carries them out, one step of a run at a time.
pub struct Faults {
    rng: SimRng,
    /// Draws slow disks and clean shutdowns. A separate stream keeps these draws from changing a seed's other faults.
    secondary_rng: SimRng,
    /// Draws the faults that only some profiles have.
    profile_rng: SimRng,
    profile: FaultProfile,
    lasting: Option<Lasting>,
    slowdowns: Slowdowns,
    /// How many agents there are.
    nodes: u32,
    pub counts: FaultCounts,
    started: Instant,
    next: Instant,
    heal_at: Option<Instant>,
    correct_clocks_at: Option<Instant>,
    /// The servers whose disks are nearly or completely full, and when their space is freed.
    free_space_at: Vec<(usize, Instant)>,
    restart_at: Vec<(usize, Instant)>,
}

impl Faults {
    pub fn new(
        [rng, secondary_rng, slowdowns, profile_rng]: [SimRng; 4],
        profile: FaultProfile,
        nodes: u32,
    ) -> Self {
        let started = Instant::now();
        Self {
            rng,
            secondary_rng,
            profile_rng,
            profile,
            lasting: None,
            slowdowns: Slowdowns::new(slowdowns),
            nodes,
            counts: FaultCounts::default(),
            started,
            next: started + Duration::from_secs(15),
            heal_at: None,
            correct_clocks_at: None,
            free_space_at: Vec::new(),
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
        self.free_space(cluster, |_, at| at <= now);
        self.step_common(cluster);
        self.begin_lasting(cluster);
        self.renew_lasting(cluster);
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
        let pause_ms = self.rng.between(PAUSE_MS.0, PAUSE_MS.1);
        self.next = now + Duration::from_millis(pause_ms * 100 / self.profile.frequency_percent);
        let required_losses = (now - self.started).as_secs() / LEADER_LOSS_INTERVAL.as_secs();
        if self.counts.leader_losses < required_losses || self.rng.happens(300_000) {
            self.lose_leader(cluster).await;
            return;
        }
        match self.profile.draw_kind(&self.rng) {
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

    /// Ends all faults, upgrades the remaining servers and restarts those that are down.
    pub async fn heal(&mut self, cluster: &mut SimCluster) {
        self.lasting = None;
        for index in cluster.outdated_members() {
            self.crash(cluster, index);
            cluster.upgrade(index);
            self.counts.upgrades += 1;
        }
        self.heal_all_but_lasting(cluster).await;
    }

    /// Ends all network, clock and disk faults and restarts the servers that are down, except for the lasting fault.
    pub async fn heal_all_but_lasting(&mut self, cluster: &mut SimCluster) {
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
        self.free_space_at.clear();
        self.renew_lasting(cluster);
        self.reap_failed(cluster);
        self.restart_at.clear();
        let dead = cluster.members();
        let dead = dead.filter(|(_, server)| server.parts.is_none());
        let dead: Vec<_> = dead.map(|(index, _)| index).collect();
        for index in dead {
            self.restart(cluster, index).await;
        }
    }

    pub fn has_lasting(&self) -> bool {
        self.lasting.is_some()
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
        // No partition deposes a cluster's only server.
        if self.rng.happens(600_000) || cluster.members().count() == 1 {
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
        if cluster.members().any(|(member, _)| member == index) && !self.stays_down(index) {
            if cluster.outdated_members().contains(&index) && self.rng.happens(UPGRADE_PPM) {
                tracing::info!(server = cluster.servers[index].name, "upgraded");
                cluster.upgrade(index);
                self.counts.upgrades += 1;
            }
            // A server cannot start on a full disk, so the operator frees space first.
            self.free_space(cluster, |full, _| full == index);
            self.renew_lasting(cluster);
            cluster.start_with_retries(index).await;
            tracing::info!(server = cluster.servers[index].name, "restarted");
            self.counts.restarts += 1;
        }
    }

    /// Breaks a random agent's connection without a partition, so it can reconnect at once.
    fn break_connection(&mut self, cluster: &mut SimCluster) {
        let agent = crate::agents::name(1 + self.rng.below(u64::from(self.nodes)) as u32);
        tracing::debug!(agent, "breaking an agent's connection");
        cluster.net.break_connections(&agent);
        self.counts.connections_broken += 1;
    }

    fn inject_network_faults(&mut self, cluster: &mut SimCluster) {
        let scaled = |rate: u64| rate * self.profile.network_percent / 100;
        let faults = match self.rng.below(4) {
            0 => NetFaults::default(),
            // Duplicates alone, as caused by a sender that retries too early.
            1 => NetFaults {
                duplicate_rate: scaled(200_000),
                ..NetFaults::default()
            },
            2 => NetFaults {
                loss_rate: scaled(5_000),
                delay_rate: scaled(50_000),
                max_delay_ms: 50,
                duplicate_rate: scaled(10_000),
            },
            _ => NetFaults {
                loss_rate: scaled(50_000),
                delay_rate: scaled(200_000),
                max_delay_ms: 300,
                duplicate_rate: scaled(20_000),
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
}
