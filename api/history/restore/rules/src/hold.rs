//! Why a returning workload is not written yet: a pod of its predecessor may still write to its storage.

use eventstore::{Key, Time};
use types::pod::storage::Storage;

/// The longest that one restore waits, for all such pods together.
pub const MAX_HOLD_S: u64 = 120;

/// One pod that holds one workload.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Hold {
    pub workload: Key,
    pub pod: Key,
    pub node: Key,
    pub storage: Storage,
    pub shutdown: Shutdown,
}

/// How far the deletion of a pod has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shutdown {
    /// The garbage collector or its controller is about to delete it.
    NotBegun,
    UnderWay {
        /// By then its node should have killed it, and said so.
        overdue_at: Time,
    },
    Overdue,
    NodeLost,
}

impl Hold {
    /// Whether the pod can be expected to stop without the user's help.
    pub fn is_worth_waiting(&self) -> bool {
        match self.shutdown {
            Shutdown::NotBegun | Shutdown::UnderWay { .. } => true,
            Shutdown::Overdue | Shutdown::NodeLost => false,
        }
    }
}
