//! What one server is started with. The command line fills it; the simulation makes its own.

mod source;

pub use source::SettingsSource;

use apiserver::Routes;
use apiserver::registry::Registry;
use archive::recovery_key::ServerSettings;
use raft::{DiskIdentity, NodeConfig, Timings};
use replica::QueueLimits;
use replica::config::{DiskReserve, HistoryRetention};
use seams::Peer;
use security::config::{Console, EncryptionConfig};
use security::delegated::Delegation;
use security::tls::IdentityFiles;
use settings::{Settings, table};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct Config {
    /// `server-1`
    pub name: String,
    pub data_dir: PathBuf,
    /// Where the one HTTPS port listens: API, agents and peers.
    pub listen: SocketAddr,
    /// `host:port` under which the other members and agents reach it.
    pub advertise: String,
    /// Where this server holds the virtual IP. None: on the interface whose subnet contains it.
    pub virtual_ip_interface: Option<String>,
    /// All members of a new cluster, this one included; looked at only when `data_dir` is empty. None for a server that joins.
    pub initial_cluster: Vec<Member>,
    /// What the cluster said when this server joined it; needed only when `data_dir` is empty.
    pub joined: Option<Joined>,
    /// The cluster's certificate authority (PEM): of servers, agents and clients.
    pub ca: PathBuf,
    /// This server's certificate (CN = name, O = system:reckon:servers) and key (PEM).
    pub cert: PathBuf,
    pub key: PathBuf,
    /// The authority's key, with which this server signs the certificates of servers that join.
    pub ca_key: Option<PathBuf>,
    /// Whether the program adds the cluster's names to the certificate. Otherwise the operator must.
    pub adds_names: bool,
    pub settings: SettingsSource,
    /// The address at which pods reach servers that advertise a loopback address, each on its own port.
    pub pod_facing_ip: Option<IpAddr>,
    pub retention: HistoryRetention,
    pub snapshots: Snapshots,
    /// Replaces the store that the archive's URL names, in the simulation.
    pub archive_store: Option<archive::Archive>,
    /// Start, and take the virtual IP, although another cluster may have taken this one's place.
    pub ignore_other_cluster: bool,
    pub no_controllers: bool,
    /// Its retention comes from the settings.
    pub archive_policy: archive::Policy,
    pub queue: QueueLimits,
    /// Below it users' writes are refused.
    pub disk_reserve: DiskReserve,
    /// The bytes a second that the background check of stored data reads. Zero turns it off.
    pub scrub_rate: u64,
    /// For tests: replaces the bound on the versions of one object that a restore or a diagnosis reads.
    pub max_walk: Option<usize>,
    /// Whether the log's level waits for `reckon upgrade finish`.
    pub manual_upgrade: bool,
    /// False only in tests, which look for old versions in the files.
    pub packs_history: bool,
    /// The directory whose manifests are applied at the start and on change.
    pub manifests_dir: Option<PathBuf>,
    /// The highest level of the log that this server reads: this program's own, but in tests of upgrades.
    pub max_supported_version: u32,
    /// Outcomes of proposals kept in memory; older ones are read from the disk.
    pub max_outcomes: usize,
    pub encryption: EncryptionConfig,
    /// None serves no web console.
    pub console: Option<Console>,
    /// The settings for this server's recovery bundle. None makes no bundle, as in the simulation: age takes its randomness from the system.
    pub recovery: Option<ServerSettings>,
    /// Makes this a read-only server, whose controllers and other writers of objects do not run.
    pub mirror: Option<Arc<dyn Mirror>>,
}

/// What runs in a read-only server.
pub trait Mirror: std::fmt::Debug + Send + Sync {
    /// Hands over the server's registry, once, and returns further routes.
    fn attach(&self, registry: &Registry) -> Vec<Box<dyn Routes>>;

    /// None: it authenticates and authorizes as any server does.
    fn delegation(&self) -> Option<Delegation>;
    /// The files of further certificates and their keys.
    fn named_certificates(&self) -> &[(PathBuf, PathBuf)];
}

