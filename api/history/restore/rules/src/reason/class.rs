//! Sorts the reasons by their outcome.

use super::{Reason, Stance};
use crate::revocation::Question;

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
            | Self::Unconfirmed(_)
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
}
