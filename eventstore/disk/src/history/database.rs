//! Typed reads of the history database: object versions, events, creations and deletions.
//!
//! Records above the published revision are written but not yet visible, so callers bound the revisions that they ask for.
//! A damaged or missing record is an error that names it.

use crate::StoreError;
use crate::history::layout::{self, KeyChange};
use crate::history::record::{
    Damage, Versioned, object_from, unseal_event, unseal_key_change, unseal_number, unseal_packed,
    unseal_version,
};
use crate::history::unpack::LastUnpacked;
use crate::read_budget::{ReadBudget, charged, fetch_limit};
use bytes::Bytes;
use eventstore::{Digest, Envelope, Event, Folded, Key, Object, Retention, decode};
use seams::{
    DamageTracker, Directory, Disk, DiskError, DiskOptions, Order, Range, Reader, track_damage,
};
use std::fmt::Display;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tokio::runtime::{Handle, RuntimeFlavor};

/// Versions fetched at once.
pub(crate) const FETCH_KEYS: usize = 512;
/// The most threads that look up past versions, and the fewest keys for each. They match the disk's parallel reads in `seams`.
const READERS: usize = 8;
const MIN_KEYS_PER_READER: usize = 64;

/// An event without the objects it changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recorded {
    pub envelope: Envelope,
    /// The digest of the chain up to and including this event.
    pub digest: Digest,
    /// The encoded envelope, which the digest chain covers.
    pub encoded: Bytes,
}

impl Recorded {
    /// The event's last revision, which identifies it.
    pub fn revision(&self) -> u64 {
        self.envelope.last
    }
}

#[derive(Clone)]
pub(crate) struct History {
    pub disk: Arc<dyn Disk>,
    pub name: Arc<str>,
    /// The corruption found since the database was opened.
    pub damages: Arc<DamageTracker>,
    pub last_unpacked: Arc<LastUnpacked>,
    /// That of the newest view, which a reader's own view may lag behind.
    pub renewals_horizon: Arc<AtomicU64>,
}

impl History {
    pub fn open(
        directory: &dyn Directory,
        name: &str,
        options: &DiskOptions,
    ) -> Result<Self, DiskError> {
        let damages = Arc::default();
        Ok(Self {
            disk: track_damage(directory.open(name, options)?, Arc::clone(&damages)),
            name: name.into(),
            damages,
            last_unpacked: Arc::default(),
            renewals_horizon: Arc::default(),
        })
    }

    /// A record that holds one number; 0 if it is absent.
    pub fn number(&self, key: &[u8], what: &str) -> Result<u64, StoreError> {
        let number = self.disk.get(key)?.map(|value| unseal_number(key, &value));
        number
            .unwrap_or(Ok(0))
            .map_err(|damage| self.corrupt(what, damage))
    }

    pub fn corrupt(&self, what: impl Display, damage: impl Display) -> StoreError {
        let error = self.corruption_error(what, damage);
        self.damages.record(&error);
        error
    }

    /// The error for a missing record. It is not counted as corruption yet, because the caller must first rule out concurrent pruning.
    pub fn missing(&self, what: impl Display) -> StoreError {
        StoreError::Missing {
            database: self.name.to_string(),
            what: what.to_string(),
        }
    }

    /// Counts a missing record as corruption, once the caller has ruled out pruning.
    pub fn note_missing<T>(&self, result: &Result<T, StoreError>) {
        if let Err(error @ StoreError::Missing { .. }) = result {
            self.damages.record(error);
        }
    }

    /// Adds the affected record to a corruption error from the disk, which names only the file.
    pub fn read_error(&self, what: impl Display, error: DiskError) -> StoreError {
        if !error.is_corrupt() {
            return error.into();
        }
        let error = self.corruption_error(what, error);
        self.damages.add_context(&error);
        error
    }

    fn corruption_error(&self, what: impl Display, damage: impl Display) -> StoreError {
        StoreError::Corrupt {
            database: self.name.to_string(),
            what: what.to_string(),
            detail: damage.to_string(),
        }
    }

    /// An object's newest version at or before a revision, if it has one.
    pub fn version_at(
        &self,
        key: &Key,
        revision: u64,
    ) -> Result<Option<(u64, Versioned)>, StoreError> {
        Ok(self.versions(key, revision, 0, 1)?.pop())
    }