/// When raft's log is shortened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Snapshots {
    /// A snapshot is taken when so many bytes of log have come since the last.
    pub log_bytes: u64,
    /// Entries kept behind a snapshot: a server that lags by more is rebuilt from the snapshot. With the usual number, and no other, the leader
    /// keeps more for one that lags ([`NodeConfig::keep_lagging_bytes`]).
    pub keep_entries: u64,
    /// The same in bytes: the lesser of both is kept.
    pub keep_bytes: u64,
}

impl Default for Snapshots {
    fn default() -> Self {
        let NodeConfig {
            snapshot_log_bytes,
            keep_entries,
            keep_bytes,
            ..
        } = NodeConfig::new(0, "");
        Self {
            log_bytes: snapshot_log_bytes,
            keep_entries,
            keep_bytes,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub name: String,
    /// `host:port`
    pub address: String,
}

/// What a server is told when it is let in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    pub id: u64,
    /// The cluster's name to raft.
    pub cluster: String,
}

impl Config {
    pub const MAX_SUPPORTED_VERSION: u32 = eventstore::MAX_SUPPORTED_VERSION;
    pub const MAX_OUTCOMES: usize = eventstore_disk::StoreConfig::MAX_OUTCOMES;
    pub const SCRUB_RATE: u64 = replica::scrub::DEFAULT_RATE;

    /// The virtual IP with this server's port.
    pub fn virtual_address(&self, settings: &Settings) -> Option<SocketAddr> {
        Some(SocketAddr::new(settings.virtual_ip()?, self.listen.port()))
    }

    pub(crate) fn identity_files(&self) -> IdentityFiles {
        IdentityFiles {
            ca: self.ca.clone(),
            cert: self.cert.clone(),
            key: self.key.clone(),
        }
    }

    /// For calls to stock kubelets.
    pub(crate) fn kubelet_files(&self, settings: &Settings) -> IdentityFiles {
        let mut files = self.identity_files();
        files.ca = settings.path(&table::KUBELET_CA).unwrap_or(files.ca);
        if let Some(cert) = settings.path(&table::KUBELET_CLIENT_CERT)
            && let Some(key) = settings.path(&table::KUBELET_CLIENT_KEY)
        {
            files.cert = cert;
            files.key = key;
        }
        files
    }

    /// The first members. Their ids are their places, from 1.
    pub fn peers(&self) -> Vec<Peer> {
        let peers = self
            .initial_cluster
            .iter()
            .zip(1..)
            .map(|(member, id)| Peer {
                id,
                name: member.name.clone(),
                address: member.address.clone(),
            });
        peers.collect()
    }

