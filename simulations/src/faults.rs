//! Injects faults drawn from the seed, and counts them.

pub mod counts;
mod spells;

use crate::cluster::SimCluster;
use crate::fakes::{DiskFaults, EMPTY, SimRng, Weather};
use counts::FaultCounts;
use seams::Room;
use spells::Spells;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// A leader is lost in each such span at least. Counted from the start, so that a shorter run of the same seed is the beginning of the
/// longer one.
const LEADER_LOST_EVERY: Duration = Duration::from_secs(150);
/// Between two faults.
const QUIET_MS: (u64, u64) = (4_000, 25_000);
/// Steps in which an agent's connection breaks, in a million.
const BREAKS: u64 = 50_000;
/// Steps in which a server's disk becomes slow, or quick again, in a million; and how long each write takes on a slow one.
const SLOWS: u64 = 40_000;
const A_WRITE_TAKES_MS: (u64, u64) = (1, 20);
/// Crashes before which a quick disk becomes slow, in a million.
const SLOWS_AND_DIES: u64 = 500_000;
/// So long it is waited for a write that a crash can strike.
const STRIKES_WITHIN: Duration = Duration::from_millis(500);
const LOOK_EVERY: Duration = Duration::from_millis(1);
/// Crashes of just any server in whose place it is told to stop, in a million; and how long it is given, as by `server::server::run`.
const STOPS: u64 = 300_000;
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Restarts of a server of the release before that bring it the next, in a million.
const UPGRADES: u64 = 400_000;
/// A hundredth is left: less than the reserve.
const FILLED: Room = Room {
    total: EMPTY.total,
    free: EMPTY.total / 100,
};

/// Draws faults and carries them out, one step of a run at a time.
pub struct Faults {
    rng: SimRng,
    /// For slow disks and clean stops: with a stream of their own they leave the others as each seed has drawn them before.
    later: SimRng,
    spells: Spells,
    /// How many agents there are.
    nodes: u32,
    pub counts: FaultCounts,
    started: Instant,
    next: Instant,
    heal_at: Option<Instant>,
    /// Others make room again on this server's disk, which they may have filled to the last byte.
    room_at: Option<(usize, Instant)>,
    restart_at: Vec<(usize, Instant)>,
}

impl Faults {
    pub fn new([rng, later, spells]: [SimRng; 3], nodes: u32) -> Self {
        let started = Instant::now();
        Self {
            rng,
            later,
            spells: Spells::new(spells),
            nodes,
            counts: FaultCounts::default(),
            started,
            next: started + Duration::from_secs(15),
            heal_at: None,
            room_at: None,
            restart_at: Vec::new(),
        }
    }

    /// What is due now.
    pub async fn step(&mut self, cluster: &mut SimCluster) {
        let now = Instant::now();
        if self.heal_at.is_some_and(|at| at <= now) {
            tracing::info!("the partition is healed");
            cluster.net.heal();
            self.heal_at = None;
        }
        if let Some((index, _)) = self.room_at.take_if(|(_, at)| *at <= now) {
            make_room(cluster, index);
        }
        for index in self.due_restarts(now) {
            self.restart(cluster, index).await;
        }
        self.bury(cluster);
        if self.rng.happens(BREAKS) {
            self.break_connection(cluster);
        }
        if self.later.happens(SLOWS) {
            self.slow(cluster);
        }
        self.spells.step(cluster, &mut self.counts);
        if now < self.next {
            return;
        }
        self.next = now + Duration::from_millis(self.rng.between(QUIET_MS.0, QUIET_MS.1));
        let owed = (now - self.started).as_secs() / LEADER_LOST_EVERY.as_secs();
        if self.counts.leader_losses < owed || self.rng.happens(300_000) {
            self.lose_leader(cluster).await;
            return;
        }
        match self.rng.below(5) {
            0 => {
                let index = self.any(cluster);
                if self.later.happens(STOPS) {
                    self.stop(cluster, index).await;
                } else {
                    self.kill(cluster, index).await;
                }
            }
            1 => self.partition(cluster, self.any(cluster)),
            2 => self.weather(cluster),
            3 => self.clock(cluster),
            _ if self.rng.happens(500_000) => self.fill(cluster),
            _ => self.disk(cluster),
        }
    }

