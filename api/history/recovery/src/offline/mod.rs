//! Inspects the data directory of a stopped server, and recovers a cluster from it after the permanent loss of a majority.
//!
//! Inspection folds the unapplied log entries in memory only, because a leader may still overwrite them.

mod addresses;
mod earlier;
mod recovery_entries;

pub use addresses::set_addresses;

use apiserver::secrets::Keyring;
use archive::secret_keys::SecretKeys;
use bytes::Bytes;
use eventstore::{Position, State, UnsupportedVersion};
use eventstore_disk::{Store, StoreConfig, StoreError};
use raft::{Applied, Member, Offline};
use raft_storage::FileDirectory;
use recovery_entries::{RecoveryEntries, recovery_entries};
use seams::{Directory, DiskError, SystemClock, SystemEntropy};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(Debug, thiserror::Error)]
pub enum OfflineError {
    #[error("{0} is not a server's data directory: it has no file named 'node'")]
    NoServer(PathBuf),
    #[error("a server is running on {path}{}; stop it first, or use a copy of the directory", pid.map_or_else(String::new, |pid| format!(" (process {pid})")))]
    Running { path: String, pid: Option<u32> },
    #[error("failed to use the data directory: {0}")]
    Disk(#[from] DiskError),
    #[error("failed to use the Raft log: {0}")]
    Log(#[from] std::io::Error),
    #[error("failed to read the state database: {0}")]
    Store(#[from] StoreError),
    #[error(transparent)]
    Level(#[from] UnsupportedVersion),
    #[error(
        "this server is fenced because its state differs from the majority's ({0}); recover from another server's disk, or, if none is \
         usable, pass --even-if-fenced to make this server's state the cluster's history"
    )]
    Fenced(String),
    #[error("failed to recover the cluster from this disk: {0}")]
    Refused(String),
    #[error("{0}")]
    Addresses(String),
}

/// A moment of the history.
#[derive(Clone, Debug, Serialize)]
pub struct HistoryPoint {
    /// The log entry that it is behind.
    pub index: u64,
    pub revision: u64,
    /// The log's clock, RFC 3339.
    pub time: String,
    pub digest: String,
}

/// What a directory holds.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Inspection {
    pub id: u64,
    pub name: Option<String>,
    /// The cluster's name to raft: the authority's digest, with an end of its own after a recovery.
    pub cluster: String,
    /// The id by which backups and `reckon status` name the cluster.
    pub cluster_id: uuid::Uuid,
    /// Why it serves nobody, if it does not: its state is not what the majority's is.
    pub fenced: Option<String>,
    /// The last term that it has heard of.
    pub term: u64,
    pub last_term: u64,
    pub last_index: u64,
    /// What its state has on disk.
    pub applied: HistoryPoint,
    /// What it is known to have heard is committed: at least this was acknowledged to somebody, or may have been.
    pub committed: HistoryPoint,
    /// All that its log has.
    pub whole: HistoryPoint,
    /// Entries that are in its log and not known to be committed.
    pub uncommitted_entries: u64,
    pub members: Vec<InspectedMember>,
}

#[derive(Clone, Debug, Serialize)]
pub struct InspectedMember {
    pub id: u64,
    pub name: String,
    pub address: String,
    pub voter: bool,
}

impl Inspection {
    fn other_servers(&self) -> BTreeMap<String, String> {
        self.members
            .iter()
            .filter(|it| it.id != self.id)
            .map(|it| (it.name.clone(), it.address.clone()))
            .collect()
    }
}

impl From<Member> for InspectedMember {
    fn from(member: Member) -> Self {
        Self {
            id: member.peer.id,
            name: member.peer.name,
            address: member.peer.address,
            voter: member.voter,
        }
    }
}

/// What a recovery made.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Recovery {
    /// As it was before.
    pub before: Inspection,
    /// The cluster's new name to raft.
    pub cluster: String,
    /// Where it stands: all that its log had, also what is not known to have been committed.
    pub revision: u64,
    /// Revisions that are passed over behind that, for the others may have given them out.
    pub gap: u64,
    /// It goes on above this one.
    pub goes_on_above: u64,
    /// The format level; 0 if the cluster was never bootstrapped.
    pub level: u32,
    /// None: there was no other member, so nothing is.
    pub may_be_missing: Option<MayBeMissing>,
    /// The PersistentVolumes whose claims are gone or going. Their reclaim policy is Retain.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub retained_volumes: Vec<String>,
    /// The nodes for whose reports new stateful pods on other nodes wait. With `--at`, its notes have them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub awaited_nodes: Vec<String>,
    /// With `--at`.
    #[serde(flatten)]
    pub earlier: Option<earlier::Earlier>,
}

