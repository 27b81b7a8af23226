//! A caller's request, the draft that it proposes, and the errors of proposing and reading.

use crate::Replica;
use eventstore::{
    Actor, Cause, Change, Command, Event, Expectation, Intent, ProposalId, Rejection,
};
use uuid::Uuid;

/// One request of a caller: who, why, and the id under which it is done once.
#[derive(Clone, Debug)]
pub struct Request {
    /// The proposal's id, and the `Audit-Id` that the caller is told where it has named none.
    pub audit_id: Uuid,
    pub actor: Actor,
    pub cause: Cause,
    /// Which try: raised after each rejection, so that a repetition is a proposal of its own.
    pub attempt: u32,
    /// Whether this try was never sent.
    pub is_new: bool,
    /// The index that this server had applied when it first sent the id.
    pub first_sent: u64,
}

/// Tries that a request, or one part of it, can come to.
pub const ATTEMPTS_MAX: u32 = 1_000;
/// The numbers that those take: `Replica::propose` may try twice. There is room for two million parts.
const NUMBERS_MAX: u32 = 2 * ATTEMPTS_MAX;

impl Request {
    pub fn id(&self) -> ProposalId {
        ProposalId {
            uuid: self.audit_id,
            attempt: self.attempt,
        }
    }

    /// Nothing of it was sent, or nothing of this part.
    pub fn begins(&self) -> bool {
        self.is_new && self.attempt.is_multiple_of(NUMBERS_MAX)
    }

    /// For a part of it that is done by itself, beside the others: under the same id, so that by it all of them are told.
    pub fn part(&self, number: u32) -> Self {
        Self {
            attempt: number * NUMBERS_MAX,
            is_new: true,
            ..self.clone()
        }
    }

    /// Goes on, after an event of this request, to the next: under the same id, as a try that was never sent, and caused by the one before.
    pub fn follow(&mut self, event: &Event, replica: &Replica) {
        self.attempt += 1;
        self.is_new = true;
        self.first_sent = replica.store().position().index;
        self.cause.revision = event.revision();
    }
}

/// What is proposed: all of a proposal but who and why.
#[derive(Clone, Debug)]
pub struct Draft {
    pub intent: Intent,
    pub expectations: Vec<Expectation>,
    pub act: Command,
}

impl Draft {
    pub fn objects(intent: Intent, expectations: Vec<Expectation>, changes: Vec<Change>) -> Self {
        Self {
            intent,
            expectations,
            act: Command::Objects(changes),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    /// Nothing changed. On `Rejection::Expectation` wait for `current`, read afresh, repeat; 409 at once when the caller named a version.
    #[error("{0}")]
    Rejected(Rejection),
    /// The leader's queue is full: HTTP 429.
    #[error("too many pending proposals; try again in {retry_after_s} s")]
    TooBusy { retry_after_s: u32 },
    /// The leader keeps what room there is for what keeps the cluster going; nothing was done. HTTP 507.
    #[error("{0}")]
    NoSpace(String),
    /// HTTP 413.
    #[error("the proposal is {bytes} bytes, over the limit of {most}")]
    TooLarge { bytes: usize, most: usize },
    /// No leader took it before the deadline; nothing was done. HTTP 503.
    #[error("{0}")]
    Unavailable(String),
    /// It was sent, and the outcome is not known: HTTP 504 that says so.
    #[error("the outcome of {0} is unknown: it may have been applied, or may be applied later")]
    Unknown(Uuid),
}

/// A linearizable read could not be confirmed in time: HTTP 503.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unavailable(pub String);

/// The revision named is beyond this server's fold (Kubernetes: "Too large resource version").
#[derive(Debug, thiserror::Error)]
#[error("Too large resource version: {asked}, current: {current}")]
pub struct TooLarge {
    pub asked: u64,
    pub current: u64,
}
