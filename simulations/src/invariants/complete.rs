//! History is complete but for plain renewals of Leases: nothing else expires, and packing changes no version.
//!
//! It keeps a copy of every event as it was first read, and decides by itself what a plain renewal is.

use super::Violation;
use eventstore::{Digest, Event, Folded, Key, LEASES, Object, encode};
use eventstore_disk::Store;
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

pub const INVARIANT: &str = "only renewals expire";

#[derive(Default)]
pub struct Complete {
    events: BTreeMap<u64, Arc<Event>>,
    /// The current version of each Lease, without its times.
    leases: BTreeMap<Key, Value>,
}

impl Complete {
    /// Records the next event. Its digest must follow from the last one recorded, so the revisions between them were not in the chain.
    pub fn record(&mut self, event: &Arc<Event>) -> Result<(), Violation> {
        let (revision, is_renewal) = (event.revision(), event.envelope.is_renewal());
        let is_lease = |folded: &&Folded| folded.key.resource == LEASES;
        for Folded { key, after, .. } in event.objects.iter().filter(is_lease) {
            let after = after.as_deref().map_or(Value::Null, without_times);
            let before = self.leases.insert(key.clone(), after.clone());
            if is_renewal && before.as_ref() != Some(&after) {
                return violated(format!(
                    "revision {revision} may expire, but it changes {key} from {before:?} to {after}"
                ));
            }
        }
        if let Some((_, previous)) = self.events.last_key_value() {
            let expected: Digest = if is_renewal {
                previous.digest
            } else {
                previous.digest.chain(&encode(&event.envelope))
            };
            if event.digest != expected {
                let previous = previous.revision();
                return violated(format!(
                    "the digest of revision {revision} does not follow from that of revision {previous}"
                ));
            }
        }
        self.events.insert(revision, event.clone());
        Ok(())
    }

    /// Compares what a server retains of these revisions with the copies. Returns the number of renewals that it no longer has.
    pub fn check(&self, store: &Store, range: RangeInclusive<u64>) -> Result<u64, Violation> {
        let view = store.view();
        let retention = &view.retention;
        let range = retention.horizon().max(*range.start())..=view.revision.min(*range.end());
        if range.is_empty() {
            return Ok(0);
        }
        let stored = store
            .events(range.clone(), usize::MAX)
            .map_err(unreadable)?;
        let stored = BTreeMap::from_iter(stored.iter().map(|event| (event.revision(), event)));
        let mut expired = 0;
        for (&revision, original) in self.events.range(range) {
            let is_retained =
                |folded: &&Folded| folded.revision >= retention.horizon_of(&folded.key.resource);
            let mut changes = original.objects.iter().filter(is_retained);
            match stored.get(&revision) {
                Some(stored) => check_equal(original, changes, stored)?,
                None if original.envelope.is_renewal()
                    && revision < retention.renewals_horizon() =>
                {
                    expired += 1;
                    changes.try_for_each(|renewal| check_holder_remains(store, renewal))?;
                }
                None => return violated(format!("{:?} is missing", original.envelope)),
            }
        }
        Ok(expired)
    }
}

fn check_equal<'a>(
    original: &Event,
    retained: impl Iterator<Item = &'a Folded>,
    stored: &Event,
) -> Result<(), Violation> {
    if (&stored.envelope, stored.digest) != (&original.envelope, original.digest) {
        let (original, stored) = (&original.envelope, &stored.envelope);
        return violated(format!(
            "{original:?} is now {stored:?}, or has another digest"
        ));
    }
    let retained = Vec::from_iter(retained.map(|folded| &folded.after));
    let stored = Vec::from_iter(stored.objects.iter().map(|folded| &folded.after));
    if retained != stored {
        let revision = original.revision();
        return violated(format!(
            "revision {revision} wrote {retained:?}, but now reads as {stored:?}"
        ));
    }
    Ok(())
}

/// At the revision of an expired renewal, the Lease must read as it was, but for its times.
fn check_holder_remains(store: &Store, renewal: &Folded) -> Result<(), Violation> {
    let Folded { key, revision, .. } = renewal;
    let read = store.object_at(key, *revision).map_err(unreadable)?;
    let [then, now] = [&renewal.after, &read].map(|lease| lease.as_deref().map(without_times));
    if then != now {
        return violated(format!(
            "{key} was {then:?} at revision {revision}, but now reads as {now:?}"
        ));
    }
    Ok(())
}

/// A Lease without the fields that a plain renewal changes.
pub fn without_times(lease: &Object) -> Value {
    let mut lease = lease.to_value();
    lease["spec"]["renewTime"].take();
    lease["metadata"]["resourceVersion"].take();
    let managers = lease["metadata"]["managedFields"].as_array_mut();
    for manager in managers.into_iter().flatten() {
        manager["time"].take();
    }
    lease
}

fn violated<T>(detail: String) -> Result<T, Violation> {
    Err(Violation::new(INVARIANT, detail))
}

fn unreadable(error: impl ToString) -> Violation {
    Violation::new("readable history", error.to_string())
}
