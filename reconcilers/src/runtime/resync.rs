//! A new leader's pass over all objects. It goes in slices, one for each round, so that new changes do not wait behind a large cluster.
//!
//! Each slice reads the world of its own round. An object that appears behind a cursor meanwhile is enqueued by its trigger.

use super::Reconcilers;
use crate::world::World;
use eventstore::Key;

/// For each reconciler, a slice yields at most this many keys, and looks at no more than this many objects.
const SLICE_KEYS: usize = 128;
const SLICE_OBJECTS: usize = 20_000;

/// For each reconciler that is not done, its number and the last key that was looked at.
#[derive(Clone, Debug, Default)]
pub(super) struct Resync(Vec<(usize, Option<Key>)>);

impl Resync {
    pub(super) fn start(reconcilers: &Reconcilers) -> Self {
        let numbers = 0..reconcilers.iter().count();
        Self(numbers.map(|number| (number, None)).collect())
    }

    pub(super) fn is_done(&self) -> bool {
        self.0.is_empty()
    }

    /// The next slice, as (reconciler, key, the object's revision).
    pub(super) fn next_slice(
        &mut self,
        reconcilers: &Reconcilers,
        world: &World,
    ) -> Vec<(usize, Key, u64)> {
        let mut slice = Vec::new();
        self.0.retain_mut(|(number, cursor)| {
            let triggers = reconcilers.triggers(*number);
            let full = slice.len() + SLICE_KEYS;
            for (cached, seen) in triggers.objects_after(world, cursor.take()).zip(1..) {
                let object = &cached.object;
                if triggers.selects(cached, world) {
                    slice.push((*number, object.key.clone(), object.revision()));
                }
                if slice.len() == full || seen == SLICE_OBJECTS {
                    *cursor = Some(object.key.clone());
                    break;
                }
            }
            cursor.is_some()
        });
        slice
    }
}
