//! What a server tries in a sandbox before the first write, and the harm that it may find there.

use std::sync::Arc;

use eventstore::{Key, Object};

/// Whether the event, given by its last revision, that created an object is part of the change.
pub type HasCreated = Box<dyn Fn(&Key, u64) -> bool + Send + Sync>;

pub struct Trial {
    /// The objects as the restore would leave them. None: it is deleted.
    pub objects: Vec<(Key, Option<Arc<Object>>)>,
    /// The revision before the change. 0 for another cluster's objects.
    pub since: u64,
    pub has_created: HasCreated,
}

#[derive(Default)]
pub struct Findings {
    pub harm: Vec<Harm>,
    /// The other new faults, by the objects that would have them.
    pub faults: Vec<(Key, String)>,
}

/// A loss of ready pods, or a new reference to something that is missing.
pub struct Harm {
    pub victim: Key,
    pub fault: String,
    /// The written object that the fault is most likely due to.
    pub culprit: Key,
    /// The deleted object that the victim would need.
    pub missing: Option<Key>,
}

/// Why a sandbox could not run. The restore goes on without it.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum Untried {
    #[error("the controllers have failed on this server")]
    Controllers,
    #[error("this server is busy with other trials")]
    Busy,
    #[error("the trial reached a bound, or could not read history")]
    Bound,
}
