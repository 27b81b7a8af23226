//! A cluster of servers that run the production code, and how they are started, killed and restarted.
//!
//! A crash closes the server's disk and network handles for good and drops its tasks. Its disk keeps a random prefix of the unsynced writes.

use crate::fakes::{DiskFaults, NetHandle, SimClock, SimDisks, SimNet, SimRng, SimRuntime};
use crate::injected_bugs::InjectedBug;
use crate::invariants::Violation;
use crate::invariants::durable::FollowerAck;
use crate::invariants::leaks::Incarnations;
use apiserver::Api;
use apiserver::secrets::KeyFile;
use archive::Archive;
use http::Method;
use nodes::Hub;
use replica::Tamper;
use replica::config::{DiskReserve, HistoryRetention};
use seams::Seams;
use security::config::EncryptionConfig;
use server::Config;
use server::config::{Joined, Member, Snapshots};
use server::server::{Parts, RunError};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

/// The key file of every server.
const SECRETS_KEY: &str = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";
/// Small, so that a server that was down for a while must catch up from a snapshot.
const SNAPSHOTS: Snapshots = Snapshots {
    log_bytes: 128 << 10,
    keep_entries: 50,
    keep_bytes: 64 << 10,
};

/// Small, so that the outcome of a retried proposal must be looked up on disk.
const MAX_OUTCOMES: usize = 8;

/// The API and the agent hub of each running server, by server name.
#[derive(Clone, Default)]
pub struct Frontends {
    open: Arc<Mutex<BTreeMap<String, Frontend>>>,
    /// The names of all members, running or not, like the backend list of a load balancer.
    members: Arc<Mutex<Vec<String>>>,
    /// Injects [`InjectedBug::StaleRead`].
    stale_reads: bool,
}

struct Frontend {
    hub: Hub,
    api: Api,
    sessions: Vec<JoinHandle<()>>,
    /// Becomes true when the server dies.
    dead: watch::Sender<bool>,
}

impl Frontends {
    pub fn hub(&self, server: &str) -> Option<Hub> {
        self.lock().get(server).map(|frontend| frontend.hub.clone())
    }

