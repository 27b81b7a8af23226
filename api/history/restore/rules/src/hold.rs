//! Why a workload is not written yet: another pod may still write to its storage.

use eventstore::{Key, Time};
use types::pod::storage::Storage;

/// The longest that one restore waits, for all such pods together.
pub const MAX_HOLD_S: u64 = 120;

/// One pod that holds one workload.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Hold {
    pub workload: Key,
    /// With [`Shutdown::NotScaledDown`], the ReplicaSet that may start it.
    pub pod: Key,
    pub node: Key,
    pub storage: Storage,
    pub shutdown: Shutdown,
}

/// A pod that nothing stops, and beside which a workload would start one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SecondWriter {
    pub pod: Key,
    pub storage: Storage,
}

/// How far the deletion of a pod has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shutdown {
    /// It has no node yet, or does not exist, and its ReplicaSet is about to be scaled down.
    NotScaledDown,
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
            Shutdown::NotScaledDown | Shutdown::NotBegun | Shutdown::UnderWay { .. } => true,
            Shutdown::Overdue | Shutdown::NodeLost => false,
        }
    }
}
