//! What a proposal does when it is accepted. Closed: a new act is a compile error until apply, fold and disk handle it.

use crate::{Body, Digest, Horizons, Key, Text, Time, VERSION_CHOSEN_UID, VERSION_ROUND_DIGEST};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// The first event of a cluster: its id and the log's level.
    Bootstrap {
        cluster: Uuid,
        level: u32,
    },
    /// Objects' changes, in order; each gets a revision of its own.
    Objects(Vec<Change>),
    /// Opens a round of the leader's reconcilers.
    Round(Round),
    /// An agent dialled a server: the event's revision is the session's epoch.
    OpenSession {
        node: Text,
        server: Text,
    },
    /// The leader heard nothing of a session past the grace, or its agent said goodbye.
    LoseSession {
        node: Text,
        epoch: u64,
    },
    /// The log's level goes up: every member can read the new one.
    RaiseVersion {
        level: u32,
    },
    /// History before these revisions may go.
    Prune(Horizons),
    /// Keeps history from a revision on until it is released. A name that holds already holds from there.
    Hold {
        name: Text,
        revision: u64,
    },
    Release {
        name: Text,
    },
    /// A new cluster goes on from the events of another: under an id of its own, its sessions ended, and with revisions above all
    /// that the other may have given out. What else the restore changes follows.
    Restored {
        cluster: Uuid,
        /// Revisions that are passed over.
        gap: u64,
        /// The revision whose desired state is restored.
        at: u64,
    },
    /// Opens a round, and records what its reconcilers decided. It replaces `Round` from level 4 on.
    DigestedRound(Round, RoundDigest),
}

impl Command {
    /// The changes to objects, in order; of what changes none, none.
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
            | Self::DigestedRound(..) => &[],
        }
    }

    /// Of all bodies in it.
    pub fn body_bytes(&self) -> usize {
        let bodies = self.changes().iter().map(|change| match &change.what {
            Mutation::Put { body, .. } | Mutation::Create { body, .. } => body.len(),
            Mutation::Remove => 0,
        });
        bodies.sum()
    }

    /// The level of the log from which on it can be said.
    pub fn level(&self) -> u32 {
        let names_uid = |change: &Change| matches!(change.what, Mutation::Create { .. });
        match self {
            Self::Objects(changes) if changes.iter().any(names_uid) => VERSION_CHOSEN_UID,
            Self::Bootstrap { .. }
            | Self::Objects(_)
            | Self::Round(_)
            | Self::OpenSession { .. }
            | Self::LoseSession { .. }
            | Self::RaiseVersion { .. } => 1,
            Self::Prune(_) | Self::Hold { .. } | Self::Release { .. } | Self::Restored { .. } => 2,
            Self::DigestedRound(..) => VERSION_ROUND_DIGEST,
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
    /// The object as it is to be. `delete_grace_s`: it is also being deleted; apply stamps deletionTimestamp = the entry's clock + grace,
    /// keeps one that is already there, and only ever shortens it. A Put without it keeps a deletion that is stamped.
    /// `Deletion::WITHOUT_GRACE`: from now, and the object says no grace.
    Put {
        body: Body,
        delete_grace_s: Option<i64>,
    },
    /// It is gone.
    Remove,
    /// A `Put` that names the uid, for an object whose body contains its own uid. An object that exists keeps the uid that it has.
    Create { body: Body, uid: Uuid },
}

/// What a round decided from, which is what replay needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Round {
    /// The revision of the world.
    pub world: u64,
    /// The log's clock given to the decisions.
    pub clock: Time,
    /// (reconciler, key), in the order they were decided; keys that decided nothing included.
    pub decided: Vec<(Text, Key)>,
    /// The logic's version: another one may decide otherwise.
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
