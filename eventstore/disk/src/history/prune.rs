//! Pruning: removes history before the horizons, oldest first, in bounded steps.
//!
//! Each event names the versions that it replaced, and no read can ask for a version replaced before the horizon, so the cost follows
//! what is removed. A resource with its own horizon loses its bodies at that horizon; envelopes stay until the global horizon passes them.
//! The last event before the horizon stays, because the digest chain continues from it. The base of a retained delta stays too: a chain of
//! deltas is removed as a whole, once the horizon passes the next version that stands alone.
//!
//! Progress is written in the same batch as the deletions, so a crash only repeats some work. Envelopes are stored in order and are
//! dropped by whole files.

use crate::StoreError;
use crate::history::database::Recorded;
use crate::history::pack::unless_corrupt;
use crate::history::published::Published;
use crate::history::record::{seal_coded, unseal_coded, unseal_packed};
use crate::history::{index, layout, renewals};
use eventstore::{ChangeRecord, Key, Text, VERSION_RETENTION};
use seams::{Batch, Order};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A step ends with the event that reaches this many changes or bytes read. A limit on events is not enough, because one event
/// may have a thousand changes.
const CHANGES_MAX: usize = 2_000;
const BYTES_MAX: usize = 1 << 20;

/// How far pruning has progressed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Progress {
    /// The last event whose replaced versions were deleted. The envelopes before it are dropped too.
    all: u64,
    /// The same for the resources with horizons of their own.
    resources: BTreeMap<Text, u64>,
}

/// The result of one pruning step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pruned {
    /// The number of events scanned.
    pub events: u64,
    pub records: u64,
    /// There may be more to do.
    pub more: bool,
}

/// Plans one step over at most `limit` events for each horizon. The caller writes the batch.
pub(crate) fn step(published: &Published, limit: usize) -> Result<(Batch, Pruned), StoreError> {
    let mut step = Step::new(published)?;
    step.resources(limit)?;
    step.all(limit)?;
    let Step {
        mut batch,
        mut pruned,
        progress,
        ..
    } = step;
    let expired = renewals::expire(published, limit, &mut batch)?;
    pruned.events += expired.events;
    pruned.records += expired.records;
    pruned.more |= expired.more;
    if progress != Progress::default() || pruned.records > 0 {
        published.history.disk.reclaim()?;
    }
    Ok((batch, pruned))
}

struct Step<'a> {
    published: &'a Published,
    progress: Progress,
    batch: Batch,
    pruned: Pruned,
}

impl<'a> Step<'a> {
    fn new(published: &'a Published) -> Result<Self, StoreError> {
        let history = &published.history;
        let progress = match history.disk.get(layout::PRUNED)? {
            Some(value) => unseal_coded(layout::PRUNED, &value)
                .map_err(|damage| history.corrupt("pruning progress", damage))?,
            None => Progress::default(),
        };
        Ok(Self {
            published,
            progress,
            batch: Batch::new(),
            pruned: Pruned::default(),
        })
    }

    /// Prunes the bodies of resources that have their own horizon.
    fn resources(&mut self, limit: usize) -> Result<(), StoreError> {
        let retention = self.published.view.retention.clone();
        self.progress
            .resources
            .retain(|resource, _| retention.horizon_of(resource) > retention.horizon());
        for (resource, horizon) in retention.resources() {
            let done = self.progress.resources.get(resource).copied();
            let from = done.unwrap_or_default().max(self.progress.all);
            let (events, more) = self.replaced_before(horizon, from, limit)?;
            for event in &events {
                self.remove_replaced(event, Some(resource))?;
            }
            let Some(last) = events.last() else { continue };
            self.progress
                .resources
                .insert(resource.clone(), last.revision());
            self.remove_key_changes(resource, horizon)?;
            self.record_progress(&events, more);
        }
        Ok(())
    }

    /// Prunes everything before the global horizon.
    fn all(&mut self, limit: usize) -> Result<(), StoreError> {
        let horizon = self.published.view.retention.horizon();
        let (events, more) = self.replaced_before(horizon, self.progress.all, limit)?;
        let Some(last) = events.last() else {
            return Ok(());
        };
        self.progress.all = last.revision();
        // The last event stays, because the digest chain continues from it.
        let before = layout::events(0, last.revision().saturating_sub(1));
        if let Some(to) = before.to {
            self.batch.delete_range_lazily(before.from, to);
            self.pruned.records += events.len() as u64;
        }
        for event in &events {
            self.remove_replaced(event, None)?;
        }
        if self.published.view.level >= VERSION_RETENTION {
            index::prune(&self.published.history, horizon, &mut self.batch)?;
        }
        let resources: Vec<Text> = self.published.view.resources().cloned().collect();
        for resource in resources {
            self.remove_key_changes(&resource, horizon)?;
        }
        self.record_progress(&events, more);
        Ok(())
    }

