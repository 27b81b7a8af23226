//! Loads the state at startup, in time proportional to the number of current objects.
//! Objects come from the shutdown snapshot where it has them, and from the database otherwise.

use crate::history::current;
use crate::history::current::PendingIndex;
use crate::history::database::History;
use crate::history::layout;
use crate::history::published::Published;
use crate::history::record::{Meta, ResourceStats, unseal_coded};
use crate::history::shutdown_snapshot::ShutdownSnapshot;
use crate::outcomes::records;
use crate::store::write::Writer;
use crate::{StoreConfig, StoreError};
use eventstore::{
    Key, Object, Outcomes, Retention, Session, Settings, State, Text, UnsupportedVersion, View,
};
use seams::{Directory, Order, Range};
use serde::de::DeserializeOwned;
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Up to this many objects, point reads are as fast as prefetching.
const PREFETCH_MIN_OBJECTS: usize = 500;
/// Prefetching a range pays off if at least one in this many of its versions is current.
const PREFETCH_MAX_VERSIONS_PER_OBJECT: u64 = 4;
/// The number of objects sampled to estimate the average size.
const SAMPLES: usize = 32;

pub(crate) struct Opened {
    pub state: State,
    pub writer: Writer,
}

impl Opened {
    pub fn published(&self) -> Published {
        self.writer.published(self.state.view().clone())
    }
}

pub(crate) fn open(
    directory: &dyn Directory,
    name: &str,
    config: &StoreConfig,
) -> Result<Opened, StoreError> {
    let history = History::open(directory, name, &config.disk)?;
    let meta = match history.disk.get(layout::META)? {
        Some(value) => unseal_coded(layout::META, &value)
            .map_err(|damage| history.corrupt("store metadata", damage))?,
        None if history
            .disk
            .scan(&Range::all(), Order::Ascending, 1)?
            .is_empty() =>
        {
            Meta::default()
        }
        None => return Err(history.corrupt("store metadata", "record is missing")),
    };
    let (level, supported) = (meta.level, config.max_supported_version);
    if level > supported {
        return Err(UnsupportedVersion { level, supported }.into());
    }
    let stats: BTreeMap<Text, ResourceStats> =
        read_named_records(&history, &layout::all_resources(), "statistics of resource")?;
    let sessions: BTreeMap<Text, Session> =
        read_named_records(&history, &layout::all_sessions(), "session of node")?;
    let outcomes = Outcomes::on_disk(
        records::retained_sequences(&history, &*history.disk, meta.outcomes_from)?,
        meta.position.index,
        meta.expired_up_to,
    );
    let retention = match history.disk.get(layout::RETENTION)? {
        Some(value) => unseal_coded::<Retention>(layout::RETENTION, &value)
            .map_err(|damage| history.corrupt("retention state", damage))?,
        None => Retention::default(),
    };
    let (settings, renewals_horizon) = match history.disk.get(layout::SETTINGS)? {
        Some(value) => unseal_coded::<(Settings, u64)>(layout::SETTINGS, &value)
            .map_err(|damage| history.corrupt("cluster settings", damage))?,
        None => Default::default(),
    };
    let mut view = View::default();
    view.retention = Arc::new(retention.with_renewals_horizon(renewals_horizon));
    view.settings = Arc::new(settings);
    (view.position, view.clock, view.cluster) = (meta.position, meta.clock, meta.cluster);
    (view.level, view.revision, view.digest, view.round) =
        (meta.level, meta.revision, meta.digest, meta.round);
    let last_changes = stats
        .iter()
        .map(|(resource, stats)| (resource.clone(), stats.last_change));
    let snapshot = ShutdownSnapshot::read(directory);
    let complete_index =
        current::complete_index(&history, meta.revision, config.max_unindexed_changes)?;
    let from_snapshot = complete_index
        .and_then(|pending_index| Some((snapshot.all(meta.revision, meta.digest)?, pending_index)));
    let (live_objects, pending_index) = match from_snapshot {
        Some(from_snapshot) => from_snapshot,
        None => read_current_objects(
            &history,
            snapshot,
            meta.revision,
            config.max_unindexed_changes,
        )?,
    };
    let state = State::restore(
        view,
        live_objects.into_iter().map(Arc::unwrap_or_clone),
        last_changes,
        sessions,
        outcomes,
    )
    .with_max_supported_version(supported);
    Ok(Opened {
        state,
        writer: Writer {
            history,
            meta,
            stats,
            outcomes: VecDeque::new(),
            pending_index,
            replaced: None,
            key_set_threshold: config.key_set_threshold,
            broken: None,
        },
    })
}

