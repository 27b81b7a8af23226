//! Commands: what an accepted proposal does. A new command is a compile error until apply, the folds and the disk handle it.

use crate::{
    Body, Deletion, Digest, Horizons, Key, RetentionPolicy, Text, Time, VERSION_CHOSEN_UID,
    VERSION_RETENTION, VERSION_ROUND_DIGEST,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// The first event of a cluster: its id and the log's level.
    Bootstrap {
        cluster: Uuid,
        level: u32,
    },
    /// Changes to objects, in order. Each gets its own revision.
    Objects(Vec<Change>),
    /// Opens a round of the leader's reconcilers.
    Round(Round),
    /// An agent connected to a server. The event's revision becomes the session's epoch.
    OpenSession {
        node: Text,
        server: Text,
    },
    /// A session sent no heartbeat within the grace period, or its agent closed it.
    LoseSession {
        node: Text,
        epoch: u64,
    },
    /// Raises the log's level, once every member supports the new one.
    RaiseVersion {
        level: u32,
    },
    /// Allows history before these revisions to be removed.
    Prune(Horizons),
    /// Protects history from `revision` on until the hold is released. An existing hold of this name moves to that revision.
    Hold {
        name: Text,
        revision: u64,
    },
    Release {
        name: Text,
    },
    /// Starts a new cluster on another cluster's events: sets a new id, ends all sessions, and skips past every revision that the
    /// old cluster may have issued. The restore's other changes follow as separate events.
    Restored {
        cluster: Uuid,
        /// The number of revisions to skip.
        gap: u64,
        /// The revision whose desired state is restored.
        at: u64,
    },
    /// Opens a round, and records what its reconcilers decided. It replaces `Round` from level 4 on.
    DigestedRound(Round, RoundDigest),
    /// Replaces the retention policy if it is still `expected`, so that concurrent changes cannot overwrite each other.
    SetRetention {
        expected: Option<Box<RetentionPolicy>>,
        policy: RetentionPolicy,
    },
    /// Allows the removal of each renewal that another renewal replaced before this revision.
    ExpireRenewals {
        before: u64,
    },
    /// Sets calendar time to the continuous clock plus this offset. It is absolute, so that two proposers cannot step twice.
    StepClock {
        offset_ms: i64,
    },
}

impl Command {
    /// The changes to objects, in order. Empty for every command but `Objects`.
    pub fn changes(&self) -> &[Change] {
        match self {
            Self::Objects(changes) => changes,
            Self::Bootstrap { .. }
            | Self::Round(_)
            | Self::OpenSession { .. }
            | Self::LoseSession { .. }
            | Self::RaiseVersion { .. }
            | Self::Prune(_)
            | Self::Hold { .. }
            | Self::Release { .. }
            | Self::Restored { .. }
            | Self::DigestedRound(..)
            | Self::SetRetention { .. }
            | Self::ExpireRenewals { .. }
            | Self::StepClock { .. } => &[],
        }
    }

    /// The total size of the command's bodies.
    pub fn body_bytes(&self) -> usize {
        let bodies = self
            .changes()
            .iter()
            .filter_map(|change| change.what.body());
        bodies.map(Body::len).sum()
    }

    /// The lowest format level that allows this command.
    pub fn level(&self) -> u32 {
        match self {
            Self::Objects(changes) => changes
                .iter()
                .map(|change| change.what.level())
                .fold(1, u32::max),
            Self::Bootstrap { .. }
            | Self::Round(_)
            | Self::OpenSession { .. }
            | Self::LoseSession { .. }
            | Self::RaiseVersion { .. } => 1,
            Self::Prune(_) | Self::Hold { .. } | Self::Release { .. } | Self::Restored { .. } => 2,
            Self::DigestedRound(..) => VERSION_ROUND_DIGEST,
            Self::SetRetention { .. } | Self::ExpireRenewals { .. } | Self::StepClock { .. } => {
                VERSION_RETENTION
            }
        }
    }
}

/// One object's new version, or its deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub key: Key,
    pub what: Mutation,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mutation {
    /// Creates or replaces the object. With `delete_grace_s` it also becomes terminating: apply sets `deletionTimestamp` to the
    /// entry's clock plus the grace period, but never moves an existing one later. Without it, an existing deletion is kept.
    /// `Deletion::WITHOUT_GRACE` sets the timestamp to the entry's clock and omits `deletionGracePeriodSeconds`.
    Put {
        body: Body,
        delete_grace_s: Option<i64>,
    },
    /// Removes the object from the state.
    Remove,
    /// A `Put` that names the uid, for an object whose body contains its own uid. An object that exists keeps the uid that it has.
    Create { body: Body, uid: Uuid },
    /// Creates or replaces the object, with the stamps that another cluster gave it.
    Copy {
        body: Body,
        uid: Uuid,
        created: Time,
        deletion: Option<Deletion>,
    },
}

impl Mutation {
    /// None for a removal.
    pub fn body(&self) -> Option<&Body> {
        match self {
            Self::Put { body, .. } | Self::Create { body, .. } | Self::Copy { body, .. } => {
                Some(body)
            }
            Self::Remove => None,
        }
    }

    fn level(&self) -> u32 {
        match self {
            Self::Put { .. } | Self::Remove => 1,
            Self::Create { .. } => VERSION_CHOSEN_UID,
            Self::Copy { .. } => VERSION_RETENTION,
        }
    }
}

/// The inputs of a round, from which replay can repeat its decisions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Round {
    /// The revision of the world.
    pub world: u64,
    /// The log's clock given to the decisions.
    pub clock: Time,
    /// (reconciler, key), in the order they were decided; keys that decided nothing included.
    pub decided: Vec<(Text, Key)>,
    /// The version of the reconcilers' logic. Another version may decide differently.
    pub logic: u32,
}

/// What a round's reconcilers decided, before admission. Replay compares with it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoundDigest {
    /// Covers all decisions, in order.
    pub all: Digest,
    /// One for each entry of `Round::decided`.
    pub decisions: Vec<DecisionRecord>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecisionRecord {
    /// The revision that enqueued the key; 0 for none.
    pub woken_by: u64,
    /// The start of this decision's own digest, so that a difference can name its key. 0 for an empty decision.
    pub digest: u32,
}