    /// Everything is whole again: no cuts, fair weather, clocks right, all servers up.
    pub async fn heal(&mut self, cluster: &mut SimCluster) {
        cluster.net.heal();
        cluster.net.set_weather(Weather::default());
        self.heal_at = None;
        for index in 0..cluster.servers.len() {
            cluster.servers[index].clock.set_off(0);
            let faults = cluster.planted_disk();
            cluster.servers[index].disks.set_faults(faults);
            cluster.servers[index].disks.set_room(EMPTY);
        }
        self.spells.end(cluster);
        self.room_at = None;
        for index in cluster.old() {
            self.crash(cluster, index);
            cluster.upgrade(index);
            self.counts.upgrades += 1;
        }
        self.bury(cluster);
        self.restart_at.clear();
        let dead = cluster.members();
        let dead = dead.filter(|(_, server)| server.parts.is_none());
        let dead: Vec<_> = dead.map(|(index, _)| index).collect();
        for index in dead {
            self.restart(cluster, index).await;
        }
    }

    /// One of the servers that have not been removed.
    fn any(&self, cluster: &SimCluster) -> usize {
        let members: Vec<_> = cluster.members().map(|(index, _)| index).collect();
        members[self.rng.below(members.len() as u64) as usize]
    }

    /// Takes the network's and the disks' counts in.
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
            messages_repeated: net.repeated,
            messages_cut: net.cut,
            syncs_failed: disks.iter().map(|disk| disk.failed_syncs).sum(),
            writes_failed: disks.iter().map(|disk| disk.failed_writes).sum(),
            reads_corrupt: disks.iter().map(|disk| disk.corrupt_reads).sum(),
            files_failed: disks.iter().map(|disk| disk.failed_files).sum(),
            pieces_wrong: disks.iter().map(|disk| disk.wrong_pieces).sum(),
            writes_without_room: disks.iter().map(|disk| disk.full_writes).sum(),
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

    /// It ends as a process does that is told to: it hands leadership over and flushes, as far as it comes.
    async fn stop(&mut self, cluster: &mut SimCluster, index: usize) {
        if let Some(parts) = &cluster.servers[index].parts {
            let stopped = timeout(STOP_TIMEOUT, parts.replica.stop()).await;
            tracing::info!(server = cluster.servers[index].name, ?stopped, "stop");
            self.counts.stops += 1;
        }
        self.crash(cluster, index);
    }

    /// It dies. Where its disk is slow, or becomes so just then, it does that within a write of its log, if one comes soon: steps are whole
    /// seconds, and hardly a write would be under way by itself.
    async fn kill(&mut self, cluster: &mut SimCluster, index: usize) {
        let runtime = cluster.servers[index].runtime.clone();
        let before = runtime.disk_takes();
        let mut takes = before;
        if takes.is_zero() && self.later.happens(SLOWS_AND_DIES) {
            takes = self.a_write_takes();
        }
        if !takes.is_zero() && cluster.servers[index].parts.is_some() {
            runtime.set_disk_takes(takes);
            let until = Instant::now() + STRIKES_WITHIN;
            while !runtime.writes_log() && Instant::now() < until {
                sleep(LOOK_EVERY).await;
            }
            let takes_ms = takes.as_millis() as u64;
            sleep(Duration::from_millis(self.later.below(takes_ms))).await;
            self.counts.writes_struck += u64::from(runtime.writes_log());
        }
        self.crash(cluster, index);
        runtime.set_disk_takes(before);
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

    /// A server that stopped by itself (its disk failed, or its leader's loop ended) is dead: whoever watches over it starts it again.
    fn bury(&mut self, cluster: &mut SimCluster) {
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
            if cluster.old().contains(&index) && self.rng.happens(UPGRADES) {
                tracing::info!(server = cluster.servers[index].name, "upgraded");
                cluster.upgrade(index);
                self.counts.upgrades += 1;
            }
            // On a full disk it can't even start: whoever starts it has made room.
            if let Some((index, _)) = self.room_at.take_if(|(full, _)| *full == index) {
                make_room(cluster, index);
            }
            cluster.start_at_last(index).await;
            tracing::info!(server = cluster.servers[index].name, "restarted");
            self.counts.restarts += 1;
        }
    }

