//! A cluster of servers that run the production code, and how they are started, killed and restarted.
//!
//! A crash closes the server's disk and network handles for good and drops its tasks. Its disk keeps a random prefix of the unsynced writes.

use crate::fakes::{DiskFaults, SimClock, SimDisks, SimNet, SimPlug, SimRng, SimRuntime};
use crate::injected_bugs::InjectedBug;
use crate::invariants::Violation;
use crate::invariants::durable::Told;
use crate::invariants::freed::Lives;
use apiserver::Api;
use apiserver::secrets::KeyFile;
use http::Method;
use nodes::Hub;
use replica::Tamper;
use replica::config::{DiskReserve, HistoryRetention};
use seams::{Seams, TaskGroup};
use security::config::SecurityConfig;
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
/// Small, so that servers that were away for a while are rebuilt from snapshots.
const SNAPSHOTS: Snapshots = Snapshots {
    log_bytes: 128 << 10,
    keep_entries: 50,
    keep_bytes: 64 << 10,
};

/// So few that what is sent again after a failure is looked for on the disk.
const MAX_OUTCOMES: usize = 8;

/// The servers' front doors by name: what agents dial and clients call, as long as the server lives.
#[derive(Clone, Default)]
pub struct Fronts {
    open: Arc<Mutex<BTreeMap<String, Front>>>,
    /// Who is a member, dead or alive: what a load balancer would be told.
    members: Arc<Mutex<Vec<String>>>,
    /// A planted bug: a read that must see what was acknowledged may be as old as one that need not.
    stale: bool,
}

struct Front {
    hub: Hub,
    api: Api,
    sessions: Vec<JoinHandle<()>>,
    /// Becomes true when the server dies.
    dead: watch::Sender<bool>,
}

impl Fronts {
    pub fn hub(&self, server: &str) -> Option<Hub> {
        self.lock().get(server).map(|front| front.hub.clone())
    }