    /// Raft's part. The ids of first members are their places in `initial_cluster`, from 1. `cluster`: what a new one is called. `known`: whose the
    /// directory is, which goes on under the name that it has, for the authority that it was made of may have been signed anew or replaced. A
    /// directory that is in the wrong place is found out by the other servers, who are told its name.
    pub fn raft(
        &self,
        cluster: String,
        known: Option<DiskIdentity>,
        settings: &Settings,
    ) -> Result<NodeConfig, String> {
        let cluster = known
            .as_ref()
            .map_or(cluster, |known| known.cluster.clone());
        let peers = self.peers();
        let place = peers
            .iter()
            .find(|peer| peer.name == self.name)
            .map(|peer| peer.id);
        // One that came later may have the name of a first member whose place it took.
        let later = known.filter(|known| known.id > peers.len() as u64 || place.is_none());
        let node = match (later, &self.joined, place) {
            (Some(known), _, _) => NodeConfig::new(known.id, cluster),
            (None, Some(joined), _) => NodeConfig::new(joined.id, &joined.cluster),
            (None, None, Some(id)) => NodeConfig {
                bootstrap: Some(peers),
                ..NodeConfig::new(id, cluster)
            },
            (None, None, None) => {
                return Err(format!(
                    "{} has an empty data directory and is not an initial member: start it with --join",
                    self.name
                ));
            }
        };
        let election_timeout = settings.duration(&table::ELECTION_TIMEOUT);
        let is_usual = self.snapshots.keep_entries == node.keep_entries;
        Ok(NodeConfig {
            timings: Timings::with_election_timeout(election_timeout.as_millis() as u64),
            snapshot_log_bytes: self.snapshots.log_bytes,
            keep_entries: self.snapshots.keep_entries,
            keep_bytes: self.snapshots.keep_bytes,
            keep_lagging_bytes: if is_usual { node.keep_lagging_bytes } else { 0 },
            ..node
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One of three first members.
    fn config() -> Config {
        let member = |name: &str| Member {
            name: name.to_owned(),
            address: format!("{name}:6443"),
        };
        Config {
            name: "server-2".to_owned(),
            data_dir: PathBuf::new(),
            listen: ([127, 0, 0, 1], 0).into(),
            advertise: "server-2:6443".to_owned(),
            initial_cluster: ["server-1", "server-2", "server-3"].map(member).into(),
            joined: None,
            ca: PathBuf::new(),
            cert: PathBuf::new(),
            key: PathBuf::new(),
            ca_key: None,
            adds_names: false,
            settings: SettingsSource::default(),
            pod_facing_ip: None,
            retention: HistoryRetention::default(),
            snapshots: Snapshots::default(),
            archive_policy: archive::Policy::default(),
            queue: QueueLimits::default(),
            disk_reserve: DiskReserve::default(),
            max_supported_version: Config::MAX_SUPPORTED_VERSION,
            max_outcomes: Config::MAX_OUTCOMES,
            scrub_rate: Config::SCRUB_RATE,
            max_walk: None,
            manual_upgrade: true,
            packs_history: true,
            manifests_dir: None,
            virtual_ip_interface: None,
            encryption: EncryptionConfig::default(),
            console: None,
            recovery: None,
            mirror: None,
            archive_store: None,
            ignore_other_cluster: false,
            no_controllers: false,
        }
    }

    #[test]
    fn a_used_directory_goes_on_under_the_name_that_it_has() {
        // whose the directory is; the id and the name that raft is given
        let rows = [
            (None, (2, "new")),
            (Some((2, "old")), (2, "old")),
            (Some((2, "old/recovered-1")), (2, "old/recovered-1")),
            // It was removed, and came again under another id.
            (Some((4, "old")), (4, "old")),
        ];
        for (known, expected) in rows {
            let known = known.map(|(id, cluster): (u64, &str)| DiskIdentity {
                id,
                cluster: cluster.to_owned(),
            });
            let node = config()
                .raft("new".to_owned(), known, &Settings::default())
                .unwrap();
            assert_eq!((node.id, node.cluster.as_str()), expected);
        }
    }

    #[test]
    fn the_settings_election_timeouts_are_rafts() {
        let timings = |spec: serde_json::Value| {
            let (settings, errors) = Settings::read(&spec);
            let node = config().raft("new".to_owned(), None, &settings).unwrap();
            errors.is_empty().then_some(node.timings)
        };
        assert_eq!(timings(serde_json::json!({})), Some(Timings::default()));

        let valid = Timings::ELECTION_TIMEOUTS_MS;
        for ms in [
            valid.start() - 1,
            *valid.start(),
            *valid.end(),
            valid.end() + 1,
        ] {
            let found = timings(serde_json::json!({"electionTimeout": format!("{ms}ms")}));
            assert_eq!(
                found.map(|it| it.election_timeout_ms()),
                valid.contains(&ms).then_some(ms)
            );
        }
    }

    #[test]
    fn only_with_the_usual_number_of_entries_more_is_kept_for_one_that_is_away() {
        let usual = Snapshots::default().keep_entries;
        for (keep_entries, keeps_more) in [(usual, true), (50, false)] {
            let mut config = config();
            config.snapshots.keep_entries = keep_entries;
            let node = config
                .raft("new".to_owned(), None, &Settings::default())
                .unwrap();
            assert_eq!(node.keep_lagging_bytes > 0, keeps_more, "{keep_entries}");
        }
    }
}
