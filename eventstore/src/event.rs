//! An accepted proposal: a committed fact.
//!
//! `Envelope` is the part that is stored and chained; bodies are stored separately. `Event` is an envelope with the objects that
//! it changed.
//!
//! Apply folds each event into the `View` as it makes it, and `replay.rs` does the same for stored events. The other folds are `World::fold`
//! and `WorkQueue::fold` in `reconcilers`, for the controllers, and `Router::fold` in `api/control-plane/nodes`, for the agents.

use crate::{
    Actor, Cause, Deletion, Digest, Horizons, Intent, Key, LEASES, Object, Position, ProposalId,
    RenewedBy, RetentionPolicy, Round, RoundDigest, Text, Time,
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use uuid::Uuid;

#[derive(Clone, Debug)]
pub struct Event {
    pub envelope: Envelope,
    /// The digest of the chain up to and including this event.
    pub digest: Digest,
    /// The old and new version for each record of `EventKind::Objects`, in order. An event read from history omits changes whose
    /// bodies were pruned.
    pub objects: Vec<Folded>,
}

/// An object's versions before and after one change.
#[derive(Clone, Debug)]
pub struct Folded {
    pub key: Key,
    /// The revision of this change, which is the `resourceVersion` of the new version or of the deletion.
    pub revision: u64,
    pub before: Option<Arc<Object>>,
    pub after: Option<Arc<Object>>,
}

/// The stored part of an event. Frozen: format 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// The event owns the revisions `first..=last`, and is identified by `last`.
    pub first: u64,
    pub last: u64,
    pub position: Position,
    /// The index of the proposal within its entry.
    pub slot: u32,
    /// Calendar time.
    pub time: Time,
    pub id: ProposalId,
    pub actor: Actor,
    pub cause: Cause,
    pub intent: Intent,
    pub happened: EventKind,
}

/// The recorded effect of an accepted `Command`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventKind {
    Bootstrapped {
        cluster: Uuid,
        level: u32,
    },
    Objects(Vec<ChangeRecord>),
    Round(Round),
    SessionOpened {
        node: Text,
        server: Text,
    },
    SessionLost {
        node: Text,
        epoch: u64,
    },
    VersionRaised {
        level: u32,
    },
    /// The new values of the horizons that moved.
    Pruned(Horizons),
    Held {
        name: Text,
        revision: u64,
    },
    /// A hold was released. It had protected history from `revision` on.
    Released {
        name: Text,
        revision: u64,
    },
    /// All earlier events belong to the cluster `before`, whose last digest was `digest`. This event's range covers the revisions
    /// that the old cluster may have issued after the end of its archive.
    Restored {
        before: Uuid,
        digest: Digest,
        cluster: Uuid,
        gap: u64,
        at: u64,
    },
    DigestedRound(Round, RoundDigest),
    RetentionSet(RetentionPolicy),
    /// The new horizon of renewals.
    RenewalsExpired {
        before: u64,
    },
    /// Calendar time moved. The event itself has the new time.
    ClockStepped {
        by_ms: i64,
    },
}

impl Envelope {
    /// Whether the event is a plain renewal of a Lease, which may expire, or stands for one that has.
    pub fn is_renewal(&self) -> bool {
        let replaces_lease = |change: &ChangeRecord| {
            change.key.resource == LEASES && change.before > 0 && change.hash.is_some()
        };
        matches!(self.intent, Intent::Renew(_))
            && self.first == self.last
            && matches!(&self.happened, EventKind::Objects(changes)
                if changes.len() <= 1 && changes.iter().all(replaces_lease))
    }

    /// What stands for an expired renewal at a revision after this event: it changes nothing, and has this event's time.
    #[must_use]
    pub fn expired_renewal_at(&self, revision: u64) -> Self {
        Self {
            first: revision,
            last: revision,
            position: self.position,
            slot: self.slot,
            time: self.time,
            id: ProposalId {
                uuid: Uuid::nil(),
                attempt: 0,
            },
            actor: Actor::Server {
                name: "retention".into(),
            },
            cause: Cause::default(),
            intent: Intent::Renew(RenewedBy::Update),
            happened: EventKind::Objects(Vec::new()),
        }
    }

    /// The chain's digest after this event, from the digest before it and the event's encoding. A renewal leaves it unchanged.
    pub fn chain(&self, previous: Digest, encoded: &[u8]) -> Digest {
        if self.is_renewal() {
            previous
        } else {
            previous.chain(encoded)
        }
    }
}

impl EventKind {
    /// The round that this event opens, with its digest from level 4 on.
    pub fn round(&self) -> Option<(&Round, Option<&RoundDigest>)> {
        match self {
            Self::Round(round) => Some((round, None)),
            Self::DigestedRound(round, digest) => Some((round, Some(digest))),
            _ => None,
        }
    }

    /// The changes to objects, in order. Empty for every kind but `Objects`.
    pub fn changes(&self) -> &[ChangeRecord] {
        match self {
            Self::Objects(records) => records,
            Self::Bootstrapped { .. }
            | Self::Round(_)
            | Self::SessionOpened { .. }
            | Self::SessionLost { .. }
            | Self::VersionRaised { .. }
            | Self::Pruned(_)
            | Self::Held { .. }
            | Self::Released { .. }
            | Self::Restored { .. }
            | Self::DigestedRound(..)
            | Self::RetentionSet(_)
            | Self::RenewalsExpired { .. }
            | Self::ClockStepped { .. } => &[],
        }
    }
}

/// One change, without its body.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRecord {
    pub key: Key,
    pub revision: u64,
    /// The revision of the previous version; 0 for a creation.
    pub before: u64,
    pub uid: Uuid,
    pub created: Time,
    pub deletion: Option<Deletion>,
    /// SHA-256(salt ‖ head ‖ tail) of the new version; `None` for a removal.
    pub hash: Option<Digest>,
}

impl Event {
    /// The event's last revision, which identifies it.
    pub fn revision(&self) -> u64 {
        self.envelope.last
    }
}
