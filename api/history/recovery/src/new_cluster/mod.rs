//! Creates a new cluster's data directory from an archive: `reckon recover`.
//!
//! The chain that contains the moment is loaded, from the newest base before the moment to its end, and becomes the new cluster's history.
//! A `restored` event then names the old cluster and skips the revisions that it may have issued after its last backup. Further events
//! make the objects what they were, with the exceptions in `plan`.

mod cluster_settings;
mod first_start;
pub mod fork;
pub mod handover;
pub mod import;

mod past;
pub(crate) mod plan;
mod readable;
mod sessions;
mod writer;

pub use archive::lineage;
pub use cluster_settings::SettingsFrom;
pub use first_start::{FirstStartError, Stage, begin, relocate, stage};
pub use plan::{Note, Notes};
pub use readable::MAY_COME_BACK;
pub(crate) use writer::roll_back;

use crate::local_proposal::new_id;
use apiserver::registry::former_nodes;
use archive::recovery_key::Record;
use archive::secret_keys::SecretKeys;
use archive::{Archive, ArchiveError, Chain, Chains, Moment, Progress, select_cluster};
use eventstore::{Command, Intent, MAX_GAP, Text, Time, View};
use eventstore_disk::{Store, StoreConfig};
use first_start::{IDENTITY, MARKER, UNFINISHED};
use past::{PastObjects, as_of, revision_of};
use raft::DiskIdentity;
use raft_storage::FileDirectory;
use replica::level_floor::FLOOR;
use replica::log_version;
use seams::{Clock, Directory, Entropy, SystemClock, SystemEntropy};
use serde::Serialize;
use settings::Stored;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use uuid::Uuid;
use writer::{Revisions, Writer};

/// A server's identity file, and the database that a restore creates.
const SERVER_DATA: [&str; 2] = [IDENTITY, "state"];

/// What is asked for.
#[derive(Clone, Debug, Default)]
pub struct RestoreOptions {
    pub cluster: Option<Uuid>,
    /// A revision or a time; None: the end.
    pub at: Option<String>,
    pub gap: u64,
    /// Who asks.
    pub user: String,
    /// Keep Nodes and pods, so that the old cluster's agents adopt their running containers.
    pub keep_workloads: bool,
    /// With that, also keep the workloads' newest ready pods.
    pub keep_running: bool,
    /// Also load the history before the newest base.
    pub full_history: bool,
    pub secrets: SecretKeys,
    /// The id of the recovery key that has opened the backup.
    pub recovery_key: Option<String>,
    /// Go on although later revocations and keys may be unreadable.
    pub accepts_unreadable: bool,
    pub is_drill: bool,
    /// The old servers' `host:port` by name, in addition to those that the history has.
    pub former_servers: BTreeMap<String, String>,
    /// Needed only if the cluster's settings changed after the moment.
    pub settings_from: Option<SettingsFrom>,
    /// New paths for the credential files that those settings name.
    pub moved_files: BTreeMap<String, String>,
}

/// What was made.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Restored {
    pub from: String,
    /// The old cluster, and where what was loaded of it ends.
    pub before: Uuid,
    pub before_revision: u64,
    pub before_digest: String,
    /// How far its archive reaches: further, if that moment is of an earlier stretch.
    pub archive_revision: u64,
    pub cluster: Uuid,
    /// The revision of the moment.
    pub at: u64,
    pub at_time: String,
    /// Revisions that were passed over, for the old cluster may have given out more than its backup has.
    pub gap: u64,
    /// Where the new cluster begins.
    pub revision: u64,
    pub digest: String,
    /// The new cluster's format level.
    pub level: u32,
    pub events_loaded: u64,
    /// The revision of the base at which loading began, if the archive has earlier history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base: Option<u64>,
    pub objects: usize,
    #[serde(flatten)]
    pub notes: Notes,
    /// The number of objects of each resource.
    #[serde(skip)]
    pub resources: BTreeMap<String, usize>,
    /// None below format level 11.
    #[serde(skip)]
    pub settings: Option<Stored>,
}

/// Where it is made, and what it is stamped and named by.
pub struct RestoreSeams<'a> {
    pub directory: Arc<dyn Directory>,
    pub clock: &'a dyn Clock,
    pub entropy: &'a dyn Entropy,
}

/// Makes it. `on_progress` is called with the bytes that are loaded, and their total.
pub async fn restore(
    archive: &Archive,
    data_dir: &Path,
    asked: &RestoreOptions,
    on_progress: impl Fn(u64, u64),
) -> Result<Restored, ArchiveError> {
    let archive = &archive.remembering();
    let (chains, moment) = scan(archive, asked).await?;
    // Before anything is made.
    let chain = chains.holding(moment)?;
    revision_gap(chain, &chains, asked)?;
    private_files::named_directory(data_dir, private_files::PRIVATE)
        .map_err(|error| refused(format!("failed to create {}: {error}", data_dir.display())))?;
    let directory: Arc<dyn Directory> = Arc::new(FileDirectory::open(data_dir).map_err(failed)?);
    must_be_unused(&*directory, data_dir)?;
    let outside = RestoreSeams {
        directory,
        clock: &SystemClock,
        entropy: &SystemEntropy,
    };
    restore_from_chains(archive, chains, moment, &outside, asked, on_progress).await
}

