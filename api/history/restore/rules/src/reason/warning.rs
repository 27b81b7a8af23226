//! What a restore can say of an object without calling it a failure.

use eventstore::{Key, Text, Time};
use gitops::Pause;

use super::Deletion;
use crate::hold::Hold;
use crate::take_back::TakeBack;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Warning {
    OutsideNamespace,
    /// The selected change's operation made other changes.
    PartOfOperation {
        /// Such as `Helm upgrade shop v2`. None for a kubectl command.
        helm: Option<String>,
        /// One of the other objects that the caller sees, and the number of further ones.
        other: Option<Key>,
        more: usize,
        /// The command for all of it, if the caller can run that.
        whole: Option<String>,
    },
    UnknownLiveKind {
        entry: String,
        word: String,
    },
    NeedsDeleted(Outside),
    BelongsButOutside(Outside, OutsideChange),
    FilledFromSnapshot {
        snapshot: Snapshot,
        volume: Text,
    },
    MayDeleteVolumeData,
    ManagedByHelm {
        release: String,
        namespace: String,
    },
    WouldAwaitDeletion {
        deletion: Deletion,
        limit_s: u64,
    },
    WouldAwaitPod {
        hold: Box<Hold>,
        limit_s: u64,
    },
    PartlyRead {
        bound: usize,
    },
    /// The sandbox shows a new fault that is no loss.
    WouldHaveFault(String),
}

/// A cluster-scoped object outside the scope, and the moment that has it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Outside {
    pub key: Key,
    pub moment: RestoreMoment,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RestoreMoment {
    pub revision: u64,
    pub is_of_backup: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OutsideChange {
    Deleted,
    Newer,
    Changed,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Snapshot {
    pub name: String,
    pub taken: Time,
    /// Of the restore, if it is known.
    pub moment: Option<Time>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Notice {
    CleanUpMayHaveRun {
        finalizers: Vec<String>,
    },
    CleanUpHasRun {
        finalizers: Vec<String>,
    },
    /// A workload with a claim gets an earlier image.
    DataStays,
    TokensValidAgain,
    PodsNeedTokens {
        pods: Vec<Key>,
    },
    TokenStaysInvalid,
    /// Its manager does not want the restored version, and leaves it for now. None: it does not correct such a deviation.
    NotInSource {
        take_back: Box<TakeBack>,
        pause: Option<Pause>,
    },
    ManagerAbsent(Key),
    /// It is a manager that gets its earlier source, and does not sync by itself.
    ManagerIdle,
    /// Its manager has created it again from its source, which wins over the deleted version.
    SyncedAgain,
    SnapshotCouldFill {
        claim: Key,
        snapshot: Snapshot,
        moment: RestoreMoment,
    },
    RetainedAgainstDriver,
    Retained {
        claim: Key,
        risk: Risk,
        data: VolumeData,
    },
    OnlyVolumeObject,
    ControllerNotHeld(Unheld),
}

/// Why a claim's volume is retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Risk {
    OperatorsCleanUp,
    Replacement,
    Removal,
    Manager,
    /// The manager would delete the claim again, but has failed at its last attempt.
    FailingManager,
    NotBack,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum VolumeData {
    Kept,
    DirectoryMissing,
    Unknown,
}

/// Why a controller's object cannot be held until its pod has stopped.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unheld {
    NotRestored,
    Finalizer(String),
    Refused(String),
}