/// Loads the objects in the current-revision index, taking versions from the shutdown snapshot where possible.
fn read_current_objects(
    history: &History,
    mut snapshot: ShutdownSnapshot,
    revision: u64,
    max_unindexed_changes: usize,
) -> Result<(Vec<Arc<Object>>, PendingIndex), StoreError> {
    let current = current::read(history, &*history.disk, revision, max_unindexed_changes)?;
    let (mut live_objects, mut wanted) = (Vec::new(), Vec::new());
    for (key, revision) in current.revisions {
        match snapshot.take(history, &key, revision) {
            Some(object) => live_objects.push(object),
            None => wanted.push((key, revision)),
        }
    }
    drop(snapshot);
    if wanted.len() > PREFETCH_MIN_OBJECTS {
        history.disk.prefetch(prefetch_bytes(history, &wanted)?);
    }
    live_objects.extend(history.objects(&wanted)?);
    Ok((live_objects, current.pending_index))
}

/// Estimates how many of the most recently written bytes to prefetch.
fn prefetch_bytes(history: &History, live_objects: &[(Key, u64)]) -> Result<u64, StoreError> {
    let versions = prefetch_versions(live_objects.iter().map(|(_, revision)| *revision));
    let every = live_objects.len().div_ceil(SAMPLES).max(1);
    let sample: Vec<_> = live_objects.iter().step_by(every).cloned().collect();
    let objects = history.objects(&sample)?;
    let bytes: usize = objects.iter().map(|object| object.bytes.len()).sum();
    Ok(versions * (bytes / objects.len().max(1)) as u64)
}

/// How many of the newest versions to prefetch: the longest run in which at least one in four is current. For older objects,
/// point reads transfer no more data, because each reads about four versions' worth from disk.
fn prefetch_versions(live_objects: impl Iterator<Item = u64>) -> u64 {
    let mut revisions: Vec<u64> = live_objects.collect();
    revisions.sort_unstable_by_key(|revision| Reverse(*revision));
    let newest = revisions.first().copied().unwrap_or_default();
    (1..)
        .zip(revisions)
        .map(|(live, revision)| (live, newest - revision + 1))
        .filter(|(live, versions)| *versions <= PREFETCH_MAX_VERSIONS_PER_OBJECT * live)
        .map(|(_, versions)| versions)
        .last()
        .unwrap_or_default()
}

fn read_named_records<T: DeserializeOwned>(
    history: &History,
    range: &Range,
    what: &str,
) -> Result<BTreeMap<Text, T>, StoreError> {
    let mut all = BTreeMap::new();
    for pair in history.pairs(&*history.disk, range)? {
        let (key, value) = pair?;
        let name = layout::name_of(&key).ok_or_else(|| {
            history.corrupt(
                format_args!("{what} {}", key.escape_ascii()),
                "the name is not UTF-8",
            )
        })?;
        let value = unseal_coded(&key, &value)
            .map_err(|damage| history.corrupt(format_args!("{what} {name}"), damage))?;
        all.insert(name, value);
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefetch_covers_the_range_dense_in_current_versions() {
        let mut scattered: Vec<u64> = (0..50).map(|number| 1 + 10 * number).collect();
        assert_eq!(prefetch_versions(scattered.iter().copied()), 1);
        scattered.extend(1_001..=1_100);
        assert_eq!(prefetch_versions(scattered.into_iter()), 100);
        for (every, count) in [(1, 100), (2, 199), (4, 397), (5, 16)] {
            let live_objects = (0..100).map(|number| 1_000 - every * number);
            assert_eq!(prefetch_versions(live_objects), count, "one in {every}");
        }
        assert_eq!(prefetch_versions(std::iter::empty()), 0);
    }
}