/// What others may have acknowledged that the cluster goes on without.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MayBeMissing {
    /// Every change above this revision.
    pub above_revision: u64,
    /// The log's clock at that revision, RFC 3339: what was written later is missing.
    pub after: String,
    /// Who may have it.
    pub on_servers: Vec<String>,
}

impl Recovery {
    fn of(before: Inspection, cluster: String, next: Option<&RecoveryEntries>) -> Self {
        let others = before
            .members
            .iter()
            .filter(|member| member.id != before.id);
        let others: Vec<String> = others.map(|member| member.name.clone()).collect();
        let may_be_missing = (!others.is_empty()).then(|| MayBeMissing {
            above_revision: before.whole.revision,
            after: before.whole.time.clone(),
            on_servers: others,
        });
        Self {
            earlier: None,
            cluster,
            revision: before.whole.revision,
            gap: next.map_or(0, |next| next.gap),
            goes_on_above: next.map_or(0, |next| next.revision),
            level: next.map_or(0, |next| next.level),
            may_be_missing,
            retained_volumes: next.map_or_else(Vec::new, |next| next.retained_volumes.clone()),
            awaited_nodes: next.map_or_else(Vec::new, |next| next.awaited_nodes.clone()),
            before,
        }
    }
}

/// How a cluster is to go on from one disk.
#[derive(Clone, Debug)]
pub struct RecoveryOptions {
    /// Revisions to pass over: more than the others may have given out beyond what this disk has.
    pub gap: u64,
    /// Also from the disk of a server that is fenced.
    pub even_if_fenced: bool,
    /// With `at`: also if entries must be dropped.
    pub accepts_unreadable: bool,
    /// Who asks.
    pub user: String,
    pub secrets: SecretKeys,
    /// None: the end of the log.
    pub at: Option<archive::Moment>,
}

/// The file of a stopped server's keyring, if it has one.
pub fn keyring(data_dir: &Path) -> Result<Option<Bytes>, OfflineError> {
    Ok(open(data_dir)?.read_file(Keyring::FILE)?.map(Bytes::from))
}

/// Reads a server's directory. Nothing of what the server keeps is changed: an earlier release that has written it can go on with it.
pub fn inspect(data_dir: &Path) -> Result<Inspection, OfflineError> {
    let directory = open(data_dir)?;
    let log = Offline::open(directory.clone())?;
    Ok(Opened::of(directory, log)?.inspect()?.0)
}

/// Makes the server of this directory the only member, with all that its log has.
pub fn recover(data_dir: &Path, asked: &RecoveryOptions) -> Result<Recovery, OfflineError> {
    let directory = open(data_dir)?;
    if let Some(why) = replica::why_fenced(&*directory)?
        && !asked.even_if_fenced
    {
        return Err(OfflineError::Fenced(why));
    }
    let log = Offline::open(directory.clone())?;
    if let Some(moment) = asked.at {
        return earlier::recover(directory, log, moment, asked);
    }
    let opened = Opened::of(directory, log)?;
    let (before, state) = opened.inspect()?;
    let at = opened.log.recovery_position(&opened.applied);
    let at = Position {
        term: at.term,
        index: at.index,
    };
    let next = recovery_entries(
        state,
        at,
        (asked, before.other_servers()),
        &SystemClock,
        &SystemEntropy,
    )?;
    let entries = next.as_ref().map(|next| next.entries.clone());
    let whose = opened
        .log
        .recover(&opened.applied, entries.unwrap_or_default(), &SystemEntropy)?;
    // Not before: with the others it would go on as what it was fenced for.
    replica::lower_fence(&*opened.directory)?;
    Ok(Recovery::of(before, whose.cluster, next.as_ref()))
}

