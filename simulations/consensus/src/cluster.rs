//! The machines of a run: their disks, the images of those, and how their servers start and crash.

use crate::history::Point;
use crate::injected_bugs::{InjectedBug, read_evidence, write_evidence};
use crate::options::{Options, stream};
use crate::process::{Endpoint, Process};
use crate::witnessed::{ProcessId, Witnessed};
use eventstore_disk::StoreConfig;
use fakes::{SimClock, SimDisks, SimNet, SimRng, SimRuntime};
use raft::{DiskIdentity, NodeConfig, NodeId};
use replica::config::DiskReserve;
use replica::{QueueLimits, Replica, ReplicaConfig, StartError};
use seams::{Peer, Seams};
use std::sync::Arc;
use tokio::time::Instant;

/// What the judge knows about the content of a disk. It is rolled back with the disk.
#[derive(Clone, Default)]
pub struct DiskRecord {
    pub witnessed: Witnessed,
    /// The server's state when it was first seen fenced.
    pub fenced_at: Option<Point>,
    /// Whether the state on the disk has a format level for which the run allows rollbacks.
    pub may_be_imaged: bool,
}

/// A copy of a disk, as a power failure would have left it.
#[derive(Clone)]
pub struct Image {
    /// The step that took it.
    pub step: u64,
    disks: SimDisks,
    record: DiskRecord,
}

pub struct Machine {
    pub peer: Peer,
    pub disks: SimDisks,
    pub runtime: SimRuntime,
    pub entropy: SimRng,
    /// The highest format level that its binary supports.
    pub max_level: u32,
    pub record: DiskRecord,
    pub images: Vec<Image>,
    pub process: Option<Process>,
    /// A retired machine is never started again.
    pub is_retired: bool,
    /// The cluster id with which it starts on an empty disk.
    cluster_id: String,
    starts: u64,
}

impl Machine {
    pub fn replica(&self) -> Option<&Replica> {
        Some(&self.process.as_ref()?.endpoint.replica)
    }
}

/// A machine's index is stable, because retired machines stay in `machines`.
pub struct Cluster {
    pub machines: Vec<Machine>,
    pub net: SimNet,
    options: Options,
    clock: SimClock,
    image_rng: SimRng,
}

impl Cluster {
    /// Creates the first machines without starting them.
    pub fn new(options: Options) -> Self {
        let mut cluster = Self {
            machines: Vec::new(),
            net: SimNet::new(SimRng::new(options.seed, stream::NETWORK)),
            options,
            clock: SimClock::new(Instant::now()),
            image_rng: SimRng::new(options.seed, stream::IMAGES),
        };
        for _ in 0..options.servers {
            cluster.add(None, "simulated", options.first_level());
        }
        cluster
    }

    /// Adds a stopped machine with an empty disk and a new id, and returns its index. Without a name it gets a new one.
    pub fn add(&mut self, name: Option<String>, cluster_id: &str, max_level: u32) -> usize {
        let index = self.machines.len();
        let id = index as NodeId + 1;
        let name = name.unwrap_or_else(|| format!("server-{id}"));
        let address = format!("{name}:6443");
        let seed = self.options.seed;
        self.machines.push(Machine {
            peer: Peer { id, name, address },
            disks: SimDisks::new(SimRng::new(seed, stream::DISKS + id)),
            runtime: SimRuntime::default(),
            entropy: SimRng::new(seed, stream::ENTROPY + id),
            max_level,
            record: DiskRecord::default(),
            images: Vec::new(),
            process: None,
            is_retired: false,
            cluster_id: cluster_id.to_owned(),
            starts: 0,
        });
        index
    }

    pub fn name(&self, index: usize) -> String {
        self.machines[index].peer.name.clone()
    }

    pub fn names(&self, indexes: &[usize]) -> Vec<String> {
        indexes.iter().map(|index| self.name(*index)).collect()
    }

    /// The machines that are not retired, running or not.
    pub fn in_use(&self) -> Vec<usize> {
        self.select(|_| true)
    }

    pub fn stopped(&self) -> Vec<usize> {
        self.select(|machine| machine.process.is_none())
    }

    fn select(&self, is_wanted: impl Fn(&Machine) -> bool) -> Vec<usize> {
        let machines = self.machines.iter().enumerate();
        let wanted = machines.filter(|(_, machine)| !machine.is_retired && is_wanted(machine));
        wanted.map(|(index, _)| index).collect()
    }

    pub fn endpoints(&self) -> Vec<Endpoint> {
        let processes = self.machines.iter().flat_map(|machine| &machine.process);
        processes.map(|process| process.endpoint.clone()).collect()
    }

    /// The running server that considers itself the leader in the highest term.
    pub fn leader(&self) -> Option<Endpoint> {
        let status = |endpoint: &Endpoint| endpoint.replica.node().status();
        let leaders = self.endpoints().into_iter().filter(|it| status(it).leads());
        leaders.max_by_key(|it| status(it).term)
    }

    pub async fn start(&mut self, index: usize) -> Result<(), StartError> {
        let config = self.config(index)?;
        let machine = &mut self.machines[index];
        machine.starts += 1;
        let id = ProcessId {
            machine: index,
            start: machine.starts,
        };
        let seams = Seams {
            directory: machine.disks.directory(),
            network: self.net.attach(&machine.peer.name),
            clock: Arc::new(self.clock.clone()),
            runtime: Arc::new(machine.runtime.clone()),
            entropy: Arc::new(machine.entropy.clone()),
        };
        machine.process = Some(Process::start(id, config, seams).await?);
        Ok(())
    }

    /// Stops a server as a power failure would.
    pub fn crash(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        if let Some(process) = machine.process.take() {
            self.net.detach(&machine.peer.name);
            machine.disks.crash();
            process.kill();
        }
    }

    pub fn take_image(&mut self, index: usize, step: u64) {
        let machine = &mut self.machines[index];
        let disks = SimDisks::new(self.image_rng.clone());
        disks.copy_from(&machine.disks);
        let record = machine.record.clone();
        machine.images.push(Image {
            step,
            disks,
            record,
        });
    }

    /// Replaces the disk of a stopped server.
    pub fn restore(&mut self, index: usize, image: &Image) {
        let machine = &mut self.machines[index];
        let has_bug = self.options.bug == Some(InjectedBug::BaselessEvidence);
        let evidence = has_bug.then(|| read_evidence(&machine.disks));
        machine.disks.copy_from(&image.disks);
        if let Some(evidence) = evidence.flatten() {
            write_evidence(&machine.disks, evidence);
        }
        machine.record = image.record.clone();
    }

    fn config(&self, index: usize) -> Result<ReplicaConfig, raft::StartError> {
        let machine = &self.machines[index];
        let known = DiskIdentity::read(&*machine.disks.directory())?;
        let cluster_id = known.map_or_else(|| machine.cluster_id.clone(), |known| known.cluster);
        let first_machines = &self.machines[..self.options.servers];
        let first_peers = first_machines.iter().map(|first| first.peer.clone());
        Ok(ReplicaConfig {
            name: machine.peer.name.clone(),
            raft: NodeConfig {
                bootstrap: (index < self.options.servers).then(|| first_peers.collect()),
                snapshot_log_bytes: self.options.snapshot_log_bytes,
                keep_entries: self.options.keep_entries,
                keep_lagging_bytes: 0,
                ..NodeConfig::new(machine.peer.id, cluster_id)
            },
            store: StoreConfig {
                max_supported_version: machine.max_level,
                ..StoreConfig::default()
            },
            queue: QueueLimits::default(),
            disk_reserve: DiskReserve::default(),
            tamper: None,
        })
    }
}
