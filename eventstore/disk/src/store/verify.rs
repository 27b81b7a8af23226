//! `reckon verify`: checks that history is complete and unchanged, and names the first revision that is not.
//!
//! It recomputes the digest chain, checks each version against its event and each body against its salted hash, and then checks the
//! current revisions, the key sets and the retained outcomes. Only a renewal can be missing without breaking the chain; one that remains
//! is compared with the version before it.

use crate::history::current;
use crate::history::database::{FETCH_KEYS, History, Recorded, VersionLabel};
use crate::history::key_sets;
use crate::history::layout;
use crate::history::published::Published;
use crate::history::read_batch_size::ReadBatchSize;
use crate::history::record::{Meta, Versioned, unseal_coded};
use crate::outcomes::records;
use crate::{Store, StoreError};
use bytes::Bytes;
use eventstore::{ChangeRecord, Digest, EventKind, Key, Object};
use seams::{Reader, blocking};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::vec::IntoIter;

/// The target size of one batch of reads.
const CHUNK_BYTES: usize = 8 << 20;
/// The number of current objects verified between two checks for cancellation.
const CHUNK_OBJECTS: usize = 256;

/// The extent of the history that passed verification.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    pub events: u64,
    pub versions: u64,
    /// The last event's revision and digest.
    pub revision: u64,
    pub digest: Digest,
}

/// Version records that were read ahead, in the order of their changes.
type Prefetched = IntoIter<Option<Bytes>>;

#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    #[error("verification failed at revision {revision}: {what}")]
    Mismatch { revision: u64, what: String },
    /// The caller's callback returned false.
    #[error("verification was cancelled")]
    Cancelled,
    #[error(transparent)]
    Store(#[from] StoreError),
}

fn mismatch(revision: u64, what: impl ToString) -> VerifyError {
    VerifyError::Mismatch {
        revision,
        what: what.to_string(),
    }
}

fn check_cancelled(
    should_continue: &mut impl FnMut(u64) -> bool,
    revision: u64,
) -> Result<(), VerifyError> {
    if should_continue(revision) {
        Ok(())
    } else {
        Err(VerifyError::Cancelled)
    }
}

/// Attributes corruption to the revision being verified. Other errors, such as I/O failures, pass through.
fn at(revision: u64) -> impl Fn(StoreError) -> VerifyError {
    move |error| match error {
        error if error.is_corrupt() => mismatch(revision, error),
        other => VerifyError::Store(other),
    }
}

impl Store {
    /// Verifies the events whose last revision is in `range`, and also the current state if the range includes the newest event.
    /// Calls `progress` periodically with the revision reached. It reads every record, which takes minutes for a large history.
    pub fn verify(
        &self,
        range: RangeInclusive<u64>,
        mut progress: impl FnMut(u64),
    ) -> Result<Verified, VerifyError> {
        self.verify_while(range, |revision| {
            progress(revision);
            true
        })
    }

    /// Like [`Self::verify`], but stops when `should_continue` returns false. It is called every few milliseconds.
    pub fn verify_while(
        &self,
        range: RangeInclusive<u64>,
        mut should_continue: impl FnMut(u64) -> bool,
    ) -> Result<Verified, VerifyError> {
        let (mut from, to) = range.into_inner();
        let mut verified = Verified::default();
        loop {
            let shared = self.published();
            // A cache of its own, so that every version is unpacked from what the disk has now.
            let history = History {
                last_unpacked: Arc::default(),
                ..shared.history.clone()
            };
            let published = Published {
                view: shared.view.clone(),
                history,
                events: shared.events,
                raft: shared.raft.clone(),
            };
            drop(shared);
            match blocking(|| published.verify(from, to, &mut verified, &mut should_continue)) {
                // Pruning may have removed the record meanwhile, so resume within retained history.
                Err(VerifyError::Mismatch { revision, .. })
                    if self.published().view.retention != published.view.retention =>
                {
                    from = revision.max(self.horizon());
                }
                Err(error) => return Err(error),
                Ok(()) => return Ok(verified),
            }
        }
    }
}

