//! Creates the data directory of a fork: a new cluster whose objects are exactly those of another cluster at one moment.
//!
//! Unlike a recovery, a fork loads nothing after that moment, and so takes nothing from the end of the backup. It drops what
//! ties it to the real cluster (members, tokens, the lineage that agents follow), and disables outbound calls.

use super::first_start::{MARKER, UNFINISHED};
use super::plan::timers;
use super::writer::Writer;
use super::{RestoreSeams, failed, must_be_unused, refused, start_new_cluster};
use crate::local_proposal::new_id;
use admission::write::claims::{self};
use apiserver::registry::outbound;
use apiserver::secrets::SECRETS;
use archive::secret_keys::{self, SecretKeys};
use archive::{Archive, ArchiveError, Chains, Moment, Progress, Source, Until, select_cluster};
use eventstore::{Body, Change, Key, MAX_SUPPORTED_VERSION, Mutation, Object, View};
use eventstore::{Hidden, InFork};
use eventstore_disk::backup::{Base, Continue, Loader};
use eventstore_disk::{Store, StoreConfig};
use raft_storage::FileDirectory;
use reconcilers::World;
use replica::membership::stored;
use seams::{Directory, SystemClock, SystemEntropy};
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::sync::Arc;
use uuid::Uuid;

/// Changes in one event. A Node can be large.
const MAX_CHANGES: usize = 50;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Forked {
    pub cluster: Uuid,
    pub source_cluster: Uuid,
    pub at: u64,
    pub at_time: String,
    /// The source's settings, as far as its log records them.
    pub cluster_cidr: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_cidr: Option<String>,
    pub load_balancer: bool,
    /// The Secrets that cannot be decrypted, and which the fork therefore lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_secrets: Vec<String>,
}

/// As a server's flag takes them.
fn joined(ranges: &[impl ToString]) -> Option<String> {
    (!ranges.is_empty()).then(|| Vec::from_iter(ranges.iter().map(ToString::to_string)).join(","))
}

fn key() -> Key {
    Key::new(Hidden::Fork.name(), "", "source")
}

/// A fork has no real nodes, so simulated nodes may take the place of any Node.
pub fn is_fork(view: &View) -> bool {
    view.get(&key()).is_some()
}

/// The fork's history reaches from the newest base before `moment` to that moment.
pub async fn of_backup(
    archive: &Archive,
    cluster: Option<Uuid>,
    moment: Moment,
    data_dir: &Path,
    user: &str,
    keys: &SecretKeys,
    on_progress: impl Fn(Progress),
) -> Result<Forked, ArchiveError> {
    let cluster = select_cluster(archive, cluster).await?;
    let moment = moment.resolve(archive, cluster).await?;
    let chains = Chains::from_latest_base(archive, cluster, moment).await?;
    of_chains(archive, chains, moment, data_dir, user, keys, on_progress).await
}

/// The fork's history is the chain that contains `moment`, up to that moment.
pub async fn of_chains(
    archive: &Archive,
    chains: Chains,
    moment: Moment,
    data_dir: &Path,
    user: &str,
    keys: &SecretKeys,
    on_progress: impl Fn(Progress),
) -> Result<Forked, ArchiveError> {
    let (directory, database) = open(data_dir)?;
    let extent = (moment, Until::Moment);
    let loading = chains.load(archive, extent, &*directory, &database, on_progress);
    loading.await?;
    detach(directory, &database, user, keys, &[])
}

/// Copies the objects as of the revision `start` and the events up to `revision`; both are the ends of events, or 0. `secrets` are
/// decrypted Secrets of that revision, which replace those that the keys do not open.
pub async fn of_cluster(
    source: &dyn Source,
    [start, revision]: [u64; 2],
    secrets: &[serde_json::Value],
    data_dir: &Path,
    user: &str,
    keys: &SecretKeys,
) -> Result<Forked, ArchiveError> {
    let (directory, database) = open(data_dir)?;
    let config = StoreConfig::default();
    let mut loader = Loader::new(&*directory, &database, &config, [])
        .map_err(failed)?
        .up_to(revision);
    let mut next = (start > 0).then(|| Continue::at(start));
    while let Some(from) = next {
        let page = source.base_page(Some(from)).await?;
        let page = page.ok_or_else(|| refused("the cluster has no events yet".to_owned()))?;
        let page = Base::read(&page).map_err(failed)?;
        next = page.head.next.clone();
        loader.base(page).map_err(failed)?;
    }
    while loader.view().revision < revision {
        let after = loader.view().revision;
        if let archive::Next::Segment(file) = source.segment_after(after).await? {
            loader
                .segment(eventstore_disk::backup::Segment::read(&file).map_err(failed)?)
                .map_err(failed)?;
        }
        if loader.view().revision == after {
            return Err(refused(format!(
                "the history after revision {after} was pruned while it was copied; try again"
            )));
        }
    }
    loader.finish().map_err(failed)?;
    detach(directory, &database, user, keys, secrets)
}