    /// The request that a server makes of a client's.
    pub fn path<'a>(&self, method: &Method, path: &'a str) -> Cow<'a, str> {
        if self.stale && method == Method::GET && !path.contains('?') {
            format!("{path}?resourceVersion=0").into()
        } else {
            path.into()
        }
    }

    /// The names of all members, dead or alive.
    pub fn members(&self) -> Vec<String> {
        let members = self.members.lock();
        members.unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set_members(&self, names: Vec<String>) {
        let members = self.members.lock();
        *members.unwrap_or_else(PoisonError::into_inner) = names;
    }

    /// The API, and what tells that the server died.
    pub fn api(&self, server: &str) -> Option<(Api, watch::Receiver<bool>)> {
        self.lock()
            .get(server)
            .map(|front| (front.api.clone(), front.dead.subscribe()))
    }

    /// Runs a session of a server's, until it ends or the server dies.
    pub fn spawn(&self, server: &str, session: impl Future<Output = ()> + Send + 'static) {
        if let Some(front) = self.lock().get_mut(server) {
            front.sessions.retain(|session| !session.is_finished());
            front.sessions.push(tokio::spawn(session));
        }
    }

    fn open(&self, server: &str, parts: &Parts) {
        let front = Front {
            hub: parts.hub.clone(),
            api: parts.api.clone(),
            sessions: Vec::new(),
            dead: watch::Sender::new(false),
        };
        self.lock().insert(server.to_owned(), front);
    }

    fn shut(&self, server: &str) {
        if let Some(front) = self.lock().remove(server) {
            front.sessions.iter().for_each(JoinHandle::abort);
            front.dead.send_replace(true);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Front>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One server, through all its lives.
pub struct SimServer {
    pub name: String,
    pub clock: SimClock,
    pub disks: SimDisks,
    pub runtime: SimRuntime,
    rng: SimRng,
    /// The highest level of the log that its program knows.
    max_supported_version: u32,
    /// What it was told when it joined; None for a first member.
    joined: Option<Joined>,
    /// What is done to its apply in a scene of its own; none but there.
    #[cfg(test)]
    pub tamper: Option<Tamper>,
    /// It was removed, and is never started again.
    gone: bool,
    /// The present life; None while it is dead.
    pub parts: Option<Parts>,
}

pub struct SimCluster {
    seed: u64,
    started: Instant,
    pub servers: Vec<SimServer>,
    pub net: SimNet,
    pub fronts: Fronts,
    lives: Lives,
    /// For how long servers that are started from now on keep history.
    pub retention: HistoryRetention,
    /// And how long a silence of their leader they bear.
    pub election_timeout_ms: u64,
    /// Of lives that have ended.
    snapshots_installed: u64,
    pruned: u64,
    /// What a crash took from a server though the leader had been told that it has it.
    pub forgot: Option<Violation>,
    planted: Option<InjectedBug>,
    first_members: Vec<Member>,
    node_grace_s: u64,
}

impl SimCluster {
    /// Servers that are not started yet.
    pub fn new(
        seed: u64,
        count: usize,
        planted: Option<InjectedBug>,
        node_grace_s: u64,
        lives: Lives,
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
            fronts: Fronts {
                stale: planted == Some(InjectedBug::StaleRead),
                ..Fronts::default()
            },
            lives,
            retention: HistoryRetention::default(),
            election_timeout_ms: Config::ELECTION_TIMEOUT_MS,
            snapshots_installed: 0,
            pruned: 0,
            forgot: None,
            planted,
            first_members: members,
            node_grace_s,
        };
        for name in names {
            cluster.place(name, None);
        }
        if planted == Some(InjectedBug::EarlyLevel) {
            cluster.net.answer_level(eventstore::MAX_SUPPORTED_VERSION);
        }
        cluster
    }

    /// A server on an empty disk, not started yet.
    fn place(&mut self, name: String, joined: Option<Joined>) -> usize {
        let index = self.servers.len();
        let disks = SimDisks::new(SimRng::new(self.seed, 100 + index as u64));
        let server = SimServer {
            name,
            clock: SimClock::new(self.started),
            runtime: match self.planted {
                Some(InjectedBug::ToldEarly) => SimRuntime::telling_early(disks.clone()),
                Some(_) | None => SimRuntime::default(),
            },
            disks,
            rng: SimRng::new(self.seed, 200 + index as u64),
            max_supported_version: eventstore::MAX_SUPPORTED_VERSION,
            joined,
            #[cfg(test)]
            tamper: None,
            gone: false,
            parts: None,
        };
        server.disks.set_faults(self.planted_disk());
        self.servers.push(server);
        self.tell();
        index
    }

    /// The servers that there are begin with the release before this one.
    pub fn begin_old(&mut self) {
        for server in &mut self.servers {
            server.max_supported_version = eventstore::MAX_SUPPORTED_VERSION - 1;
        }
    }

    /// The members whose program is of the release before.
    pub fn old(&self) -> Vec<usize> {
        let old = self.members();
        let old = old
            .filter(|(_, server)| server.max_supported_version < eventstore::MAX_SUPPORTED_VERSION);
        old.map(|(index, _)| index).collect()
    }

    /// The highest level that a member's program knows; None: there is no such member.
    pub fn knows(&self, name: &str) -> Option<u32> {
        let mut members = self.members();
        let member = members.find(|(_, server)| server.name == name);
        member.map(|(_, server)| server.max_supported_version)
    }

    /// The next life of a server has this release.
    pub fn upgrade(&mut self, index: usize) {
        self.servers[index].max_supported_version = eventstore::MAX_SUPPORTED_VERSION;
    }

    /// A new server that was let in, not started yet. It may have the name of one that is gone.
    pub fn engage(&mut self, name: String, joined: Joined) -> usize {
        self.place(name, Some(joined))
    }

    /// A server that was removed ends for good.
    pub fn dismiss(&mut self, index: usize) {
        self.crash(index);
        self.servers[index].gone = true;
        self.tell();
    }

    fn tell(&self) {
        let members = self.members();
        let names = members.map(|(_, server)| server.name.clone());
        self.fronts.set_members(names.collect());
    }

    /// The servers that have not been removed, dead or alive.
    pub fn members(&self) -> impl Iterator<Item = (usize, &SimServer)> {
        let servers = self.servers.iter().enumerate();
        servers.filter(|(_, server)| !server.gone)
    }

    /// What a planted bug does to every disk.
    pub fn planted_disk(&self) -> DiskFaults {
        DiskFaults {
            skips_sync: self.planted == Some(InjectedBug::SkippedSync),
            skips_events: self.planted == Some(InjectedBug::SkippedRevision),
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

    /// The server that leads in the highest term, as far as the living know.
    pub fn leader(&self) -> Option<usize> {
        let leads = self.alive().filter_map(|(index, _, parts)| {
            let status = parts.replica.status();
            (status.leader.as_deref() == Some(parts.replica.name())).then_some((status.term, index))
        });
        leads.max().map(|(_, index)| index)
    }

    pub async fn start(&mut self, index: usize) -> Result<(), RunError> {
        let server = &self.servers[index];
        let plug: Arc<SimPlug> = self.net.plug(&server.name);
        self.lives.begin(&server.name, &plug);
        let seams = Seams {
            directory: server.disks.directory(),
            network: plug,
            clock: Arc::new(server.clock.clone()),
            runtime: Arc::new(server.runtime.clone()),
            entropy: Arc::new(server.rng.clone()),
            task_group: TaskGroup::new(),
        };
        let tamper: Option<Tamper> = self
            .planted
            .and_then(|planted| planted.tamper(server.clock.clone()));
        #[cfg(test)]
        let tamper = tamper.or_else(|| server.tamper.clone());
        let parts = Parts::start(
            &self.config(server),
            seams,
            "-- simulated --".to_owned(),
            tamper,
        )
        .await?;
        self.fronts.open(&server.name, &parts);
        self.servers[index].parts = Some(parts);
        Ok(())
    }

    /// A start may fail on a failing disk: it is tried again, as a supervisor does.
    pub async fn start_at_last(&mut self, index: usize) {
        let mut why = String::new();
        for _ in 0..20 {
            match self.start(index).await {
                Ok(()) => return,
                Err(error) => {
                    tracing::debug!(%error, "failed to start a server");
                    why = error.to_string();
                    self.servers[index].disks.crash();
                    sleep(Duration::from_millis(500)).await;
                }
            }
        }
        panic!("failed to restart server {index}: {why}");
    }

    pub fn crash(&mut self, index: usize) {
        let told = self.told(index);
        let server = &mut self.servers[index];
        let Some(parts) = server.parts.take() else {
            return;
        };
        let flushed = parts.replica.store().flushed().index;
        self.snapshots_installed += parts.replica.snapshots_installed();
        self.pruned += parts.replica.pruned_events();
        self.net.unplug(&server.name);
        server.disks.crash();
        self.fronts.shut(&server.name);
        self.lives.end(&server.name);
        parts.abort();
        if let Some(told) = told {
            server.disks.hush(true);
            let kept = told.check(&server.name, flushed, server.disks.directory());
            server.disks.hush(false);
            self.forgot = self.forgot.take().or(kept.err());
        }
    }

    /// What whoever leads was told by a server that follows.
    fn told(&self, index: usize) -> Option<Told> {
        let follower = self.servers[index].parts.as_ref()?.replica.node();
        let leader = self.leader().filter(|leader| *leader != index)?;
        let leader = self.servers[leader].parts.as_ref()?.replica.node();
        Told::to(leader, follower.id())
    }

    /// What is read now is read by a check.
    pub fn hush(&self, hushed: bool) {
        let disks = self.servers.iter().map(|server| &server.disks);
        disks.for_each(|disks| disks.hush(hushed));
    }

    /// How often a server was rebuilt from a snapshot.
    pub fn snapshots_installed(&self) -> u64 {
        let alive = self.alive();
        let alive = alive.map(|(_, _, parts)| parts.replica.snapshots_installed());
        self.snapshots_installed + alive.sum::<u64>()
    }

    /// How many events servers have pruned what they replaced of.
    pub fn pruned(&self) -> u64 {
        let alive = self.alive();
        self.pruned
            + alive
                .map(|(_, _, parts)| parts.replica.pruned_events())
                .sum::<u64>()
    }

    fn config(&self, server: &SimServer) -> Config {
        let SimServer { name, joined, .. } = server;
        let mut security = SecurityConfig::default();
        security.encryption.key_file = Some(KeyFile::Text(SECRETS_KEY.to_owned()));
        Config {
            name: name.clone(),
            data_dir: name.into(),
            listen: ([127, 0, 0, 1], 6443).into(),
            advertise: format!("{name}:6443"),
            initial_cluster: match joined {
                Some(_) => Vec::new(),
                None => self.first_members.clone(),
            },
            joined: joined.clone(),
            ca_key: None,
            ca: "ca".into(),
            cert: "cert".into(),
            key: "key".into(),
            node_grace_s: self.node_grace_s,
            default_not_ready_toleration_s: 5,
            service_cidr: Config::SERVICE_CIDR.to_owned(),
            cluster_cidr: Config::CLUSTER_CIDR.to_owned(),
            pod_facing_ip: None,
            load_balancer: true,
            default_storage_class: true,
            retention: self.retention,
            snapshots: SNAPSHOTS,
            archive: None,
            queue: replica::QueueLimits::default(),
            disk_reserve: DiskReserve::default(),
            max_supported_version: server.max_supported_version,
            election_timeout_ms: self.election_timeout_ms,
            max_outcomes: MAX_OUTCOMES,
            security,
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

    /// Kept by the node, and holds it: what `server::peers` did once.
    struct Ring(#[expect(dead_code, reason = "it is there to be held")] replica::Replica);

    #[async_trait]
    impl Handler for Ring {
        async fn call(&self, _: &PeerIdentity, _: &str, _: Bytes) -> Result<Bytes, Refusal> {
            Ok(Bytes::new())
        }

        async fn stream(&self, _: &PeerIdentity, _: &str, _: Bytes) -> Result<ByteStream, Refusal> {
            Err(Refusal::new(RefusalCode::UnknownMethod, "none"))
        }
    }

    /// Starts a server, which crashes or not, and says what is held (a minute after the crash, after the run).
    fn held(crashes: bool, ring: bool) -> (bool, bool) {
        let lives = Lives::default();
        let runtime = runtime(1);
        let as_it_goes = runtime.block_on(async {
            let mut cluster = SimCluster::new(1, 1, None, 8, lives.clone());
            cluster.start(0).await.unwrap();
            sleep(Duration::from_secs(5)).await;
            let replica = cluster.servers[0].parts.as_ref().unwrap().replica.clone();
            assert!(replica.status().leader.is_some());
            if ring {
                replica
                    .node()
                    .handle("ring", Arc::new(Ring(replica.clone())));
            }
            drop(replica);
            if crashes {
                cluster.crash(0);
            }
            sleep(Duration::from_secs(61)).await;
            lives.let_go().is_err()
        });
        runtime.shutdown_background();
        (as_it_goes, lives.all_let_go().is_err())
    }

    #[test]
    fn a_server_that_has_ended_is_let_go() {
        for crashes in [false, true] {
            assert_eq!(held(crashes, false), (false, false), "crashes: {crashes}");
            assert_eq!(held(crashes, true), (crashes, true), "crashes: {crashes}");
        }
    }
}
