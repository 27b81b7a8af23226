//! A caller's request, the draft that it proposes, and the errors of proposing and reading.

use crate::Replica;
use eventstore::{
    Actor, Cause, Change, Command, Event, Expectation, Intent, ProposalId, Rejection,
};
use uuid::Uuid;

/// One request: its actor, its cause, and the id by which it is applied at most once.
#[derive(Clone, Debug)]
pub struct Request {
    /// The proposal's UUID. It is also the response's `Audit-Id`, unless the client chose one.
    pub audit_id: Uuid,
    pub actor: Actor,
    pub cause: Cause,
    /// Incremented after each rejection, so that a retry is a new proposal.
    pub attempt: u32,
    /// Whether this attempt has not been sent yet.
    pub is_new: bool,
    /// The index that this server had applied when it first sent the id.
    pub first_sent: u64,
}

/// The most attempts of a request, or of one part of it.
pub const ATTEMPTS_MAX: u32 = 1_000;
/// The attempt numbers reserved for each part, because `Replica::propose` may use two per call. A `u32` then allows two million parts.
const ATTEMPT_NUMBERS_PER_PART: u32 = 2 * ATTEMPTS_MAX;

impl Request {
    pub fn id(&self) -> ProposalId {
        ProposalId {
            uuid: self.audit_id,
            attempt: self.attempt,
        }
    }

    /// Whether no attempt of this request, or of this part, has been sent.
    pub fn is_unsent(&self) -> bool {
        self.is_new && self.attempt.is_multiple_of(ATTEMPT_NUMBERS_PER_PART)
    }

    /// An independent part of this request, with its own range of attempt numbers. Parts share the id, so one lookup finds all
    /// their outcomes.
    pub fn part(&self, number: u32) -> Self {
        Self {
            attempt: number * ATTEMPT_NUMBERS_PER_PART,
            is_new: true,
            ..self.clone()
        }
    }

    /// Prepares the request's next proposal after `event`: the same id, a new attempt, and `event` as the cause.
    pub fn follow(&mut self, event: &Event, replica: &Replica) {
        self.attempt += 1;
        self.is_new = true;
        self.first_sent = replica.store().position().index;
        self.cause.revision = event.revision();
    }
}

/// The content of a proposal. Its id, actor and cause come from the [`Request`].
#[derive(Clone, Debug)]
pub struct Draft {
    pub intent: Intent,
    pub expectations: Vec<Expectation>,
    pub command: Command,
}

impl Draft {
    pub fn objects(intent: Intent, expectations: Vec<Expectation>, changes: Vec<Change>) -> Self {
        Self {
            intent,
            expectations,
            command: Command::Objects(changes),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    /// Nothing changed. On `Rejection::Expectation`, wait for `current`, read again and retry; or answer 409 if the client gave a
    /// `resourceVersion`.
    #[error("{0}")]
    Rejected(Rejection),
    /// The leader's queue is full: HTTP 429.
    #[error("too many pending proposals; try again in {retry_after_s} s")]
    TooBusy { retry_after_s: u32 },
    /// The remaining disk space is reserved for the cluster's own writes; nothing was changed. HTTP 507.
    #[error("{0}")]
    NoSpace(String),
    /// HTTP 413.
    #[error("the proposal is {bytes} bytes, over the limit of {limit}")]
    TooLarge { bytes: usize, limit: usize },
    /// No leader took it before the deadline; nothing was done. HTTP 503.
    #[error("{0}")]
    Unavailable(String),
    /// The proposal was sent, but its outcome is unknown: HTTP 504.
    #[error("the outcome of {0} is unknown: it may have been applied, or may be applied later")]
    Unknown(Uuid),
}

/// A linearizable read could not be confirmed in time: HTTP 503.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unavailable(pub String);

/// This server has not applied the requested revision (Kubernetes: "Too large resource version").
#[derive(Debug, thiserror::Error)]
#[error("Too large resource version: {asked}, current: {current}")]
pub struct TooLarge {
    pub asked: u64,
    pub current: u64,
}