/// The same in an empty directory that need not be of the file system.
pub async fn restore_in(
    outside: &RestoreSeams<'_>,
    archive: &Archive,
    asked: &RestoreOptions,
) -> Result<Restored, ArchiveError> {
    let archive = &archive.remembering();
    let (chains, moment) = scan(archive, asked).await?;
    restore_from_chains(archive, chains, moment, outside, asked, |_, _| {}).await
}

async fn scan(archive: &Archive, asked: &RestoreOptions) -> Result<(Chains, Moment), ArchiveError> {
    let cluster = select_cluster(archive, asked.cluster).await?;
    let moment = Moment::parse(asked.at.as_deref())?;
    let moment = moment.resolve(archive, cluster).await?;
    let chains = if asked.full_history {
        Chains::of(archive, cluster).await?
    } else {
        Chains::from_latest_base(archive, cluster, moment).await?
    };
    Ok((chains, moment))
}

async fn restore_from_chains(
    archive: &Archive,
    chains: Chains,
    moment: Moment,
    outside: &RestoreSeams<'_>,
    asked: &RestoreOptions,
    on_progress: impl Fn(u64, u64),
) -> Result<Restored, ArchiveError> {
    let directory = &outside.directory;
    directory.write_file(MARKER, UNFINISHED).map_err(failed)?;
    let database = replica::current_database(&**directory).map_err(failed)?;
    let on_progress = |progress: Progress| on_progress(progress.done, progress.total);
    let loading = readable::load(
        archive,
        (chains, moment),
        (&**directory, &database),
        asked,
        on_progress,
    );
    // The operator repeats the command with another moment or a flag, in the same directory.
    let (chains, loaded, later) = loading
        .await
        .inspect_err(|_| drop(directory.remove(&database)))?;
    let chain = chains.holding(moment)?;
    let gap = revision_gap(chain, &chains, asked)?;
    let base = loaded.begins.as_ref().map(|view| view.revision);
    // The store reads its own copy of every object.
    drop(loaded.view);
    let begins = loaded.begins.filter(|_| asked.at.is_some());
    let store =
        Store::open(directory.clone(), &database, StoreConfig::default()).map_err(failed)?;
    let at = revision_of(moment, chain, &store)?;
    // The store cannot read the revision of its base.
    let mut then = match begins.filter(|view| view.revision == at) {
        Some(view) => past::of_view(&view),
        None => as_of(&store, at)?,
    };
    let before = store.view();
    let latest = later.as_ref().map_or(&before, |it| &it.view);
    let chosen =
        cluster_settings::choose(&mut then, latest, asked.settings_from, &asked.moved_files);
    let changed_settings = match chosen {
        Ok(changed) => changed,
        Err(error) => {
            // The operator repeats the command with a choice, in the same directory.
            drop(store);
            drop(directory.remove(&database));
            return Err(error);
        }
    };
    let nodes = known_nodes(&then, &before);
    let (steps, mut notes) = plan::from_backup(&store, at, then, latest, asked)?;
    notes.changed_settings = changed_settings;
    notes.unreadable = later
        .iter()
        .flat_map(|it| &it.unreadable)
        .map(ToString::to_string)
        .collect();
    let is_missing = |resource: &&Text| before.retention.horizon_of(resource) > at;
    notes.missing_resources = chain
        .without()
        .iter()
        .filter(is_missing)
        .map(Text::to_string)
        .collect();
    let mut writer = Writer {
        store: &store,
        outside,
        user: &asked.user,
        at,
        id: new_id(outside.entropy),
        before: 0,
        not_before: chains.latest,
    };
    let (cluster, passed_over) = start_new_cluster(&mut writer, gap, FLOOR)?;
    writer.steps(steps)?;
    sessions::reopen(&mut writer, &before)?;
    let mut records = vec![new_lineage(&before, &store.view(), asked).change()];
    records.extend(asked.secrets.state_change(latest));
    let key_id = asked.recovery_key.as_deref();
    records.extend(key_id.and_then(|id| Record::opened_by(&store.view(), id)));
    if !asked.keep_workloads && !nodes.is_empty() {
        records.push(former_nodes::record(nodes, store.view().time()));
    }
    writer.objects(records)?;
    if !asked.is_drill {
        writer.hand_over(&before, !asked.keep_workloads)?;
        notes.awaited_nodes = handover::awaited_nodes(&store.view());
    }
    store.flush().map_err(failed)?;
    let now = store.view();
    let installed = asked.secrets.install(&now, &**directory, outside.entropy);
    installed.map_err(refused)?;
    let settings = Stored::of(&now).map(|stored| Stored {
        is_drill: asked.is_drill,
        ..stored
    });
    if let Some(settings) = &settings {
        directory
            .write_file(Stored::FILE, &settings.to_file())
            .map_err(failed)?;
    }
    let time = match store.recorded_at(at) {
        Ok(Some(event)) => Some(event.envelope.time),
        // Of the base's own event nothing can be read.
        Ok(None) | Err(_) => chain.begins(),
    };
    let mut resources = BTreeMap::new();
    for object in now.objects().filter(|object| !object.key.hidden()) {
        *resources
            .entry(object.key.resource.to_string())
            .or_default() += 1;
    }
    let restored = Restored {
        from: archive.url().to_owned(),
        before: before.cluster,
        before_revision: before.revision,
        before_digest: before.digest.to_string(),
        archive_revision: chains.highest,
        cluster,
        at,
        gap: passed_over.last + 1 - passed_over.first,
        at_time: time.map_or_default(Time::milli),
        revision: now.revision,
        digest: now.digest.to_string(),
        level: now.level,
        events_loaded: loaded.events,
        base: base.filter(|_| chains.omits_earlier_files),
        objects: resources.values().sum(),
        notes,
        resources,
        settings,
    };
    let marker = serde_json::to_vec_pretty(&restored).unwrap_or_default();
    directory.write_file(MARKER, &marker).map_err(failed)?;
    Ok(restored)
}

