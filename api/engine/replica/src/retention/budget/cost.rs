//! Which writes count against a namespace's budget, and about how many bytes each will take once it is packed as a delta.

use eventstore::{Actor, Body, Change, Folded, Intent, Key, LEASES, Mutation, Object, View};

/// The groups of nodes and servers, which use the API as clients do.
const SYSTEM_GROUPS: [&str; 2] = ["system:nodes", "system:reckon:servers"];
/// A change's envelope and index entries.
const OVERHEAD_BYTES: usize = 128;
/// About one version in this many is stored whole.
const WHOLE_EVERY: usize = 64;
/// Up to this size, a change of a Lease or of a terminating object is free: it renews, takes over, or removes a finalizer.
const FREE_BYTES: usize = 2_048;

/// Versions are compared in blocks of this size.
const BLOCK_BYTES: usize = 64;
/// After an insertion or a deletion, a block is searched this far to either side, in at most one block of this many.
const SHIFT_MAX: isize = 256;
const BLOCKS_PER_SEARCH: usize = 32;

/// Whether the budget covers such a request. It does not cover the cluster's own writes, deletions, restores and undos.
pub(super) fn applies(actor: &Actor, intent: &Intent) -> bool {
    let Actor::User { groups, .. } = actor else {
        return false;
    };
    let is_exempt = matches!(
        intent,
        Intent::Delete { .. }
            | Intent::DeleteCollection
            | Intent::Evict { .. }
            | Intent::Remove { .. }
            | Intent::Renew(_)
            | Intent::Restore { .. }
            | Intent::Reconcile { .. }
    );
    !is_exempt && !groups.iter().any(|group| SYSTEM_GROUPS.contains(&&**group))
}

/// The bytes to charge for a change; `None` if it is free.
pub(super) fn of(change: &Folded) -> Option<usize> {
    let after = change.after.as_ref()?;
    cost(&change.key, change.before.as_deref(), &after.body())
}

/// Whether a change is refused in a namespace that is over its budget. A proposal that removes an object may also update its quota.
pub(super) fn is_refusable(view: &View, change: &Change, proposal: &[Change]) -> bool {
    let removes = |change: &Change| change.what == Mutation::Remove && !change.key.hidden();
    let (Mutation::Put { body, .. } | Mutation::Create { body, .. }) = &change.what else {
        return false;
    };
    let before = view.get(&change.key).map(|object| &**object);
    !proposal.iter().any(removes) && cost(&change.key, before, body).is_some()
}

fn cost(key: &Key, before: Option<&Object>, after: &Body) -> Option<usize> {
    if key.namespace.is_empty() || key.hidden() {
        return None;
    }
    let changed = before.map(Object::body).map_or(after.len(), |before| {
        changed_bytes(&before.head, &after.head) + changed_bytes(&before.tail, &after.tail)
    });
    let is_essential = key.resource == LEASES || before.is_some_and(Object::is_terminating);
    let is_free = is_essential && changed <= FREE_BYTES;
    (!is_free).then_some(OVERHEAD_BYTES + changed + after.len() / WHOLE_EVERY)
}

/// The bytes of `new` in blocks that `old` does not have near the same place. It takes time linear in their length.
fn changed_bytes(old: &[u8], new: &[u8]) -> usize {
    let from_end = old.len() as isize - new.len() as isize;
    let (mut shift, mut changed, mut misses) = (0, 0, 0_usize);
    for (number, block) in new.chunks(BLOCK_BYTES).enumerate() {
        let is_at = |shift: &isize| {
            let start = (number * BLOCK_BYTES).checked_add_signed(*shift);
            start.and_then(|start| old.get(start..start + block.len())) == Some(block)
        };
        let mut found = [shift, from_end].into_iter().find(is_at);
        // The first blocks that differ contain the edit itself.
        if found.is_none() && misses % BLOCKS_PER_SEARCH == 2 {
            found = (shift - SHIFT_MAX..=shift + SHIFT_MAX).find(is_at);
        }
        match found {
            Some(found) => (shift, misses) = (found, 0),
            None => (changed, misses) = (changed + block.len(), misses + 1),
        }
    }
    changed
}

#[cfg(test)]
mod tests {
    use super::*;

    fn noise(seed: u64, length: usize) -> Vec<u8> {
        let next = |state: &u64| {
            Some(
                state
                    .wrapping_mul(6_364_136_223_846_793_005)
                    .wrapping_add(1),
            )
        };
        let states = std::iter::successors(next(&seed), next);
        states
            .map(|state| (state >> 56) as u8)
            .take(length)
            .collect()
    }

    #[test]
    fn small_edits_of_a_large_object_are_cheap() {
        let old = noise(1, 100_000);
        // Each edit replaces a range with so many new bytes.
        for (edits, least, most) in [
            (&[][..], 0, 0),
            (&[(50_000, 50_004, 4)], 4, 128),
            (&[(99_000, 99_001, 1), (10, 11, 1)], 2, 256),
            (&[(10, 10, 5_000)], 4_900, 5_200),
            (
                &[(90_000, 90_000, 7), (40_000, 40_030, 0), (10, 11, 2)],
                9,
                640,
            ),
            (&[(0, 100_000, 100_000)], 100_000, 100_000),
        ] {
            let mut new = old.clone();
            for (from, to, length) in edits {
                new.splice(*from..*to, noise(2, *length));
            }
            let changed = changed_bytes(&old, &new);
            assert!((least..=most).contains(&changed), "{edits:?}: {changed}");
        }
    }
}
