//! Estimates the space that new horizons free.

use eventstore::{ChangeRecord, Horizons};
use eventstore_disk::{ReadError, Store};
use replica::retention::plan::Plan;
use replica::retention::sample::{self, Sampled};

/// The most events, and about the most bytes, that are read for each stretch between two horizons.
const READ_EVENTS: u64 = 4_096;
const READ_BYTES: u64 = 128 << 20;

/// The bytes, as `Store::stored_bytes` counts them. It blocks on the disk.
pub(super) fn bytes(store: &Store, plan: &Plan) -> Result<f64, ReadError> {
    let budget = sample::budget(store, READ_EVENTS, READ_BYTES);
    let all = plan.horizons.all.max(store.horizon());
    let others = plan.horizons.resources.iter().map(|(_, to)| *to);
    let last = others.chain(plan.renewals).fold(all, u64::max);
    let mut total = 0.0;
    for range in [store.horizon()..all, all..last] {
        sample::visit(store, range, budget, |sampled| {
            total += sampled.weight * of_event(store, plan, &sampled) as f64;
        })?;
    }
    Ok(total)
}

fn of_event(store: &Store, plan: &Plan, sampled: &Sampled) -> u64 {
    let envelope = &sampled.event.envelope;
    let (changes, whole) = (envelope.happened.changes(), sampled.bytes.iter().sum());
    if envelope.is_renewal() && Some(envelope.last) < plan.renewals {
        return whole;
    }
    let envelope_share = (sampled.event.encoded.len() / changes.len().max(1)) as u64;
    let (mut freed, mut kept) = (0, 0);
    for (change, bytes) in changes.iter().zip(sampled.bytes) {
        let body = bytes.saturating_sub(envelope_share);
        if is_pruned(store, &plan.horizons, change) {
            freed += body;
        } else {
            kept += body;
        }
    }
    // An envelope stays until the global horizon passes it.
    if envelope.last < plan.horizons.all {
        whole - kept
    } else {
        freed
    }
}

/// A version stays if it is still the object's state at the horizon.
fn is_pruned(store: &Store, horizons: &Horizons, change: &ChangeRecord) -> bool {
    let mut resources = horizons.resources.iter();
    let own = resources.find(|(resource, _)| *resource == change.key.resource);
    let horizon = own.map_or(0, |(_, to)| *to).max(horizons.all);
    let is_other = |then: Option<u64>| then != Some(change.revision);
    change.revision < horizon
        && store
            .object_at(&change.key, horizon)
            .is_ok_and(|then| is_other(then.map(|object| object.revision())))
}
