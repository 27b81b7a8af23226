//! Servers in one process: real RocksDB in temporary folders, a network in memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft::{AppendError, Node, NodeConfig, NodeId, Position, StartError, Status};
use raft_storage::FileDirectory;
use seams::{Directory, MemoryHub, Network, Peer, Seams, SystemEntropy};
use tempfile::TempDir;
use tokio::time::{Instant, sleep, timeout};

pub mod counted;
mod data_dir;
pub mod intercepted;
mod machine;
mod paused;

pub use machine::{POINTER, Probe, TestMachine};

/// The timeout of every wait, ample on a healthy machine.
const TIMEOUT: Duration = Duration::from_secs(30);

type NetworkWrapper = Box<dyn Fn(Arc<dyn Network>) -> Arc<dyn Network> + Send + Sync>;

pub struct Cluster {
    pub hub: MemoryHub,
    pub folders: BTreeMap<NodeId, Arc<TempDir>>,
    pub nodes: BTreeMap<NodeId, Node>,
    pub probes: BTreeMap<NodeId, Probe>,
    /// Wraps each server's network.
    pub wrap_network: NetworkWrapper,
    /// Wraps each server's data directory.
    wrap_directory: fn(Arc<dyn Directory>) -> Arc<dyn Directory>,
    /// Configures the servers that are started from now on.
    pub configure: fn(&mut NodeConfig),
    /// Sets [`Probe::fail_installed`] for the servers that are started from now on.
    pub fail_installed: bool,
}

/// Long election timeouts, so that a leader survives a pause of seconds, and a transfer's target wins even on a slow disk.
pub fn slow_elections(config: &mut NodeConfig) {
    config.timings.election_min_ms = 2_000;
    config.timings.election_max_ms = 3_000;
}

pub fn peer(id: NodeId) -> Peer {
    Peer {
        id,
        name: format!("server-{id}"),
        address: format!("memory:{id}"),
    }
}

impl Cluster {
    /// Bootstraps a cluster of servers 1 to `size`.
    pub async fn start(size: u64, configure: fn(&mut NodeConfig)) -> Self {
        Self::start_with_network(size, configure, |network| network).await
    }

    pub async fn start_with_network(
        size: u64,
        configure: fn(&mut NodeConfig),
        wrap_network: impl Fn(Arc<dyn Network>) -> Arc<dyn Network> + Send + Sync + 'static,
    ) -> Self {
        Self::start_with_wrappers(size, configure, wrap_network, |directory| directory).await
    }

    pub async fn start_with_wrappers(
        size: u64,
        configure: fn(&mut NodeConfig),
        wrap_network: impl Fn(Arc<dyn Network>) -> Arc<dyn Network> + Send + Sync + 'static,
        wrap_directory: fn(Arc<dyn Directory>) -> Arc<dyn Directory>,
    ) -> Self {
        let mut cluster = Self {
            hub: MemoryHub::default(),
            folders: BTreeMap::new(),
            nodes: BTreeMap::new(),
            probes: BTreeMap::new(),
            wrap_network: Box::new(wrap_network),
            wrap_directory,
            configure,
            fail_installed: false,
        };
        for id in 1..=size {
            cluster
                .run(id, Some((1..=size).map(peer).collect()))
                .await
                .unwrap();
        }
        cluster
    }

    /// Starts or restarts a server.
    pub async fn run(
        &mut self,
        id: NodeId,
        bootstrap: Option<Vec<Peer>>,
    ) -> Result<(), StartError> {
        self.run_in(id, "test", bootstrap).await
    }

    /// Like [`Self::run`], with the cluster id `name`.
    pub async fn run_in(
        &mut self,
        id: NodeId,
        name: &str,
        bootstrap: Option<Vec<Peer>>,
    ) -> Result<(), StartError> {
        let folder = self.folders.entry(id).or_insert_with(data_dir::create);
        let directory = (self.wrap_directory)(Arc::new(open(folder).await));
        let probe = Probe::default();
        *probe.fail_installed.lock().unwrap() = self.fail_installed;
        let machine = TestMachine::open(directory.clone(), probe.clone());
        let (clock, runtime) = paused::seams();
        let seams = Seams {
            directory,
            network: (self.wrap_network)(self.hub.plug(&peer(id).name)),
            clock,
            runtime,
            entropy: Arc::new(SystemEntropy),
        };
        let mut config = NodeConfig::new(id, name);
        config.bootstrap = bootstrap;
        (self.configure)(&mut config);
        let node = Node::start(config, seams, Box::new(machine)).await?;
        self.nodes.insert(id, node);
        self.probes.insert(id, probe);
        Ok(())
    }

    /// Stops a server like a crash, with no leadership transfer or flush.
    pub fn kill(&mut self, id: NodeId) {
        self.hub.unplug(&peer(id).name);
        self.probes.remove(&id);
        self.nodes.remove(&id);
    }

    pub fn node(&self, id: NodeId) -> &Node {
        &self.nodes[&id]
    }

    /// Waits for a leader that a majority of the members follows.
    pub async fn leader(&self) -> NodeId {
        let found = eventually(async || {
            let statuses: Vec<Status> = self.nodes.values().map(Node::status).collect();
            let leader = statuses
                .iter()
                .filter(|status| status.leads())
                .max_by_key(|status| status.term)?;
            let followed = statuses.iter().filter(|status| {
                status.term == leader.term
                    && status
                        .leader
                        .as_ref()
                        .is_some_and(|peer| peer.id == leader.id)
            });
            (followed.count() * 2 > leader.members.len() && !leader.members.is_empty())
                .then_some(leader.id)
        });
        found.await
    }

    /// Appends on the current leader, and retries until it succeeds.
    pub async fn append(&self, payload: impl Into<Bytes>) -> Position {
        let payload = payload.into();
        eventually(async || {
            let leader = self.nodes.values().find(|node| node.status().leads())?;
            match timeout(Duration::from_secs(2), leader.append(payload.clone(), None)).await {
                Ok(Ok(position)) => Some(position),
                Ok(Err(
                    AppendError::NotLeader { .. } | AppendError::Unknown | AppendError::Stopped,
                ))
                | Err(_) => None,
                Ok(Err(error)) => panic!("{error}"),
            }
        })
        .await
    }

    /// Waits until all running servers have applied `index`.
    pub async fn applied(&self, index: u64) {
        for node in self.nodes.values() {
            let mut applied = node.applied();
            let reached = applied.wait_for(|at| at.is_some_and(|at| at.index >= index));
            timeout(TIMEOUT, reached)
                .await
                .unwrap_or_else(|_| panic!("server {}: {:?}", node.id(), node.status()))
                .unwrap();
        }
    }
}

/// A killed server's threads may hold its folder a little longer.
async fn open(folder: &TempDir) -> FileDirectory {
    eventually(async || FileDirectory::open(folder.path()).ok()).await
}

pub async fn eventually<T>(mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(value) = attempt().await {
            return value;
        }
        assert!(
            Instant::now() < deadline,
            "condition not met within {TIMEOUT:?}"
        );
        sleep(Duration::from_millis(10)).await;
    }
}
