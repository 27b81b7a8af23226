//! The actions that the planner can ask for.

use crate::names::SegmentName;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Takes or renews the ownership of the archive.
    Claim,
    /// Reads the archive's identity and keys back.
    CheckKeys,
    /// Makes the next upload look for replaced keys again, and delete them.
    SweepKeys,
    /// Writes the new keys and events.
    Upload,
    /// Lists the event files from this revision on, and the new bases. With 0 it lists everything.
    List { from: u64 },
    /// Writes one file with the events of the first of these files, and reads it back.
    Merge { parts: Vec<SegmentName> },
    /// Reads a merged file back, and checks that it has the events of the parts that an interrupted merge has left.
    VerifyMerge {
        merged: SegmentName,
        parts: Vec<SegmentName>,
    },
    /// Deletes files whose replacement has been read back.
    Delete { files: Vec<SegmentName> },
    /// Writes a base at the event that has this revision.
    WriteBase { revision: u64 },
    /// Compares a base with the history before it.
    VerifyBase { revision: u64 },
    /// Deletes the history before a verified base.
    Expire { base: u64 },
    /// Writes lost events again, after a base at this revision if no event file can mend the damage.
    Repair { base: Option<u64> },
    /// Checks that this server's URL leads to the cluster's archive.
    Identify,
    /// Lists the files from this revision on, reads the new ones and a few old ones, and finds the recovery point.
    Prove { from: u64 },
    /// Reads the files between the recovery point and this revision.
    Extend { to: u64 },
    /// Looks for holes and damage before the newest base.
    CheckOlder,
    /// Folds the newest base and its events, and compares the objects with this server's.
    Fold,
}

/// An action without its arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Task {
    Claim,
    CheckKeys,
    SweepKeys,
    Upload,
    List,
    Merge,
    VerifyMerge,
    Delete,
    WriteBase,
    VerifyBase,
    Expire,
    Repair,
    Identify,
    Prove,
    Extend,
    CheckOlder,
    Fold,
}

/// A lane runs one action at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    Ownership,
    Keys,
    Events,
    Maintenance,
    Proof,
    /// Long reads, which must not delay the proof.
    Audit,
}

impl Lane {
    pub const ALL: [Self; 6] = [
        Self::Ownership,
        Self::Keys,
        Self::Events,
        Self::Maintenance,
        Self::Proof,
        Self::Audit,
    ];
}

impl Action {
    pub fn task(&self) -> Task {
        match self {
            Self::Claim => Task::Claim,
            Self::CheckKeys => Task::CheckKeys,
            Self::SweepKeys => Task::SweepKeys,
            Self::Upload => Task::Upload,
            Self::List { .. } => Task::List,
            Self::Merge { .. } => Task::Merge,
            Self::VerifyMerge { .. } => Task::VerifyMerge,
            Self::Delete { .. } => Task::Delete,
            Self::WriteBase { .. } => Task::WriteBase,
            Self::VerifyBase { .. } => Task::VerifyBase,
            Self::Expire { .. } => Task::Expire,
            Self::Repair { .. } => Task::Repair,
            Self::Identify => Task::Identify,
            Self::Prove { .. } => Task::Prove,
            Self::Extend { .. } => Task::Extend,
            Self::CheckOlder => Task::CheckOlder,
            Self::Fold => Task::Fold,
        }
    }
}

impl Task {
    pub fn lane(self) -> Lane {
        match self {
            Self::Claim => Lane::Ownership,
            Self::CheckKeys | Self::SweepKeys => Lane::Keys,
            Self::Upload => Lane::Events,
            Self::List
            | Self::Merge
            | Self::VerifyMerge
            | Self::Delete
            | Self::WriteBase
            | Self::VerifyBase
            | Self::Expire
            | Self::Repair => Lane::Maintenance,
            Self::Identify | Self::Prove | Self::Extend => Lane::Proof,
            Self::CheckOlder | Self::Fold => Lane::Audit,
        }
    }
}