    /// An object's versions from a revision down, newest first. They end with the first one before `horizon`, because older ones
    /// may have lost their bases.
    pub fn versions(
        &self,
        key: &Key,
        from: u64,
        horizon: u64,
        limit: usize,
    ) -> Result<Vec<(u64, Versioned)>, StoreError> {
        let (mut pairs, mut next) = (Vec::new(), Some(from));
        while let Some(to) = next.filter(|_| pairs.len() < limit) {
            let wanted = fetch_limit(limit - pairs.len());
            let page = self
                .disk
                .scan(&layout::versions_to(key, to), Order::Descending, wanted)
                .map_err(|error| {
                    self.read_error(format_args!("object {key} as of revision {from}"), error)
                })?;
            next = page
                .get(wanted - 1)
                .and_then(|(disk_key, _)| layout::last_number(disk_key)?.checked_sub(1));
            for (disk_key, value) in page {
                pairs.push((disk_key, charged(value)?));
            }
        }
        let is_retained =
            |(disk_key, _): &(Bytes, Bytes)| layout::last_number(disk_key) >= Some(horizon);
        let retained = pairs.partition_point(is_retained);
        // Oldest first, so that each delta finds its base unpacked.
        let versions = pairs.iter().take(retained + 1).rev();
        let versions = versions.map(|(disk_key, value)| self.read_version(key, disk_key, value));
        let mut versions = versions.collect::<Result<Vec<_>, _>>()?;
        versions.reverse();
        Ok(versions)
    }

    /// The objects at a revision, in the order of `keys`. It is an error if one did not exist then.
    ///
    /// Each key needs its own seek, so the keys are divided among threads, as the disk does for `multi_get`.
    pub fn objects_at(&self, keys: &[Key], revision: u64) -> Result<Vec<Arc<Object>>, StoreError> {
        let budget = ReadBudget::current();
        let read = |keys: &[Key]| {
            budget.clone().sync_scope(|| {
                let mut objects = Vec::with_capacity(keys.len());
                for chunk in keys.chunks(fetch_limit(keys.len())) {
                    objects.extend(self.seek_objects(chunk, revision)?);
                }
                Ok(objects)
            })
        };
        let keys_per_reader = keys.len().div_ceil(READERS).max(MIN_KEYS_PER_READER);
        if keys.len() <= keys_per_reader || !has_threads() {
            return read(keys);
        }
        let parts = std::thread::scope(|threads| {
            let readers = keys.chunks(keys_per_reader).map(|part| {
                let read = move || read(part);
                let reader = std::thread::Builder::new().name("read".to_owned());
                // If no thread can be spawned, read on this one.
                reader.spawn_scoped(threads, read).map_err(|_| read())
            });
            let readers: Vec<_> = readers.collect();
            let parts = readers.into_iter().map(|reader| match reader {
                Ok(reader) => reader.join().unwrap_or_else(|panic| resume_unwind(panic)),
                Err(read) => read,
            });
            parts.collect::<Result<Vec<_>, _>>()
        })?;
        Ok(parts.into_iter().flatten().collect())
    }

    fn seek_objects(&self, keys: &[Key], revision: u64) -> Result<Vec<Arc<Object>>, StoreError> {
        let ranges = Vec::from_iter(keys.iter().map(|key| layout::versions_to(key, revision)));
        let mut pairs = self.disk.last_of_each(&ranges).into_iter().flatten();
        let objects = keys.iter().map(|key| {
            if let Some((disk_key, value)) = pairs.next().flatten()
                && let (_, Versioned::Object(object)) = self.read_version(key, &disk_key, &value)?
            {
                return Ok(object);
            }
            // After a failure, reading the objects one by one gives an error that names the object.
            self.object_at(key, revision)
        });
        objects.collect()
    }

    fn object_at(&self, key: &Key, revision: u64) -> Result<Arc<Object>, StoreError> {
        match self.version_at(key, revision)? {
            Some((_, Versioned::Object(object))) => Ok(object),
            Some((_, Versioned::Tombstone)) | None => {
                let what = format_args!("object {key} as of revision {revision}");
                Err(self.missing(what))
            }
        }
    }