    /// The path that the server receives. With [`InjectedBug::StaleRead`], a linearizable GET becomes one that allows stale data.
    pub fn path<'a>(&self, method: &Method, path: &'a str) -> Cow<'a, str> {
        if self.stale_reads && method == Method::GET && !path.contains('?') {
            format!("{path}?resourceVersion=0").into()
        } else {
            path.into()
        }
    }

    /// The names of all members, running or not.
    pub fn members(&self) -> Vec<String> {
        let members = self.members.lock();
        members.unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set_members(&self, names: Vec<String>) {
        let members = self.members.lock();
        *members.unwrap_or_else(PoisonError::into_inner) = names;
    }

    /// A running server's API, and a receiver that becomes true when the server crashes.
    pub fn api(&self, server: &str) -> Option<(Api, watch::Receiver<bool>)> {
        self.lock()
            .get(server)
            .map(|frontend| (frontend.api.clone(), frontend.dead.subscribe()))
    }

    /// Runs an agent session until it ends or the server crashes.
    pub fn spawn(&self, server: &str, session: impl Future<Output = ()> + Send + 'static) {
        if let Some(frontend) = self.lock().get_mut(server) {
            frontend.sessions.retain(|session| !session.is_finished());
            frontend.sessions.push(tokio::spawn(session));
        }
    }

    fn open(&self, server: &str, parts: &Parts) {
        let frontend = Frontend {
            hub: parts.hub.clone(),
            api: parts.api.clone(),
            sessions: Vec::new(),
            dead: watch::Sender::new(false),
        };
        self.lock().insert(server.to_owned(), frontend);
    }

    fn close(&self, server: &str) {
        if let Some(frontend) = self.lock().remove(server) {
            frontend.sessions.iter().for_each(JoinHandle::abort);
            frontend.dead.send_replace(true);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Frontend>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One server, across restarts.
pub struct SimServer {
    pub name: String,
    pub clock: SimClock,
    pub disks: SimDisks,
    pub runtime: SimRuntime,
    rng: SimRng,
    /// The highest format level that its binary supports.
    max_supported_version: u32,
    /// The response to its join request; `None` for an initial member.
    joined: Option<Joined>,
    /// Alters entries before this server applies them. Only scenarios set it.
    #[cfg(test)]
    pub tamper: Option<Tamper>,
    /// A removed server is never restarted.
    removed: bool,
    /// The running incarnation; `None` while the server is down.
    pub parts: Option<Parts>,
}

/// The servers of a run and the network between them. A server's index is stable, because removed servers stay in `servers`.
pub struct SimCluster {
    seed: u64,
    started: Instant,
    pub servers: Vec<SimServer>,
    pub net: SimNet,
    pub frontends: Frontends,
    incarnations: Incarnations,
    /// The history retention of servers started from now on.
    pub retention: HistoryRetention,
    /// The election timeout of servers started from now on.
    pub election_timeout_ms: u64,
    pub max_walk: Option<usize>,
    /// Their `--archive`.
    pub archive: Option<Archive>,
    /// A clone has the default, which deletes no history.
    pub archive_policy: archive::Policy,
    /// Whether they listen on loopback, where no successor can call them.
    pub is_local: bool,
    /// This count and the next cover only the incarnations that have ended.
    snapshots_installed: u64,
    pruned: u64,
    /// The highest index that a crashed server's log had.
    last_log_index: u64,
    /// Set when a crash loses a term or an entry that the server had acknowledged to the leader.
    pub durability_violation: Option<Violation>,
    bug: Option<InjectedBug>,
    initial_members: Vec<Member>,
    node_grace_s: u64,
}

impl SimCluster {
    /// Creates `count` servers without starting them.
    pub fn new(
        seed: u64,
        count: usize,
        bug: Option<InjectedBug>,
        node_grace_s: u64,
        incarnations: Incarnations,
    ) -> Self {
        let started = Instant::now();
        let names: Vec<_> = (1..=count)
            .map(|number| format!("server-{number}"))
            .collect();
        let members = names
            .iter()
            .map(|name| Member {
                name: name.clone(),
                address: format!("{name}:6443"),
            })
            .collect();
        let mut cluster = Self {
            seed,
            started,
            servers: Vec::new(),
            net: SimNet::new(SimRng::new(seed, 2)),
            frontends: Frontends {
                stale_reads: bug == Some(InjectedBug::StaleRead),
                ..Frontends::default()
            },
            incarnations,
            retention: HistoryRetention::default(),
            election_timeout_ms: raft::Timings::default().election_timeout_ms(),
            max_walk: None,
            archive: None,
            archive_policy: archive::Policy::default(),
            is_local: true,
            snapshots_installed: 0,
            pruned: 0,
            last_log_index: 0,
            durability_violation: None,
            bug,
            initial_members: members,
            node_grace_s,
        };
        for name in names {
            cluster.add_server(name, None);
        }
        if bug == Some(InjectedBug::EarlyLevel) {
            cluster
                .net
                .fake_supported_version(eventstore::MAX_SUPPORTED_VERSION);
        }
        cluster
    }

    /// A cluster with the same settings and no servers, in a network of its own.
    fn sibling(&self, seed: u64) -> Self {
        Self {
            started: self.started,
            archive: self.archive.clone(),
            initial_members: self.initial_members.clone(),
            ..Self::new(seed, 0, None, self.node_grace_s, Incarnations::default())
        }
    }

    /// Stopped clones of all members' machines, which reach only each other and the archive.
    pub fn clone_machines(&self, seed: u64) -> Self {
        let mut copy = self.sibling(seed);
        for (_, server) in self.members() {
            let index = copy.add_server(server.name.clone(), server.joined.clone());
            copy.servers[index].disks.copy_from(&server.disks);
            copy.servers[index].max_supported_version = server.max_supported_version;
        }
        copy
    }

    /// One stopped server with an empty disk, in this cluster's network.
    pub fn spare_machine(&self, seed: u64, name: &str) -> Self {
        let initial_members = vec![Member {
            name: name.to_owned(),
            address: format!("{name}:6443"),
        }];
        let mut spare = Self {
            net: self.net.clone(),
            archive: None,
            initial_members,
            ..self.sibling(seed)
        };
        spare.add_server(name.to_owned(), None);
        spare
    }

    /// Adds a stopped server with an empty disk, and returns its index.
    fn add_server(&mut self, name: String, joined: Option<Joined>) -> usize {
        let index = self.servers.len();
        let disks = SimDisks::new(SimRng::new(self.seed, 100 + index as u64));
        let server = SimServer {
            name,
            clock: SimClock::new(self.started),
            runtime: match self.bug {
                Some(InjectedBug::ToldEarly) => SimRuntime::with_early_ack(disks.clone()),
                Some(_) | None => SimRuntime::default(),
            },
            disks,
            rng: SimRng::new(self.seed, 200 + index as u64),
            max_supported_version: eventstore::MAX_SUPPORTED_VERSION,
            joined,
            #[cfg(test)]
            tamper: None,
            removed: false,
            parts: None,
        };
        server.disks.set_faults(self.bug_disk_faults());
        self.servers.push(server);
        self.publish_members();
        index
    }

    /// Makes all existing servers run the previous release from their next start.
    pub fn use_previous_release(&mut self) {
        for server in &mut self.servers {
            server.max_supported_version = eventstore::MAX_SUPPORTED_VERSION - 1;
        }
    }

    /// The indexes of the members that run the previous release.
    pub fn outdated_members(&self) -> Vec<usize> {
        let old = self.members();
        let old = old
            .filter(|(_, server)| server.max_supported_version < eventstore::MAX_SUPPORTED_VERSION);
        old.map(|(index, _)| index).collect()
    }

    /// The highest format level that a member supports; `None` if there is no such member.
    pub fn supported_version(&self, name: &str) -> Option<u32> {
        let mut members = self.members();
        let member = members.find(|(_, server)| server.name == name);
        member.map(|(_, server)| server.max_supported_version)
    }

    /// Makes a server run the current release from its next start.
    pub fn upgrade(&mut self, index: usize) {
        self.servers[index].max_supported_version = eventstore::MAX_SUPPORTED_VERSION;
    }

    /// Adds a server whose join request was accepted, without starting it. It may reuse the name of a removed server.
    pub fn add_joined(&mut self, name: String, joined: Joined) -> usize {
        self.add_server(name, Some(joined))
    }

    /// Permanently stops a server that was removed from the cluster.
    pub fn decommission(&mut self, index: usize) {
        self.crash(index);
        self.servers[index].removed = true;
        self.publish_members();
    }

    fn publish_members(&self) {
        let members = self.members();
        let names = members.map(|(_, server)| server.name.clone());
        self.frontends.set_members(names.collect());
    }

    /// The servers that have not been removed, running or not.
    pub fn members(&self) -> impl Iterator<Item = (usize, &SimServer)> {
        let servers = self.servers.iter().enumerate();
        servers.filter(|(_, server)| !server.removed)
    }

    /// The disk faults that the injected bug causes on every server.
    pub fn bug_disk_faults(&self) -> DiskFaults {
        DiskFaults {
            skips_sync: self.bug == Some(InjectedBug::SkippedSync),
            skips_events: self.bug == Some(InjectedBug::SkippedRevision),
            ..DiskFaults::default()
        }
    }

    pub fn names(&self) -> Vec<String> {
        self.members()
            .map(|(_, server)| server.name.clone())
            .collect()
    }

    /// The servers that are alive.
    pub fn alive(&self) -> impl Iterator<Item = (usize, &SimServer, &Parts)> {
        self.servers
            .iter()
            .enumerate()
            .filter_map(|(index, server)| Some((index, server, server.parts.as_ref()?)))
    }

    /// The running server that considers itself leader in the highest term.
    pub fn leader(&self) -> Option<usize> {
        let leaders = self.alive().filter_map(|(index, _, parts)| {
            let status = parts.replica.status();
            let term = parts.replica.node().status().term;
            (status.leader.as_deref() == Some(parts.replica.name())).then_some((term, index))
        });
        leaders.max().map(|(_, index)| index)
    }

    pub async fn start(&mut self, index: usize) -> Result<(), RunError> {
        let server = &self.servers[index];
        let network: Arc<NetHandle> = self.net.attach(&server.name);
        self.incarnations.begin(&server.name, &network);
        let seams = Seams {
            directory: server.disks.directory(),
            network,
            clock: Arc::new(server.clock.clone()),
            runtime: Arc::new(server.runtime.clone()),
            entropy: Arc::new(server.rng.clone()),
        };
        let tamper: Option<Tamper> = self.bug.and_then(|bug| bug.tamper(server.clock.clone()));
        #[cfg(test)]
        let tamper = tamper.or_else(|| server.tamper.clone());
        let parts = Parts::start(
            &self.config(server),
            seams,
            "-- simulated --".to_owned(),
            Default::default(),
            tamper,
        )
        .await?;
        self.frontends.open(&server.name, &parts);
        self.servers[index].parts = Some(parts);
        Ok(())
    }

    /// Starts a server and retries like a process supervisor, because disk faults can fail a start. Panics if every attempt fails.
    pub async fn start_with_retries(&mut self, index: usize) {
        let mut last_error = String::new();
        for _ in 0..20 {
            match self.start(index).await {
                Ok(()) => return,
                Err(error) => {
                    tracing::debug!(%error, "failed to start a server");
                    last_error = error.to_string();
                    self.servers[index].disks.crash();
                    sleep(Duration::from_millis(500)).await;
                }
            }
        }
        panic!("failed to restart server {index}: {last_error}");
    }

    /// Kills a server as a power failure would, and checks that its disk kept everything that it had acknowledged.
    pub fn crash(&mut self, index: usize) {
        let last_ack = self.last_ack(index);
        self.last_log_index = self.last_log_index();
        let server = &mut self.servers[index];
        let Some(parts) = server.parts.take() else {
            return;
        };
        let flushed = parts.replica.store().flushed().index;
        self.snapshots_installed += parts.replica.snapshots_installed();
        self.pruned += parts.replica.pruned_events();
        self.net.detach(&server.name);
        server.disks.crash();
        self.frontends.close(&server.name);
        self.incarnations.end(&server.name);
        parts.abort();
        if let Some(last_ack) = last_ack {
            server.disks.suppress_read_faults(true);
            let durable = last_ack.check(&server.name, flushed, server.disks.directory());
            server.disks.suppress_read_faults(false);
            self.durability_violation = self.durability_violation.take().or(durable.err());
        }
    }

    /// The last acknowledgement that the current leader received from this follower.
    fn last_ack(&self, index: usize) -> Option<FollowerAck> {
        let follower = self.servers[index].parts.as_ref()?.replica.node();
        let leader = self.leader().filter(|leader| *leader != index)?;
        let leader = self.servers[leader].parts.as_ref()?.replica.node();
        FollowerAck::received_by(leader, follower.id())
    }

    /// Suppresses read faults on all disks while the invariant checks read them.
    pub fn suppress_read_faults(&self, suppressed: bool) {
        let disks = self.servers.iter().map(|server| &server.disks);
        disks.for_each(|disks| disks.suppress_read_faults(suppressed));
    }

    /// The highest index in any server's log, running or not.
    pub fn last_log_index(&self) -> u64 {
        let alive = self.alive();
        let alive = alive.filter_map(|(_, _, parts)| parts.replica.node().status().last_log);
        alive.fold(self.last_log_index, u64::max)
    }

    /// How often a server was rebuilt from a snapshot.
    pub fn snapshots_installed(&self) -> u64 {
        let alive = self.alive();
        let alive = alive.map(|(_, _, parts)| parts.replica.snapshots_installed());
        self.snapshots_installed + alive.sum::<u64>()
    }

    /// The number of events whose superseded object versions were pruned, summed over all servers.
    pub fn pruned(&self) -> u64 {
        let alive = self.alive();
        self.pruned
            + alive
                .map(|(_, _, parts)| parts.replica.pruned_events())
                .sum::<u64>()
    }

    fn settings(&self) -> server::config::SettingsSource {
        let mut arguments = vec![
            format!("--node-grace={}", self.node_grace_s),
            format!("--election-timeout={}", self.election_timeout_ms),
            "--default-not-ready-toleration-seconds=5".to_owned(),
        ];
        if let Some(archive) = &self.archive {
            arguments.push(format!("--archive={}", archive.url));
            let retention_s = self.archive_policy.retention_s;
            arguments.extend(retention_s.map(|it| format!("--archive-retention={it}s")));
        }
        server::config::SettingsSource::of_arguments(arguments)
    }

    fn config(&self, server: &SimServer) -> Config {
        let SimServer { name, joined, .. } = server;
        let encryption = EncryptionConfig {
            key_file: Some(KeyFile::Text(SECRETS_KEY.to_owned())),
            kms_endpoint: None,
        };
        Config {
            name: name.clone(),
            data_dir: name.into(),
            listen: (
                if self.is_local {
                    [127, 0, 0, 1]
                } else {
                    [0; 4]
                },
                6443,
            )
                .into(),
            advertise: format!("{name}:6443"),
            initial_cluster: match joined {
                Some(_) => Vec::new(),
                None => self.initial_members.clone(),
            },
            joined: joined.clone(),
            ca_key: None,
            ca: "ca".into(),
            cert: "cert".into(),
            key: "key".into(),
            adds_names: false,
            settings: self.settings(),
            pod_facing_ip: None,
            retention: self.retention,
            snapshots: SNAPSHOTS,
            archive_policy: self.archive_policy,
            queue: replica::QueueLimits::default(),
            disk_reserve: DiskReserve::default(),
            max_supported_version: server.max_supported_version,
            max_outcomes: MAX_OUTCOMES,
            scrub_rate: Config::SCRUB_RATE,
            max_walk: self.max_walk,
            // The level then rises among the faults.
            manual_upgrade: false,
            packs_history: true,
            manifests_dir: None,
            virtual_ip_interface: None,
            recovery: None,
            mirror: None,
            archive_store: self.archive.clone(),
            ignore_other_cluster: false,
            no_controllers: false,
            encryption,
            console: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::runtime;
    use async_trait::async_trait;
    use bytes::Bytes;
    use seams::{ByteStream, Handler, PeerIdentity, Refusal, RefusalCode};

    /// A reference cycle: the Raft node owns this handler, which owns the replica.
    struct Cycle(
        #[expect(dead_code, reason = "the field only keeps the replica alive")] replica::Replica,
    );

    #[async_trait]
    impl Handler for Cycle {
        async fn call(&self, _: &PeerIdentity, _: &str, _: Bytes) -> Result<Bytes, Refusal> {
            Ok(Bytes::new())
        }

        async fn stream(&self, _: &PeerIdentity, _: &str, _: Bytes) -> Result<ByteStream, Refusal> {
            Err(Refusal::new(RefusalCode::UnknownMethod, "none"))
        }
    }

    /// Starts a server and optionally crashes it. Returns whether a leak is reported (a minute later, after the run).
    fn reports_leak(crashes: bool, has_cycle: bool) -> (bool, bool) {
        let incarnations = Incarnations::default();
        let runtime = runtime(1);
        let during_run = runtime.block_on(async {
            let mut cluster = SimCluster::new(1, 1, None, 8, incarnations.clone());
            cluster.start(0).await.unwrap();
            sleep(Duration::from_secs(5)).await;
            let replica = cluster.servers[0].parts.as_ref().unwrap().replica.clone();
            assert!(replica.status().leader.is_some());
            if has_cycle {
                replica
                    .node()
                    .handle("ring", Arc::new(Cycle(replica.clone())));
            }
            drop(replica);
            if crashes {
                cluster.crash(0);
            }
            sleep(Duration::from_secs(61)).await;
            incarnations.check_crashed_freed().is_err()
        });
        runtime.shutdown_background();
        (during_run, incarnations.check_all_freed().is_err())
    }

    #[test]
    fn stopped_server_is_freed() {
        for crashes in [false, true] {
            assert_eq!(
                reports_leak(crashes, false),
                (false, false),
                "crashes: {crashes}"
            );
            assert_eq!(
                reports_leak(crashes, true),
                (crashes, true),
                "crashes: {crashes}"
            );
        }
    }
}