    /// One step's worth of the events after `after` that end before the horizon, and whether there may be more.
    fn replaced_before(
        &self,
        horizon: u64,
        after: u64,
        limit: usize,
    ) -> Result<(Vec<Recorded>, bool), StoreError> {
        let mut events = Vec::new();
        if after + 1 >= horizon {
            return Ok((events, false));
        }
        let history = &self.published.history;
        let range = layout::events(after + 1, horizon - 1);
        let (mut changes, mut bytes) = (0, 0);
        for pair in history.pairs(&*history.disk, &range)? {
            let (key, value) = pair?;
            let event = history.read_event(&key, &value)?;
            changes += event.envelope.happened.changes().len();
            bytes += value.len();
            events.push(event);
            if events.len() >= limit || changes >= CHANGES_MAX || bytes >= BYTES_MAX {
                return Ok((events, true));
            }
        }
        Ok((events, false))
    }

    fn remove_replaced(
        &mut self,
        event: &Recorded,
        resource: Option<&Text>,
    ) -> Result<(), StoreError> {
        for record in event.envelope.happened.changes() {
            if resource.is_some_and(|resource| record.key.resource != *resource) {
                continue;
            }
            if record.before > 0 && self.published.view.level < VERSION_RETENTION {
                self.remove(layout::version(&record.key, record.before));
            } else if record.before > 0 && record.hash.is_none() {
                self.remove_before_tombstone(record)?;
            } else if record.before > 0 {
                self.remove_chain(record)?;
            }
            if record.hash.is_none() {
                self.remove(layout::version(&record.key, record.revision));
            }
        }
        Ok(())
    }

    /// A failed read can leave a version that no chain leads to. Without the tombstone, reads of the past would return it.
    fn remove_before_tombstone(&mut self, record: &ChangeRecord) -> Result<(), StoreError> {
        let history = &self.published.history;
        let earlier = layout::versions_to(&record.key, record.before);
        let keys: Result<Vec<_>, _> = history
            .pairs(&*history.disk, &earlier)
            .and_then(|pairs| pairs.map(|pair| Ok(pair?.0.to_vec())).collect());
        match unless_corrupt(keys)? {
            Some(keys) => keys.into_iter().for_each(|key| self.remove(key)),
            // Range deletions slow reads down, so they are not the rule.
            None => {
                self.batch
                    .delete_range(earlier.from, layout::version(&record.key, record.revision));
            }
        }
        Ok(())
    }

    /// Removes the version that a change replaced, with its bases, unless the change's own version is a delta against it.
    fn remove_chain(&mut self, record: &ChangeRecord) -> Result<(), StoreError> {
        let key = &record.key;
        // A version that fails to read may be a delta, and the failure may pass.
        if unless_corrupt(self.base_of(key, record.revision))? != Some(None) {
            return Ok(());
        }
        let history = &self.published.history;
        let mut next = Some(record.before);
        // If the replaced version has expired, no other event names the one before it.
        if history.may_be_expired_version(key, record.before) {
            let earlier = layout::versions_to(key, record.before);
            let last = history.disk.scan(&earlier, Order::Descending, 1)?.pop();
            next = last.and_then(|(disk_key, _)| layout::last_number(&disk_key));
        }
        while let Some(revision) = next {
            let base = unless_corrupt(self.base_of(key, revision))?.flatten();
            next = base.filter(|base| *base < revision);
            self.remove(layout::version(key, revision));
        }
        Ok(())
    }

    /// The base of a delta. A version that is missing, or whose stored bytes are damaged, needs none.
    fn base_of(&self, key: &Key, revision: u64) -> Result<Option<u64>, StoreError> {
        let (disk_key, value) = self.published.history.version_record(key, revision)?;
        Ok(value.and_then(|value| unseal_packed(&disk_key, &value).ok()??.base))
    }

    /// Removes the key sets and key changes that precede the newest key set at or before the horizon. Reads need only that set
    /// and later records.
    fn remove_key_changes(&mut self, resource: &Text, horizon: u64) -> Result<(), StoreError> {
        let history = &self.published.history;
        let sets = layout::key_sets_to(resource, horizon);
        let newest = history.disk.scan(&sets, Order::Descending, 1)?;
        let newest = newest
            .first()
            .and_then(|(key, _)| layout::key_set_revision(resource, key));
        let Some(newest) = newest else {
            return Ok(());
        };
        let older = layout::key_sets_to(resource, newest.saturating_sub(1));
        let key_changes = layout::key_changes(resource, 0, newest);
        for range in [older, key_changes] {
            let found = history.disk.scan(&range, Order::Ascending, 1)?;
            if let (false, Some(to)) = (found.is_empty(), range.to) {
                self.batch.delete_range(range.from, to);
                self.pruned.records += 1;
            }
        }
        Ok(())
    }

    fn remove(&mut self, key: Vec<u8>) {
        self.batch.delete(key);
        self.pruned.records += 1;
    }

    fn record_progress(&mut self, events: &[Recorded], more: bool) {
        self.pruned.events += events.len() as u64;
        self.pruned.more |= more;
        let value = seal_coded(layout::PRUNED, &self.progress);
        self.batch.put(layout::PRUNED, value);
    }
}