    /// The objects of exactly these versions, in order. One that is missing, or records a deletion, is corruption.
    /// In place of an expired renewal it returns the last version before it that remains.
    pub fn objects(&self, wanted: &[(Key, u64)]) -> Result<Vec<Arc<Object>>, StoreError> {
        let mut objects = Vec::with_capacity(wanted.len());
        for chunk in wanted.chunks(fetch_limit(FETCH_KEYS)) {
            let keys: Vec<_> = chunk
                .iter()
                .map(|(key, revision)| layout::version(key, *revision))
                .collect();
            let values = self
                .disk
                .multi_get(&keys.iter().map(Vec::as_slice).collect::<Vec<_>>())
                .map_err(|error| self.batch_read_error(chunk, &keys, error))?;
            for (((key, revision), disk_key), value) in chunk.iter().zip(&keys).zip(values) {
                let version = match value {
                    Some(value) => self.read_version(key, disk_key, &value)?.1,
                    None if self.may_be_expired_version(key, *revision) => {
                        Versioned::Object(self.object_at(key, *revision)?)
                    }
                    None => return Err(self.missing(VersionLabel(key, *revision))),
                };
                match version {
                    Versioned::Object(object) => objects.push(object),
                    Versioned::Tombstone => {
                        return Err(self.corrupt(
                            VersionLabel(key, *revision),
                            "expected an object, found a tombstone",
                        ));
                    }
                }
            }
        }
        Ok(objects)
    }

    /// Rereads a failed batch key by key, to name the unreadable version.
    fn batch_read_error(
        &self,
        wanted: &[(Key, u64)],
        keys: &[Vec<u8>],
        error: DiskError,
    ) -> StoreError {
        let versions = wanted.iter().zip(keys);
        for ((key, revision), disk_key) in versions {
            if let Err(error) = self.disk.get(disk_key) {
                return self.read_error(VersionLabel(key, *revision), error);
            }
        }
        error.into()
    }

    pub fn read_version(
        &self,
        key: &Key,
        disk_key: &[u8],
        value: &Bytes,
    ) -> Result<(u64, Versioned), StoreError> {
        let revision = layout::last_number(disk_key).unwrap_or_default();
        let damaged = |damage| self.corrupt(VersionLabel(key, revision), damage);
        let mut version = match unseal_packed(disk_key, value).map_err(damaged)? {
            Some(packed) => {
                let salt = packed.salt;
                let content = self.unpack(key, revision, packed)?;
                Versioned::Object(Arc::new(object_from(key, &content, salt).map_err(damaged)?))
            }
            None => unseal_version(disk_key, key, value).map_err(damaged)?,
        };
        if let Versioned::Object(object) = &mut version {
            let bytes = &mut Arc::make_mut(object).bytes;
            *bytes = charged(std::mem::take(bytes))?;
        }
        match &version {
            Versioned::Object(object) if object.revision() != revision => Err(damaged(
                Damage::Invalid("the object's revision does not match the key"),
            )),
            Versioned::Object(_) | Versioned::Tombstone => Ok((revision, version)),
        }
    }

    /// The event whose range holds a revision, or the next one if that has expired.
    pub fn event_containing(
        &self,
        revision: u64,
        newest: u64,
    ) -> Result<Option<Recorded>, StoreError> {
        Ok(self.recorded(revision, newest, 1)?.pop())
    }

    /// Events whose last revision is in `from..=to`, in order.
    pub fn recorded(&self, from: u64, to: u64, limit: usize) -> Result<Vec<Recorded>, StoreError> {
        if from > to {
            return Ok(Vec::new());
        }
        let pairs = self
            .disk
            .scan(&layout::events(from, to), Order::Ascending, limit)
            .map_err(|error| self.read_error(EventsLabel(from, to, limit), error))?;
        pairs
            .iter()
            .map(|(disk_key, value)| self.read_event(disk_key, value))
            .collect()
    }

    /// Reads events in `from..=to` until they total `changes` changes; at least one, if any exists. Stops before a corrupt event,
    /// which the next call then reports.
    pub fn next_events(
        &self,
        from: u64,
        to: u64,
        changes: usize,
    ) -> Result<Vec<Recorded>, StoreError> {
        let read_error = |error| self.read_error(EventsLabel(from, to, changes), error);
        let pairs = self
            .disk
            .iterate(&layout::events(from, to), Order::Ascending)
            .map_err(read_error)?;
        let (mut events, mut counted) = (Vec::new(), 0);
        for pair in pairs {
            let event = pair
                .map_err(read_error)
                .and_then(|(disk_key, value)| self.read_event(&disk_key, &value));
            match event {
                Ok(event) => {
                    // An event without changes also takes memory.
                    counted += event.envelope.happened.changes().len().max(1);
                    events.push(event);
                }
                Err(error) if events.is_empty() => return Err(error),
                Err(_) => break,
            }
            if counted >= changes {
                break;
            }
        }
        Ok(events)
    }

