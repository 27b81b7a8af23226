//! The versions of one key, newest first. A walk ends where history was pruned, or at the reader's bound, which is recorded as a cut.

use std::collections::VecDeque;
use std::sync::Arc;

use eventstore::{Key, Object};
use kinds::kind::Kind;

use super::{Cut, Reader};
use crate::history::{Read, retained};
use crate::version::Version;

/// The versions that tell who maintains an object.
const RECENT_VERSIONS: usize = 24;
/// Of one read of the index by key.
const BATCH_BYTES: usize = 2 << 10;

impl Reader {
    /// The changes of a key above the revision `after` and up to `until`, whichever objects had it.
    pub fn changes<'a>(
        &'a self,
        key: &'a Key,
        after: u64,
        until: u64,
    ) -> impl Iterator<Item = Read<Version>> + 'a {
        // `previous` is 0 where no version links to the one before: at the start, and at a creation.
        let mut previous = 0;
        let mut until = until.min(self.head);
        let mut next = move || {
            if previous == 0 && until > after {
                let last = retained(self.history.last_change(key, until))?;
                previous = last.flatten().unwrap_or(0);
            }

            let version = self.version(key, previous, after)?;
            previous = version.as_ref().map_or(0, |it| it.record.before);
            until = version.as_ref().map_or(0, |it| it.record.revision - 1);
            Ok(version)
        };
        self.bounded(key, std::iter::from_fn(move || next().transpose()))
    }

    /// The same through the index by key. It is slower, but goes on behind expired renewals.
    pub fn indexed_changes<'a>(
        &'a self,
        key: &'a Key,
        after: u64,
        mut until: u64,
    ) -> impl Iterator<Item = Read<Version>> + 'a {
        let from = (after + 1).max(self.horizon(&key.resource));
        let mut batch = VecDeque::new();
        let mut next = move || {
            if batch.is_empty() && from <= until {
                let range = from..=std::mem::take(&mut until);
                for event in self.history.newest_events(Some(key), range, BATCH_BYTES)? {
                    until = event.first - 1;
                    let event = Arc::new(event);
                    let records = event.happened.changes().iter().rev();
                    batch.extend(records.filter(|it| it.key == *key).map(|record| Version {
                        event: event.clone(),
                        record: record.clone(),
                    }));
                }
            }
            Ok(batch.pop_front())
        };
        self.bounded(key, std::iter::from_fn(move || next().transpose()))
    }

    /// The change of a key at `revision`, and those before it of the same object, above the revision `after`.
    pub fn lineage<'a>(
        &'a self,
        key: &'a Key,
        mut revision: u64,
        after: u64,
    ) -> impl Iterator<Item = Read<Version>> + 'a {
        let mut next = move || {
            let version = self.version(key, std::mem::take(&mut revision), after)?;
            revision = version.as_ref().map_or(0, |it| it.record.before);
            Ok(version)
        };
        self.bounded(key, std::iter::from_fn(move || next().transpose()))
    }

    /// The change that made `object` and those before it, above the revision `after`.
    pub fn up_to(&self, object: &Object, after: u64) -> Read<Vec<Version>> {
        self.lineage(&object.key, object.revision(), after)
            .collect()
    }

    /// The newest `count` of those. This is a window and no bound, so nothing counts as cut.
    pub fn window(&self, object: &Object, count: usize) -> Read<Vec<Version>> {
        let mut versions = Vec::new();
        let mut revision = object.revision();
        while versions.len() < count
            && let Some(version) = self.version(&object.key, revision, 0)?
            && self.reaches(&object.key, revision)
        {
            revision = version.record.before;
            versions.push(version);
        }
        Ok(versions)
    }

    /// The window that tells who maintains an object.
    pub fn recent(&self, object: &Object) -> Read<Vec<Version>> {
        self.window(object, RECENT_VERSIONS)
    }

    /// The later changes under the object's uid, whether it still exists or not.
    pub fn later<'a>(&'a self, object: &'a Object) -> impl Iterator<Item = Read<Version>> + 'a {
        let changes = self.changes(&object.key, object.revision(), u64::MAX);
        changes.filter(|it| !it.as_ref().is_ok_and(|it| it.record.uid != object.uid()))
    }

    /// The oldest change of a key above the revision `after`. It takes one read.
    pub fn first_change(&self, key: &Key, after: u64) -> Read<Option<Version>> {
        let from = (after + 1).max(self.horizon(&key.resource));
        if from > self.head {
            return Ok(None);
        }

        let event = retained(self.history.oldest_event(key, from..=self.head))?.flatten();
        let Some(event) = event.map(Arc::new) else {
            return Ok(None);
        };
        let mut versions = self.versions_of(&event);
        Ok(versions.find(|it| it.record.key == *key && it.record.revision > after))
    }

    /// The start of the first deletion after this version.
    pub fn deletion(&self, object: &Object) -> Read<Option<Version>> {
        let mut start = None;
        for version in self.later(object) {
            let version = version?;
            if !version.is_alive() {
                start = Some(version);
            }
        }
        Ok(start)
    }

    /// The newest version under a key, up to a revision, that passes `wanted`.
    pub fn newest(
        &self,
        key: &Key,
        until: u64,
        wanted: impl Fn(&Version) -> bool,
    ) -> Read<Option<Arc<Object>>> {
        let mut until = until.min(self.head);
        for version in self.changes(key, 0, until) {
            let version = version?;
            if wanted(&version) {
                return self.object(key, version.record.revision);
            }
            until = version.record.revision - 1;
        }

        // The event of the oldest retained version may be pruned.
        Ok(self.object(key, until)?.filter(|it| !it.is_terminating()))
    }

    /// The newest version of the same object that passes `wanted`, or else `object` itself.
    pub fn last(
        &self,
        object: &Arc<Object>,
        wanted: impl Fn(&Version) -> bool,
    ) -> Read<Arc<Object>> {
        for version in self.later(object) {
            let version = version?;
            if wanted(&version) {
                let last = self.object(&object.key, version.record.revision)?;
                return Ok(last.unwrap_or_else(|| object.clone()));
            }
        }
        Ok(object.clone())
    }

    /// Whether the object has done its work, by now or before its deletion began. The deletion itself also ends a pod.
    pub fn has_completed(&self, kind: &Kind, object: &Arc<Object>) -> Read<bool> {
        let last = self.last(object, Version::is_alive)?;
        Ok(kind.strategy.restore().has_completed(&last.to_value()))
    }

    /// The change of a key at exactly this revision, if that is above `after` and retained.
    fn version(&self, key: &Key, revision: u64, after: u64) -> Read<Option<Version>> {
        if revision <= after {
            return Ok(None);
        }
        let Some(event) = self.event(revision)? else {
            return Ok(None);
        };

        let place = (revision - event.first) as usize;
        let record = event.happened.changes().get(place);
        let record = record.filter(|record| record.key == *key).cloned();
        Ok(record.map(|record| Version { event, record }))
    }

    /// Applies the caller's limit and the bound to a walk. It ends after an error.
    fn bounded<'a>(
        &'a self,
        key: &'a Key,
        mut walk: impl Iterator<Item = Read<Version>> + 'a,
    ) -> impl Iterator<Item = Read<Version>> + 'a {
        let mut count = 0;
        let mut has_ended = false;
        std::iter::from_fn(move || {
            while !has_ended {
                let version = match walk.next()? {
                    Ok(version) => version,
                    Err(error) => {
                        has_ended = true;
                        return Some(Err(error));
                    }
                };

                count += 1;
                let is_reached = self.reaches(key, version.record.revision);
                if count > self.bounds.versions {
                    has_ended = true;
                    if is_reached {
                        self.record(Cut::EarlierVersions(key.clone()));
                    }
                } else if is_reached {
                    return Some(Ok(version));
                }
            }
            None
        })
    }
}
