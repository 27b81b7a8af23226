//! The result of planning the writes: one step for each object that changes, and a note for each that cannot be restored.

use std::collections::BTreeSet;
use std::sync::Arc;

use admission::write::Write;
use eventstore::{Key, Object, View};
use kinds::kind::Kind;

use crate::notes::Notes;
use crate::scope::Objects;
use crate::step::Step;

#[derive(Default)]
pub struct Plan {
    pub steps: Vec<Step>,
    /// Those of this stage, and of the stages before.
    pub notes: Notes,
    /// The writes that must pass a team's checks before any step is applied. They include those that a later plan will make.
    pub checks: Vec<Write>,
    /// A creation for each cancelled deletion. It must pass the same checks, as if the object were gone.
    pub cancellations: Vec<Write>,
    /// The objects that the restore deletes, and the addresses and ports that it releases.
    pub freed: BTreeSet<Key>,
    /// The view that `checks` and `objects` refer to.
    pub view: Option<View>,
    /// What was planned, for the final comparison.
    pub objects: Vec<KindObjects>,
    /// The objects in scope that are in neither set, because the cluster itself writes them.
    pub left_to_cluster: BTreeSet<Key>,
    /// The objects whose deletion is cancelled under another program's finalizer, and those that belong with them.
    pub watched: Vec<Arc<Object>>,
    /// The longest grace period of a pod that must stop, by which the wait is longer.
    pub grace_s: u64,
}

/// One kind's objects in scope.
pub struct KindObjects {
    pub kind: Kind,
    pub past: Objects,
    pub live: Objects,
}
