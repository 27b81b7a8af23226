//! A proposal: a request to append one event, with its actor, cause, intent, preconditions and changes.

use crate::Cause;
use crate::{Command, Key, Mirrored, RenewedBy, Salt, Text, VERSION_RETENTION};
use serde::{Deserialize, Serialize};
use std::fmt;
use uuid::Uuid;

/// Atomic over all its objects: accepted whole, or rejected whole and without an event. At most 8 MiB encoded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    pub id: ProposalId,
    pub actor: Actor,
    pub cause: Cause,
    pub intent: Intent,
    /// The proposing server's applied log index when it first sent this id. Apply rejects a proposal older than the oldest
    /// retained outcome.
    pub first_sent: u64,
    pub salt: Salt,
    pub expectations: Vec<Expectation>,
    pub command: Command,
}

impl Proposal {
    pub const MAX_BYTES: usize = 8 * 1024 * 1024;

    /// The lowest format level that allows this proposal. Below it, a member may be unable to decode the proposal.
    pub fn level(&self) -> u32 {
        let of_actor = if matches!(self.actor, Actor::Mirrored(_)) {
            VERSION_RETENTION
        } else {
            1
        };
        let expects_policy = self
            .expectations
            .iter()
            .any(|it| matches!(it.is, Expected::Policy(_)));
        let of_expectations = if expects_policy {
            crate::state::VERSION_OWNERSHIP
        } else {
            1
        };
        let of_facts = if self.cause.facts.is_empty() {
            1
        } else {
            crate::VERSION_FACTS
        };
        self.command
            .level()
            .max(of_facts)
            .max(self.intent.level())
            .max(of_actor)
            .max(of_expectations)
    }
}

/// Identifies a request (`uuid`, its `Audit-Id`) and one attempt of it. A resend after a lost reply keeps the attempt number; a
/// retry after a rejection increments it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ProposalId {
    pub uuid: Uuid,
    pub attempt: u32,
}

impl fmt::Display for ProposalId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.uuid, self.attempt)
    }
}

/// The author of a proposal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Actor {
    User {
        user: Text,
        groups: Vec<Text>,
        /// The authenticated user, if `user` was impersonated.
        impersonator: Option<Text>,
        /// The client program: its User-Agent.
        client: Text,
        /// `ip:port` that the request came from.
        address: Text,
    },
    /// A reconciler on the leader of `term`. Apply rejects the proposal in any other term.
    Reconciler { name: Text, term: u64 },
    /// A node's agent in the session `epoch`. Apply rejects the proposal once that session is superseded or lost.
    Agent { node: Text, epoch: u64 },
    /// A server acting for itself, for example to record sessions, raise the level or create the initial objects.
    Server { name: Text },
    /// A writer of the cluster that this one mirrors.
    Mirrored(Box<Mirrored>),
}

/// The kind of action, with its arguments.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Intent {
    Create,
    Update,
    /// `kind` is json, merge or strategic.
    Patch {
        kind: Text,
    },
    /// Server-side apply.
    Apply {
        manager: Text,
        force: bool,
    },
    Delete {
        grace_s: Option<i64>,
        propagation: Text,
    },
    DeleteCollection,
    /// A status subresource's write, or a reconciler's or agent's report.
    Status,
    Scale {
        from: i64,
        to: i64,
    },
    /// Records a short reason, so that `reckon why` can still give it after an upgrade.
    Bind {
        node: Text,
        reason: Text,
    },
    Evict {
        reason: Text,
    },
    Taint {
        reason: Text,
    },
    /// Garbage collection of an owner's dependents.
    Collect {
        owner: Text,
    },
    /// The last step of a deletion: finalizers are gone, containers are gone.
    Remove {
        reason: Text,
    },
    /// A reconciler's action on objects that it owns, in a few words: `roll out revision 3`, `publish endpoints`.
    Reconcile {
        what: Text,
    },
    Session,
    Round,
    Bootstrap,
    Prune,
    Hold,
    Release,
    /// Writes the state of revision `at` again, as new changes.
    Restore {
        at: u64,
    },
    /// A write that changes nothing but the times of a Lease. See [`Proposal::mark_if_renewal`].
    Renew(RenewedBy),
    SetRetention,
    StepClock,
    /// An object that a list of another cluster showed, or no longer showed. Nobody saw the change itself.
    Listed {
        /// Whether the list began the copy. Otherwise it followed a gap.
        is_first: bool,
    },
}

impl Intent {
    /// The lowest format level that allows this intent.
    pub fn level(&self) -> u32 {
        match self {
            Self::Prune | Self::Hold | Self::Release | Self::Restore { .. } => 2,
            Self::Renew(_) | Self::SetRetention | Self::StepClock | Self::Listed { .. } => {
                VERSION_RETENTION
            }
            Self::Create
            | Self::Update
            | Self::Patch { .. }
            | Self::Apply { .. }
            | Self::Delete { .. }
            | Self::DeleteCollection
            | Self::Status
            | Self::Scale { .. }
            | Self::Bind { .. }
            | Self::Evict { .. }
            | Self::Taint { .. }
            | Self::Collect { .. }
            | Self::Remove { .. }
            | Self::Reconcile { .. }
            | Self::Session
            | Self::Round
            | Self::Bootstrap => 1,
        }
    }
}

/// A precondition on a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expectation {
    pub key: Key,
    pub is: Expected,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expected {
    Absent,
    /// Present, at exactly this revision.
    Revision(u64),
    /// Present, with this uid.
    Uid(Uuid),
    /// Present and not being deleted, as a namespace must be.
    NotTerminating,
    /// The cluster has this retention policy. The key only names it in a rejection. From level 8.
    Policy(Option<Box<crate::RetentionPolicy>>),
}

/// Completes the sentence "expected KEY to be ...".
impl fmt::Display for Expected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absent => f.write_str("absent"),
            Self::Policy(_) => f.write_str("unchanged"),
            Self::Revision(revision) => write!(f, "at revision {revision}"),
            Self::Uid(uid) => write!(f, "present with uid {uid}"),
            Self::NotTerminating => f.write_str("present and not terminating"),
        }
    }
}
