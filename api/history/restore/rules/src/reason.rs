//! Everything that a restore can say of an object, as data. `verdict::render` has the words.

use eventstore::{Key, Text, Time};
use gitops::Pause;
use past::stale::{Command, Gap, NoRollout};

use crate::hold::{Hold, SecondWriter};
use crate::revocation::{Question, Revocation};
use crate::take_back::TakeBack;

/// What a reason means for its object, and in which of a result's lists it goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Not back, because no write is possible.
    Skipped,
    /// Not back, unless a later plan finds that what it waits for has come.
    Waiting,
    /// Not back until the object that has its name is gone.
    Terminating,
    /// Not back until a pod of its predecessor has stopped.
    Held,
    /// Not back until the user has answered.
    Asked,
    /// Written, and yet not back, such as a Service without its address.
    Lost,
    /// Written, and not back, because Argo CD or Flux will take that back. A later plan could not tell.
    TakenBack,
    /// A claim that is written, but perhaps without its data. A later plan could not tell.
    WithoutData,
    /// Not back by the final comparison.
    Difference,
    /// Kept by a rule, in whole or in part.
    Kept,
    /// Kept as live state, or as a program's change.
    LiveState,
    /// Kept, because the cluster or an operator has set the values that differ.
    Assigned,
    /// Kept by the user's answer.
    Chosen,
    /// Neither its comparison nor the search for its pods could tell.
    Unchecked,
    /// The object is a pod that goes on carrying the change.
    StalePod,
    /// Those of the last plan are reported.
    Warning,
    /// A warning that a later plan may not repeat. Those of every plan are reported.
    Notice,
}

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
    pub fn class(&self) -> Class {
        match self {
            Self::Refused(_)
            | Self::SecretNeedsRight
            | Self::NotRecordedByMirror { .. }
            | Self::NotServed { .. }
            | Self::VersionNotServed { .. }
            | Self::DefinitionNotRestored { .. }
            | Self::DefinitionMissing { .. }
            | Self::NamespaceMissing
            | Self::NamespaceTerminating
            | Self::DeletedWithNamespace(_)
            | Self::DeletedDuringRestore
            | Self::DeletedAfterStart { .. }
            | Self::NodeNotConnected
            | Self::TooManyChanges { .. }
            | Self::OnlyReplaceable(_)
            | Self::NotReplacedWithoutOwners
            | Self::NotReplacedWithoutVolume(_)
            | Self::WouldReturnWithout(_)
            | Self::WouldDeleteKept(_)
            | Self::WouldLackData { .. }
            | Self::ClaimNotReplaced(..)
            | Self::PodNotConfirmed { .. }
            | Self::ClaimOnOtherVolume { .. }
            | Self::ClaimLost(_)
            | Self::MirrorDoesNotDelete
            | Self::MirrorLacksContents
            | Self::HeldBack(_)
            | Self::Exempt { is_named: true, .. } => Class::Skipped,

            Self::OwnerMissing(_)
            | Self::ReturnsWithOwner(_)
            | Self::WithoutHeldOwner(_)
            | Self::ClaimAwaitsPods
            | Self::TooManySwaps => Class::Waiting,
            Self::Terminating(_) | Self::StillTerminating { .. } => Class::Terminating,
            Self::Held(_) => Class::Held,
            Self::SecondWriter {
                stance: Stance::Accepted,
                ..
            } => Class::Notice,
            Self::SecondWriter { .. } => Class::Asked,

            Self::Revoked {
                question: Question::Answered,
                ..
            } => Class::Chosen,
            Self::Revoked { .. } => Class::Asked,

            Self::Harm {
                stance: Stance::Accepted,
                ..
            }
            | Self::Warning(_) => Class::Warning,
            Self::Conflict { is_open: true, .. }
            | Self::Harm { .. }
            | Self::NeedsClaim { .. }
            | Self::ClaimRemade(_)
            | Self::TakenBack { is_asked: true, .. }
            | Self::ProgramChange { is_kept: false, .. }
            | Self::LiveState {
                is_chosen: true, ..
            } => Class::Asked,

            Self::OtherClaims { .. }
            | Self::FieldChangedByProgram { .. }
            | Self::ValuesNotReadable => Class::Lost,
            Self::DataInDoubt(_) => Class::WithoutData,
            Self::TakenBack {
                is_asked: false, ..
            } => Class::TakenBack,
            Self::Differs {
                is_assigned: false, ..
            } => Class::Difference,
            Self::Differs {
                is_assigned: true, ..
            } => Class::Assigned,

            Self::Conflict { is_open: false, .. } | Self::KeptByRequest => Class::Chosen,
            Self::Exempt {
                is_named: false, ..
            }
            | Self::EarlierHelmRecord
            | Self::WithoutOwner(_)
            | Self::ClaimOfStatefulSet { .. }
            | Self::DeletionPolicyStays
            | Self::ReclaimPolicyStays { .. } => Class::Kept,
            Self::ProgramChange { is_kept: true, .. }
            | Self::LiveState {
                is_chosen: false, ..
            }
            | Self::OperatorsChange { .. }
            | Self::ReportedBy { .. }
            | Self::LiveField { .. }
            | Self::WithoutStatus { .. }
            | Self::ReturnsAsLastHeld { .. }
            | Self::Autoscaled { .. } => Class::LiveState,

            Self::Unchecked(_) => Class::Unchecked,
            Self::StalePod { .. } => Class::StalePod,
            Self::Notice(_) => Class::Notice,
        }
    }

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