impl Published {
    fn verify(
        &self,
        from: u64,
        to: u64,
        verified: &mut Verified,
        should_continue: &mut impl FnMut(u64) -> bool,
    ) -> Result<(), VerifyError> {
        let newest = self.view.revision;
        let to = to.min(newest);
        let first = from.max(self.view.retention.horizon()).max(1);
        (verified.revision, verified.digest) = self.before(first, newest)?;
        let mut batch_size = ReadBatchSize::default();
        while verified.revision < to {
            let next = verified.revision + 1;
            let chunk = self
                .history
                .next_events(next, to, batch_size.versions)
                .map_err(at(next))?;
            if chunk.is_empty() {
                if self.history.may_have_expired(to)
                    && self
                        .event_containing(to)?
                        .is_some_and(|event| event.envelope.is_renewal())
                {
                    verified.revision = to;
                    break;
                }
                // The next event may end after the range. If the range reaches the newest revision, it must be missing instead.
                if to == newest {
                    return Err(mismatch(next, "the event is missing"));
                }
                break;
            }
            let mut prefetched = self.read_ahead(&chunk, &mut batch_size);
            for recorded in chunk {
                self.check_chain(&recorded, verified)?;
                verified.versions += self.check_versions(&recorded, &mut prefetched)?;
                verified.events += 1;
                (verified.revision, verified.digest) = (recorded.revision(), recorded.digest);
            }
            check_cancelled(should_continue, verified.revision)?;
        }
        if to == newest {
            if verified.revision != newest || verified.digest != self.view.digest {
                return Err(mismatch(
                    newest,
                    "the state's digest does not match the last event's digest",
                ));
            }
            self.check_current(should_continue)?;
            self.check_key_sets(should_continue)?;
            self.check_outcomes()?;
        }
        Ok(())
    }

    /// The revision and digest of the event that precedes the first one to verify.
    fn before(&self, first: u64, newest: u64) -> Result<(u64, Digest), VerifyError> {
        let holding = self.event_containing(first).map_err(at(first))?;
        let end = holding.map_or(first, |event| event.envelope.first) - 1;
        if end == 0 || newest == 0 {
            return Ok((0, Digest::default()));
        }
        match self.event_containing(end).map_err(at(end))? {
            Some(event) if event.revision() == end => Ok((end, event.digest)),
            Some(_) | None => Err(mismatch(end, "the event is missing")),
        }
    }

    fn check_chain(&self, recorded: &Recorded, before: &Verified) -> Result<(), VerifyError> {
        let envelope = &recorded.envelope;
        let is_chained = envelope.chain(before.digest, &recorded.encoded) == recorded.digest;
        let skips_renewals = envelope.first > before.revision
            && self.history.may_have_expired(envelope.first - 1)
            && is_chained;
        if envelope.first != before.revision + 1 && !skips_renewals {
            return Err(mismatch(before.revision + 1, "the event is missing"));
        }
        if !is_chained {
            return Err(mismatch(
                envelope.last,
                "the event's digest does not match the digest chain",
            ));
        }
        Ok(())
    }

    /// Reads the version record of each change. Returns `None` on an error; the caller then reads them one by one, and reports
    /// the exact revision.
    fn read_ahead(
        &self,
        events: &[Recorded],
        batch_size: &mut ReadBatchSize,
    ) -> Option<Prefetched> {
        let records = events
            .iter()
            .flat_map(|event| event.envelope.happened.changes());
        let keys: Vec<_> = records
            .map(|record| layout::version(&record.key, record.revision))
            .collect();
        let keys: Vec<_> = keys.iter().map(Vec::as_slice).collect();
        let mut values = Vec::with_capacity(keys.len());
        for chunk in keys.chunks(FETCH_KEYS) {
            values.extend(self.history.disk.multi_get(chunk).ok()?);
        }
        let bytes: usize = values.iter().flatten().map(Bytes::len).sum();
        *batch_size = batch_size.after(values.len(), bytes, CHUNK_BYTES);
        Some(values.into_iter())
    }

