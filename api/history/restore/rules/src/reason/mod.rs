//! Everything that a restore can say of an object, as data. `verdict` has the words.

mod class;
mod warning;

use eventstore::{Key, Text};
use past::stale::{Command, Gap, NoRollout};

use crate::hold::{Hold, SecondWriter};
use crate::revocation::{Question, Revocation};
use crate::step::Action;
use crate::take_back::TakeBack;
pub use class::Class;
pub use warning::{
    Notice, Outside, OutsideChange, RestoreMoment, Risk, Snapshot, Unheld, VolumeData, Warning,
};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    // No write is possible.
    /// The message of admission, or of a key that is missing.
    Refused(String),
    SecretNeedsRight,
    NotRecordedByMirror {
        kind: String,
    },
    NotServed {
        resource: Text,
    },
    VersionNotServed {
        version: String,
    },
    DefinitionNotRestored {
        name: Text,
    },
    DefinitionMissing {
        name: Text,
    },
    NamespaceMissing,
    NamespaceTerminating,
    /// With its namespace, for which the restore waits in its place.
    DeletedWithNamespace(Deletion),
    DeletedDuringRestore,
    DeletedAfterStart {
        user: Text,
        revision: u64,
    },
    NodeNotConnected,
    TooManyChanges {
        bound: usize,
    },
    OnlyReplaceable(Irreversible),
    /// Another object keeps its name, because it cannot be created without its owners.
    NotReplacedWithoutOwners,
    NotReplacedWithoutVolume(VolumeProblem),
    WouldReturnWithout(Key),
    WouldDeleteKept(Key),
    WouldLackData {
        claim: Key,
    },
    ClaimNotReplaced(RemadeClaim, Unreplaced),
    PodNotConfirmed {
        pod: Key,
    },
    ClaimOnOtherVolume {
        now: Text,
        then: Text,
        problem: Option<VolumeProblem>,
    },
    ClaimLost(VolumeProblem),
    MirrorDoesNotDelete,
    MirrorLacksContents,
    /// An earlier pass of the plan has found this reason, and the object is taken out.
    HeldBack(Box<Reason>),
    /// It stops the run.
    Unconfirmed(Unconfirmed),

    /// It is left out by design. That is a failure only if the request named the object.
    Exempt {
        why: Exemption,
        is_named: bool,
    },

    // It waits.
    OwnerMissing(Key),
    ReturnsWithOwner(Key),
    WithoutHeldOwner(Key),
    ClaimAwaitsPods,
    TooManySwaps,
    Terminating(Deletion),
    StillTerminating {
        deletion: Deletion,
        limit_s: u64,
    },
    Held(Box<Hold>),

    // The user decides.
    Conflict {
        conflict: Conflict,
        editors: Vec<String>,
        is_open: bool,
    },
    Harm {
        victim: Option<Key>,
        fault: String,
        stance: Stance,
    },
    SecondWriter {
        beside: Box<SecondWriter>,
        stance: Stance,
    },
    /// The claim is outside the scope, and the question is about it.
    NeedsClaim {
        claim: Key,
    },
    ClaimRemade(RemadeClaim),
    ProgramChange {
        user: Text,
        did: Did,
        is_kept: bool,
    },
    LiveState {
        why: LiveState,
        is_chosen: bool,
    },
    Revoked {
        revocation: Box<Revocation>,
        question: Question,
    },

    // It is written, and not back.
    OtherClaims {
        has: String,
        lacks: String,
    },
    FieldChangedByProgram {
        path: String,
    },
    ValuesNotReadable,
    DataInDoubt(DataDoubt),
    /// It is a question if it is about a claim or a namespace.
    TakenBack {
        take_back: Box<TakeBack>,
        is_asked: bool,
    },

    /// The final comparison has found this.
    Differs {
        difference: Difference,
        is_assigned: bool,
    },
    Unchecked(Unchecked),
    StalePod {
        source: Key,
        why: NotReplaced,
        command: Command,
    },

    // It stays in whole or in part.
    KeptByRequest,
    /// It is Helm's record of an operation that is not the release's last.
    EarlierHelmRecord,
    WithoutOwner(Key),
    ClaimOfStatefulSet {
        name: Text,
    },
    DeletionPolicyStays,
    ReclaimPolicyStays {
        was: String,
    },
    OperatorsChange {
        user: Text,
        did: Did,
        owner: Key,
    },
    ReportedBy {
        user: Text,
    },
    LiveField {
        pointer: String,
        why: String,
    },
    WithoutStatus {
        why: String,
    },
    ReturnsAsLastHeld {
        why: String,
    },
    Autoscaled {
        kept: String,
        was: String,
        autoscaler: Text,
    },

    Warning(Warning),
    Notice(Notice),
}