pub(super) fn open(data_dir: &Path) -> Result<(Arc<dyn Directory>, String), ArchiveError> {
    let directory = FileDirectory::open(data_dir).map_err(failed)?;
    must_be_unused(&directory, data_dir)?;
    directory.write_file(MARKER, UNFINISHED).map_err(failed)?;
    let database = replica::current_database(&directory).map_err(failed)?;
    Ok((Arc::new(directory), database))
}

/// Turns the loaded state into that of a cluster of its own.
fn detach(
    directory: Arc<dyn Directory>,
    database: &str,
    user: &str,
    keys: &SecretKeys,
    secrets: &[serde_json::Value],
) -> Result<Forked, ArchiveError> {
    let store = Store::open(directory.clone(), database, StoreConfig::default()).map_err(failed)?;
    let source = store.view();
    let missing = keys.unreadable(&keys.secrets(&source), source.list(SECRETS, None));
    let mut decrypted =
        std::collections::BTreeMap::from_iter(secrets.iter().filter_map(decrypted_secret));
    let (replaced, missing): (Vec<Key>, _) = missing
        .map_err(refused)?
        .into_iter()
        .partition(|key| decrypted.contains_key(key));
    let outside = RestoreSeams {
        directory,
        clock: &SystemClock,
        entropy: &SystemEntropy,
    };
    let mut writer = Writer {
        store: &store,
        outside: &outside,
        user,
        at: source.revision,
        id: new_id(outside.entropy),
        before: 0,
        not_before: source.time(),
    };
    let (cluster, _) = start_new_cluster(&mut writer, 1, MAX_SUPPORTED_VERSION)?;
    let config = source.get(&World::config_key());
    let config = config.and_then(|config| reconcilers::Config::read(config));
    let config = config.unwrap_or_default();
    let forked = Forked {
        cluster,
        source_cluster: source.cluster,
        at: source.revision,
        at_time: source.time().milli(),
        cluster_cidr: joined(&config.cluster_cidrs()),
        service_cidr: joined(&config.service_cidrs()),
        load_balancer: config.load_balancer,
        missing_secrets: secret_keys::names(&missing),
    };
    let changes = source.objects();
    let mut changes: Vec<Change> = changes.filter_map(|it| change(it)).collect();
    changes.extend(missing.into_iter().map(stored::remove));
    changes.extend(keys.state_change(&source));
    changes.extend(claims::missing(&source));
    for changes in changes.chunks(MAX_CHANGES) {
        writer.objects(changes.to_vec())?;
    }
    for (key, what) in replaced
        .iter()
        .filter_map(|key| decrypted.remove_entry(key))
    {
        writer.objects(vec![Change { key, what }])?;
    }
    let record = stored::put(key(), "Fork", &forked);
    writer.objects(vec![outbound::disable(), record])?;
    store.flush().map_err(failed)?;
    let installed = keys.install(&store.view(), &*outside.directory, outside.entropy);
    installed.map_err(refused)?;
    let marker = serde_json::to_vec_pretty(&forked).map_err(failed)?;
    outside
        .directory
        .write_file(MARKER, &marker)
        .map_err(failed)?;
    Ok(forked)
}

/// Removes a hidden object that belongs to the real cluster. Restarts an object's grace periods, because the fork's clock is the present.
fn change(object: &Object) -> Option<Change> {
    let key = &object.key;
    if key.hidden() {
        let is_state = Hidden::of(key).is_some_and(|it| it.in_fork() == InFork::Keep);
        return (!is_state).then(|| stored::remove(key.clone()));
    }
    if !timers::RESOURCES.contains(&key.resource.as_str()) {
        return None;
    }
    let before = object.to_value();
    let mut after = before.clone();
    timers::restart(key, &mut after);
    if after == before {
        return None;
    }
    let what = Mutation::Put {
        body: Body::cut(&after).ok()?,
        delete_grace_s: None,
    };
    let key = key.clone();
    Some(Change { key, what })
}

/// `item` is from a list, and so does not name its kind.
fn decrypted_secret(item: &serde_json::Value) -> Option<(Key, Mutation)> {
    let mut secret = serde_json::json!({"kind": "Secret", "apiVersion": "v1"});
    secret.as_object_mut()?.extend(item.as_object()?.clone());
    let key = Key::new(
        SECRETS,
        item["metadata"]["namespace"].as_str()?,
        item["metadata"]["name"].as_str()?,
    );
    Some((
        key,
        Mutation::Put {
            body: Body::cut(&secret).ok()?,
            delete_grace_s: None,
        },
    ))
}