    /// Checks that every version that an event wrote exists and matches the event.
    fn check_versions(
        &self,
        recorded: &Recorded,
        prefetched: &mut Option<Prefetched>,
    ) -> Result<u64, VerifyError> {
        let (first, last) = (recorded.envelope.first, recorded.envelope.last);
        let records = recorded.envelope.happened.changes();
        let numbers = match &recorded.envelope.happened {
            // A restore skips the revisions that the previous cluster may have issued.
            EventKind::Restored { gap, .. } => (*gap).max(1),
            _ => records.len().max(1) as u64,
        };
        if last - first + 1 != numbers {
            return Err(mismatch(
                last,
                "the event's number of changes does not match its revision range",
            ));
        }
        for (number, record) in records.iter().enumerate() {
            let revision = first + number as u64;
            if record.revision != revision {
                return Err(mismatch(
                    revision,
                    "the event's changes are not numbered consecutively",
                ));
            }
            let key = layout::version(&record.key, revision);
            let value = match prefetched {
                Some(values) => values.next().flatten(),
                None => {
                    let value = self.history.disk.get(&key);
                    value.map_err(|error| at(revision)(error.into()))?
                }
            };
            let is_renewal = recorded.envelope.is_renewal();
            let is_pruned = revision < self.view.retention.horizon_of(&record.key.resource);
            // Expiry removes a version together with its event, perhaps since that was read.
            if value.is_none() && (is_pruned || is_renewal && self.has_expired(revision)?) {
                continue;
            }
            let value = value.ok_or_else(|| {
                mismatch(
                    revision,
                    format!("{} is missing", VersionLabel(&record.key, revision)),
                )
            })?;
            let version = match self.history.read_version(&record.key, &key, &value) {
                Err(StoreError::Missing { .. }) if is_pruned => continue,
                read => read.map_err(at(revision))?.1,
            };
            check_version(record, &version)?;
            if is_renewal && !is_pruned {
                self.check_renewal(record, &version)?;
            }
        }
        Ok(records.len() as u64)
    }

    fn has_expired(&self, revision: u64) -> Result<bool, StoreError> {
        Ok(self.history.may_have_expired(revision)
            && self.history.recorded(revision, revision, 1)?.is_empty())
    }

    fn check_renewal(&self, record: &ChangeRecord, version: &Versioned) -> Result<(), VerifyError> {
        let revision = record.revision;
        let earlier = self.history.version_at(&record.key, revision - 1);
        match (version, earlier.map_err(at(revision))?) {
            (Versioned::Object(object), Some((_, Versioned::Object(earlier))))
                if object.renews(&earlier) =>
            {
                Ok(())
            }
            _ => Err(mismatch(
                revision,
                format!(
                    "{} is marked as a renewal, but changes more than its times",
                    VersionLabel(&record.key, revision)
                ),
            )),
        }
    }

    /// Checks, on one snapshot of the disk, that each key's current revision is its newest version and agrees with the state in memory.
    fn check_current(
        &self,
        should_continue: &mut impl FnMut(u64) -> bool,
    ) -> Result<(), VerifyError> {
        let snapshot = self.history.disk.view().map_err(StoreError::from)?;
        let current = self.current_at(&*snapshot).map_err(at(0))?;
        let mut in_view = self.view.objects().peekable();
        for (number, (key, revision)) in current.into_iter().enumerate() {
            if number.is_multiple_of(CHUNK_OBJECTS) {
                check_cancelled(should_continue, self.view.revision)?;
            }
            if newest_version(&self.history, &*snapshot, &key)? != Some(revision) {
                return Err(mismatch(
                    revision,
                    format!("{key} has newer versions than the current one"),
                ));
            }
            while let Some(object) = in_view.next_if(|object| object.key < key) {
                self.check_deleted_since(&*snapshot, object)?;
            }
            let in_memory = in_view
                .next_if(|object| object.key == key)
                .map(|object| object.revision());
            if in_memory != Some(revision) && revision <= self.view.revision {
                return Err(mismatch(
                    revision,
                    format!("{key} is current on disk but not in memory"),
                ));
            }
        }
        in_view.try_for_each(|object| self.check_deleted_since(&*snapshot, object))
    }

    fn current_at(&self, snapshot: &dyn Reader) -> Result<BTreeMap<Key, u64>, StoreError> {
        let meta = self.meta_at(snapshot)?;
        Ok(current::read(&self.history, snapshot, meta.revision, 0)?.revisions)
    }