fn open(data_dir: &Path) -> Result<Arc<dyn Directory>, OfflineError> {
    // Opening would make it.
    if !data_dir.join("node").is_file() {
        return Err(OfflineError::NoServer(data_dir.to_owned()));
    }
    let directory = FileDirectory::open(data_dir).map_err(|error| match error {
        DiskError::InUse { path, pid } => OfflineError::Running { path, pid },
        error => OfflineError::Disk(error),
    })?;
    Ok(Arc::new(directory))
}

struct Opened {
    directory: Arc<dyn Directory>,
    log: Offline,
    state: State,
    applied: Applied,
}

impl Opened {
    fn of(directory: Arc<dyn Directory>, log: Offline) -> Result<Self, OfflineError> {
        let database = replica::current_database(&*directory)?;
        let config = StoreConfig::default();
        // The state is only read: what follows is applied by the server.
        let config = StoreConfig {
            disk: config.disk.read_only(),
            ..config
        };
        let (state, membership) = Store::read_state(&*directory, &database, &config)?;
        let Position { term, index } = state.view().position;
        let applied = Applied {
            position: (index > 0).then_some(raft::Position { term, index }),
            membership,
        };
        Ok(Self {
            directory,
            log,
            state,
            applied,
        })
    }

    /// What is there, and the state with all of the log.
    fn inspect(&self) -> Result<(Inspection, State), OfflineError> {
        self.inspect_until(u64::MAX)
    }

    fn inspect_until(&self, last_index: u64) -> Result<(Inspection, State), OfflineError> {
        let members = self.log.members(&self.applied)?;
        let whose = self.log.identity();
        let applied = stands(&self.state);
        let mut state = self.state.clone();
        let committed_index = self.log.committed().map_or(0, |committed| committed.index);
        let (mut committed, mut uncommitted_entries) = (applied.clone(), 0);
        self.log.entries(self.applied.position, |entry| {
            if !(1..=last_index).contains(&entry.position.index) {
                return Ok(());
            }
            apply(&mut state, &entry)?;
            if entry.position.index <= committed_index {
                committed = stands(&state);
            } else {
                uncommitted_entries += 1;
            }
            Ok::<(), OfflineError>(())
        })?;
        let last = self.log.last().unwrap_or_default();
        let own = members.iter().find(|member| member.peer.id == whose.id);
        let inspection = Inspection {
            id: whose.id,
            name: own.map(|member| member.peer.name.clone()),
            cluster: whose.cluster,
            cluster_id: state.view().cluster,
            fenced: replica::why_fenced(&*self.directory)?,
            term: self.log.term(),
            last_term: last.term,
            last_index: last.index,
            applied,
            committed,
            whole: stands(&state),
            uncommitted_entries,
            members: members.into_iter().map(InspectedMember::from).collect(),
        };
        Ok((inspection, state))
    }
}

fn apply(state: &mut State, entry: &raft::Committed) -> Result<(), OfflineError> {
    let position = Position {
        term: entry.position.term,
        index: entry.position.index,
    };
    match &entry.payload {
        Some(payload) => {
            let entry = Store::read_entry(position, payload)?;
            state.can_apply(&entry)?;
            state.apply(position, &entry);
        }
        // The entry with which a cluster begins: the store counts from 1.
        None if position.index == 0 => {}
        None => state.advance(position),
    }
    Ok(())
}

fn stands(state: &State) -> HistoryPoint {
    let view = state.view();
    HistoryPoint {
        index: view.position.index,
        revision: view.revision,
        time: view.time().milli(),
        digest: view.digest.to_string(),
    }
}