    fn partition(&mut self, cluster: &mut SimCluster, index: usize) {
        if cluster.leader() == Some(index) {
            self.counts.leader_losses += 1;
        }
        let alone = [cluster.servers[index].name.clone()];
        let mut others: Vec<_> = cluster
            .names()
            .into_iter()
            .filter(|name| *name != alone[0])
            .collect();
        // Half of the time its agents are on its side.
        if self.rng.happens(500_000) {
            others.extend((1..=3).map(crate::agents::name));
        }
        tracing::info!(?alone, ?others, "partition");
        cluster.net.cut(&alone, &others);
        self.counts.partitions += 1;
        self.heal_at =
            Some(Instant::now() + Duration::from_millis(self.rng.between(1_000, 20_000)));
    }

    /// An agent's connection goes, and nothing else: it dials again.
    fn break_connection(&mut self, cluster: &mut SimCluster) {
        let agent = crate::agents::name(1 + self.rng.below(u64::from(self.nodes)) as u32);
        tracing::debug!(agent, "breaking an agent's connection");
        cluster.net.break_connections(&agent);
        self.counts.connections_broken += 1;
    }

    fn weather(&mut self, cluster: &mut SimCluster) {
        let weather = match self.rng.below(4) {
            0 => Weather::default(),
            // What a sender that tries again too early makes of any network.
            1 => Weather {
                repeat: 200_000,
                ..Weather::default()
            },
            2 => Weather {
                loss: 5_000,
                slow: 50_000,
                slow_ms: 50,
                repeat: 10_000,
            },
            _ => Weather {
                loss: 50_000,
                slow: 200_000,
                slow_ms: 300,
                repeat: 20_000,
            },
        };
        tracing::info!(?weather);
        cluster.net.set_weather(weather);
    }

    fn clock(&mut self, cluster: &mut SimCluster) {
        let server = self.any(cluster);
        let off_ms = self.rng.between(0, 7_200_000) as i64 - 3_600_000;
        tracing::info!(server = cluster.servers[server].name, off_ms, "clock jump");
        cluster.servers[server].clock.set_off(off_ms);
        self.counts.clock_jumps += 1;
    }

    /// What others write on a disk leaves less than the reserve for a while; what was full before has room again.
    fn fill(&mut self, cluster: &mut SimCluster) {
        if let Some((index, _)) = self.room_at.take() {
            make_room(cluster, index);
        }
        let server = self.any(cluster);
        let disks = &cluster.servers[server].disks;
        let to_the_last_byte = self.rng.happens(500_000);
        tracing::info!(
            server = cluster.servers[server].name,
            to_the_last_byte,
            "disk filled"
        );
        if to_the_last_byte {
            disks.set_room(Room { free: 0, ..FILLED });
            disks.set_faults(DiskFaults {
                full: true,
                ..disks.faults()
            });
        } else {
            disks.set_room(FILLED);
        }
        self.counts.disks_filled += 1;
        let after = Duration::from_millis(self.rng.between(2_000, 15_000));
        self.room_at = Some((server, Instant::now() + after));
    }

    /// A server's disk takes its time for each write from now on; or it does no longer.
    fn slow(&mut self, cluster: &SimCluster) {
        let members: Vec<_> = cluster.members().map(|(_, server)| server).collect();
        let Some(server) = self.later.pick(&members) else {
            return;
        };
        let mut takes = Duration::ZERO;
        if server.runtime.disk_takes().is_zero() {
            takes = self.a_write_takes();
            self.counts.disks_slowed += 1;
        }
        tracing::info!(
            server = server.name,
            ?takes,
            "setting the disk's write latency"
        );
        server.runtime.set_disk_takes(takes);
    }

    /// On a slow disk.
    fn a_write_takes(&self) -> Duration {
        let (least, most) = A_WRITE_TAKES_MS;
        Duration::from_millis(self.later.between(least, most))
    }

    fn disk(&mut self, cluster: &mut SimCluster) {
        let server = self.any(cluster);
        let right = cluster.planted_disk();
        let faults = match self.rng.below(5) {
            0 => DiskFaults {
                sync_fails: 5_000,
                ..right
            },
            1 => DiskFaults {
                write_fails: 2_000,
                ..right
            },
            2 => DiskFaults {
                reads_corrupt: 20_000,
                ..right
            },
            3 => DiskFaults {
                files_fail: 200_000,
                ..right
            },
            _ => DiskFaults {
                pieces_wrong: 200_000,
                ..right
            },
        };
        // One that is full stays so for its time.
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

/// What was full has room again.
fn make_room(cluster: &SimCluster, index: usize) {
    let disks = &cluster.servers[index].disks;
    disks.set_room(EMPTY);
    disks.set_faults(DiskFaults {
        full: false,
        ..disks.faults()
    });
}