fn new_lineage(before: &View, now: &View, asked: &RestoreOptions) -> lineage::Lineage {
    let members = replica::membership::record::all(before)
        .into_iter()
        .filter(|it| it.is_wanted());
    let servers = members
        .map(|it| (it.name, it.address))
        .chain(asked.former_servers.clone())
        .collect();
    let predecessor = lineage::Predecessor {
        cluster: before.cluster,
        successor: now.cluster,
        replaced_ms: now.time().ms(),
        servers,
    };
    lineage::Lineage {
        is_drill: asked.is_drill,
        predecessor: (!asked.is_drill).then_some(predecessor),
        ..lineage::after(before, now.time())
    }
}

/// The Nodes of the moment and of the backup's end, and those that an earlier restore was still waiting for.
fn known_nodes(then: &PastObjects, end: &View) -> BTreeSet<Text> {
    let past = then
        .values()
        .filter(|object| object.key.resource == "nodes");
    let nodes = past.chain(end.list("nodes", None));
    let names = nodes.map(|node| node.key.name.clone());
    names.chain(former_nodes::names(end, end.time())).collect()
}

/// Writes the `restored` event, and returns the new cluster's id and the skipped revisions. A format level below `min_level` is raised first.
fn start_new_cluster(
    writer: &mut Writer,
    gap: u64,
    min_level: u32,
) -> Result<(Uuid, Revisions), ArchiveError> {
    let (cluster, at) = (new_id(writer.outside.entropy).uuid, writer.at);
    if writer.store.view().level < min_level {
        let raise = log_version::draft(min_level);
        writer.take(raise.intent, raise.command)?;
        // It is not part of the restore.
        writer.before = 0;
    }
    writer.step_clock()?;
    let restored = Command::Restored { cluster, gap, at };
    let skipped = writer.take(Intent::Restore { at }, restored)?;
    renew_holds(writer)?;
    Ok((cluster, skipped))
}

/// Revisions to pass over behind a stretch: whichever is loaded, the old cluster has given out what any of them has.
fn revision_gap(
    chain: &Chain,
    chains: &Chains,
    asked: &RestoreOptions,
) -> Result<u64, ArchiveError> {
    let known = chains.highest.saturating_sub(chain.last());
    let gap = asked.gap.saturating_add(known);
    if gap > MAX_GAP {
        return Err(refused(format!(
            "a gap of {} revisions is too large; the maximum is {}",
            asked.gap,
            MAX_GAP.saturating_sub(known)
        )));
    }
    Ok(gap)
}

/// Holds from before what was loaded hold from there on, by an event of the new cluster's own: a backup of it may begin behind the old one's.
fn renew_holds(writer: &mut Writer) -> Result<(), ArchiveError> {
    let retention = writer.store.view().retention;
    let revision = retention.horizon();
    let early = retention.holds().filter(|(_, held)| *held < revision);
    for (name, _) in early {
        let name = name.clone();
        writer.take(Intent::Hold, Command::Hold { name, revision })?;
    }
    Ok(())
}

fn refused(why: String) -> ArchiveError {
    ArchiveError::Refused(why)
}

fn failed(error: impl Display) -> ArchiveError {
    refused(error.to_string())
}

/// Fails where [`restore`] would refuse the directory. Creates and locks nothing.
pub fn check_unused(data_dir: &Path) -> Result<(), ArchiveError> {
    let mut paths = SERVER_DATA.iter().map(|name| data_dir.join(name));
    if paths.any(|path| path.exists()) {
        Err(already_used(data_dir))
    } else {
        Ok(())
    }
}

fn already_used(path: &Path) -> ArchiveError {
    refused(format!(
        "{} already holds a server's data or an earlier restore; use an empty directory, or remove its contents",
        path.display()
    ))
}

fn must_be_unused(directory: &dyn Directory, path: &Path) -> Result<(), ArchiveError> {
    let used = DiskIdentity::read(directory).map_err(failed)?.is_some();
    let database = replica::current_database(directory).map_err(failed)?;
    let there = directory.exists(&database).map_err(failed)?;
    if used || there {
        return Err(already_used(path));
    }
    Ok(())
}