impl Reason {
    /// Whether the object stays as a program left it, without an open question.
    pub fn is_settled(&self) -> bool {
        matches!(
            self,
            Self::ProgramChange { is_kept: true, .. }
                | Self::OperatorsChange { .. }
                | Self::ReportedBy { .. }
        )
    }
}

/// Why the dry run that a person has confirmed does not cover an object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unconfirmed {
    Edited {
        editors: Vec<String>,
        /// That of the newest edit.
        revision: u64,
        is_creation: bool,
    },
    NotShown(Action),
    /// Its changes since then are pruned, or beyond the bound of a walk.
    HistoryUnread,
}

/// A deletion that is under way.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deletion {
    pub finalizers: Vec<String>,
    /// A Reckon cluster would cancel it, but a mirror's source cannot.
    pub is_mirrored: bool,
}

/// Why a restore leaves an object out by design.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exemption {
    Controlled,
    BuiltIn,
    Node,
    Completed,
    OwnersGone,
    /// It is a pod with lasting storage, and its custom resource is there already.
    OperatorMayReplace,
    MayHoldData,
    /// It is Helm's record of a release that a HelmRelease of Flux manages.
    ReleaseRecord,
    Irreversible(Irreversible),
    /// Its deletion would take this object along.
    IrreversibleFor(Key, Irreversible),
    /// The same for an object that the caller may not see.
    IrreversibleForUnseen,
}

/// What a deletion would do beyond repair.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Irreversible {
    ErasesSnapshot,
    RunsFinalizer(String),
}

/// Why the volume of a past claim does not have its data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VolumeProblem {
    pub volume: Text,
    pub fault: VolumeFault,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum VolumeFault {
    Gone,
    OfOtherClaim,
    DirectoryLost,
    BeingDeleted,
}

/// A claim that was made again on another volume.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RemadeClaim {
    pub volume: Text,
    pub data: DataPlace,
}

/// Where a claim's earlier data is, by name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataPlace {
    Volume(Text),
    Snapshot(String),
}

/// Why such a claim does not get its earlier volume.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unreplaced {
    Mirrored,
    Finalizer(String),
    OwnerMissing,
    Refused(String),
    PodWithoutController(Key),
}

/// Why a claim or a snapshot that is back may lack its data. Most name the volume.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataDoubt {
    VolumeNotRecorded(Text),
    VolumeReclaimed(Text),
    BoundAfterDeletionOrder(Text),
    DeletionOrdered(Text),
    SnapshotErased,
}

/// A later change that is in the way of an undo.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Conflict {
    CreatedAgain,
    DeletedAndCreatedAgain,
    ChangedSinceCreation,
    Deleted,
    NotDecryptable,
    Converted,
    /// Its deletion would take along what somebody else has written. None: the caller may not see that.
    HasDependent(Option<Key>),
    Field {
        path: String,
        revision: u64,
        /// None if they are secret or long.
        values: Option<Box<FieldValues>>,
    },
}

/// As JSON. None stands for an absent field.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FieldValues {
    pub before: Option<String>,
    pub after: Option<String>,
    pub now: Option<String>,
}

/// What follows from a second writer, or from harm that the sandbox has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stance {
    Asked,
    /// It is shown in the question about the object's conflict.
    OfConflict,
    /// The request reverts the object by name.
    Accepted,
}

/// What a program did to an object. The strings list the paths of fields.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Did {
    Created,
    Deleted,
    DeletedInCleanUp,
    Changed(String),
    CreatedAgain(String),
}

/// Why a whole object is live state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LiveState {
    /// With the words of its declaration.
    Declared(String),
    WithdrawnBy(Vec<String>),
    DeletedLock,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Difference {
    Missing,
    StillTerminating,
    Newer,
    Fields {
        paths: String,
    },
    /// Users have changed an object that is left to its controller.
    EditedFields {
        paths: String,
        editors: Vec<String>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unchecked {
    /// The final comparison has not reached it.
    NotCompared,
    /// The comparison needed more of its versions than this.
    ComparisonCut {
        bound: usize,
    },
    Pods(Gap),
}

/// Why a pod that carries the change stays.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NotReplaced {
    /// The request with `restart` would replace it.
    NeedsRestart,
    NoRollout(NoRollout),
    NotServed,
    Refused(String),
    JustRestarted,
    /// A rollout would start a second writer, and the restore cannot delete this ReplicaSet instead.
    SetNotDeleted(Box<Key>),
}