    fn meta_at(&self, snapshot: &dyn Reader) -> Result<Meta, StoreError> {
        Ok(match snapshot.get(layout::META)? {
            Some(value) => unseal_coded::<Meta>(layout::META, &value)
                .map_err(|damage| self.history.corrupt("store metadata", damage))?,
            None => Meta::default(),
        })
    }

    /// Checks that every retained outcome is readable.
    fn check_outcomes(&self) -> Result<(), StoreError> {
        let snapshot = self.history.disk.view()?;
        let oldest = self.meta_at(&*snapshot)?.outcomes_from;
        let sequences = records::retained_sequences(&self.history, &*snapshot, oldest)?;
        records::load(&self.history, &*snapshot, sequences, 0).map(drop)
    }

    /// Checks that the key sets and key changes yield exactly the current keys.
    fn check_key_sets(
        &self,
        should_continue: &mut impl FnMut(u64) -> bool,
    ) -> Result<(), VerifyError> {
        for resource in self.view.resources() {
            check_cancelled(should_continue, self.view.revision)?;
            let indexed =
                key_sets::names_at(&self.history, resource, self.view.revision, &.., usize::MAX)?;
            let mut indexed = indexed
                .into_iter()
                .map(|(namespace, name)| Key::new(resource.clone(), namespace, name))
                .peekable();
            for object in self.view.list(resource, None) {
                if let Some(key) = indexed.next_if(|key| *key < object.key) {
                    return self.not_current(&key);
                }
                if indexed.next_if(|key| *key == object.key).is_none() {
                    return Err(mismatch(
                        object.revision(),
                        format!("{} exists but is missing from the key index", object.key),
                    ));
                }
            }
            if let Some(key) = indexed.next() {
                return self.not_current(&key);
            }
        }
        Ok(())
    }

    fn not_current(&self, key: &Key) -> Result<(), VerifyError> {
        let newest = newest_version(&self.history, &*self.history.disk, key)?;
        Err(mismatch(
            newest.unwrap_or_default(),
            format!("{key} is in the key index but does not exist"),
        ))
    }

    /// Checks that an object which is in the view but not current on disk was deleted after the view was taken.
    fn check_deleted_since(
        &self,
        snapshot: &dyn Reader,
        object: &Object,
    ) -> Result<(), VerifyError> {
        match newest_version(&self.history, snapshot, &object.key)? {
            Some(revision) if revision > self.view.revision => Ok(()),
            Some(_) | None => Err(mismatch(
                object.revision(),
                format!("{} exists in memory but not on disk", object.key),
            )),
        }
    }
}

fn newest_version(
    history: &History,
    reader: &(impl Reader + ?Sized),
    key: &Key,
) -> Result<Option<u64>, StoreError> {
    let newest = reader.scan(
        &layout::versions_to(key, u64::MAX - 1),
        seams::Order::Descending,
        1,
    )?;
    newest
        .first()
        .map(|(disk_key, value)| {
            history
                .read_version(key, disk_key, value)
                .map(|(revision, _)| revision)
        })
        .transpose()
}

fn check_version(record: &ChangeRecord, version: &Versioned) -> Result<(), VerifyError> {
    let revision = record.revision;
    let fail = |what: &str| {
        Err(mismatch(
            revision,
            format!("{}: {what}", VersionLabel(&record.key, revision)),
        ))
    };
    match (version, record.hash) {
        (Versioned::Tombstone, None) => Ok(()),
        (Versioned::Tombstone, Some(_)) => fail("expected an object, found a tombstone"),
        (Versioned::Object(_), None) => fail("expected a tombstone, found an object"),
        (Versioned::Object(object), Some(hash)) => {
            if Digest::of_body(object.salt, &object.body()) != hash || object.hash != hash {
                return fail("the body does not match the hash in the event");
            }
            let stamps = &object.stamps;
            let stamped = (stamps.uid, stamps.created, stamps.deletion)
                == (record.uid, record.created, record.deletion);
            let written = &object.bytes[object.cut.0 as usize..object.cut.1 as usize];
            if !stamped || written != stamps.to_json().as_bytes() {
                return fail("the uid, revision or timestamps do not match the event");
            }
            Ok(())
        }
    }
}