    pub fn read_event(&self, disk_key: &[u8], value: &Bytes) -> Result<Recorded, StoreError> {
        let last = layout::last_number(disk_key).unwrap_or_default();
        let damaged = |damage| self.corrupt(format_args!("event {last}"), damage);
        let (digest, encoded) = unseal_event(disk_key, value).map_err(damaged)?;
        let envelope: Envelope = decode(&encoded).map_err(|error| damaged(error.into()))?;
        if envelope.last != last || envelope.first > last {
            return Err(damaged(Damage::Invalid(
                "the event's revisions do not match the key",
            )));
        }
        Ok(Recorded {
            envelope,
            digest,
            encoded: charged(encoded)?,
        })
    }

    /// Loads the versions before and after each of an event's changes, omitting pruned changes.
    pub fn load_event(
        &self,
        recorded: Recorded,
        retention: &Retention,
    ) -> Result<Event, StoreError> {
        let records: Vec<_> = recorded
            .envelope
            .happened
            .changes()
            .iter()
            .filter(|record| record.revision >= retention.horizon_of(&record.key.resource))
            .collect();
        let mut wanted = Vec::with_capacity(2 * records.len());
        for record in &records {
            wanted.extend((record.before > 0).then(|| (record.key.clone(), record.before)));
            wanted.extend(record.hash.map(|_| (record.key.clone(), record.revision)));
        }
        let mut found = self.objects(&wanted)?.into_iter();
        let mut objects = Vec::with_capacity(records.len());
        for record in records {
            let before = if record.before > 0 {
                found.next()
            } else {
                None
            };
            let after = record.hash.and_then(|_| found.next());
            // The renewal has expired since its event was read.
            if after
                .as_ref()
                .is_some_and(|after| after.revision() != record.revision)
            {
                continue;
            }
            objects.push(Folded {
                key: record.key.clone(),
                revision: record.revision,
                before,
                after,
            });
        }
        Ok(Event {
            envelope: recorded.envelope,
            digest: recorded.digest,
            objects,
        })
    }

    /// A resource's creations and deletions in the revisions `after + 1..=to`, in order.
    pub fn key_changes(
        &self,
        resource: &str,
        after: u64,
        to: u64,
    ) -> Result<Vec<KeyChange>, StoreError> {
        let mut key_changes = Vec::new();
        for pair in self
            .disk
            .iterate(&layout::key_changes(resource, after, to), Order::Ascending)?
        {
            let (disk_key, value) = pair.map_err(|error| {
                let what = format_args!(
                    "creations and deletions of {resource} from revision {after} to {to}"
                );
                self.read_error(what, error)
            })?;
            key_changes.push(unseal_key_change(&disk_key, &value).map_err(|damage| {
                let revision = layout::last_number(&disk_key).unwrap_or_default();
                self.corrupt(
                    format_args!("creation or deletion of {resource} at revision {revision}"),
                    damage,
                )
            })?);
        }
        Ok(key_changes)
    }

    /// Iterates lazily over the keys and values of a range.
    pub fn pairs<'a>(
        &'a self,
        reader: &'a (impl Reader + ?Sized),
        range: &Range,
    ) -> Result<impl Iterator<Item = Result<(Bytes, Bytes), StoreError>> + 'a, StoreError> {
        Ok(reader
            .iterate(range, Order::Ascending)?
            .map(|pair| pair.map_err(StoreError::from)))
    }
}

/// False in a simulation, which runs on one thread so that its reads have a deterministic order.
fn has_threads() -> bool {
    let runtime = Handle::try_current();
    runtime.is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread)
}

/// Describes a read of events (from, to, limit) in an error message.
struct EventsLabel(u64, u64, usize);

impl Display for EventsLabel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self(from, to, limit) = *self;
        if limit == 1 || from == to {
            write!(f, "the event at revision {from}")
        } else {
            write!(f, "events of revisions {from} to {to}")
        }
    }
}

/// Describes an object version in an error message.
pub(crate) struct VersionLabel<'a>(pub &'a Key, pub u64);

impl Display for VersionLabel<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "object {} at revision {}", self.0, self.1)
    }
}
