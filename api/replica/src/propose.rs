//! Sends a proposal to the leader until this server has applied its outcome, or the deadline passes.
//!
//! The outcome is read from the log and never from a reply, so sending the same id again is always safe.

use crate::queue::SendError;
use crate::{Draft, ProposeError, Replica, Request};
use eventstore::{
    Actor, Cause, Event, Expectation, Expected, Intent, Key, Outcome, Proposal, ProposalId,
    Rejection, encode_large,
};
use eventstore_disk::{ReadError, Settled, StoreError};
use seams::Peer;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Between two tries to find a leader.
const RETRY_MIN: Duration = Duration::from_millis(10);
const RETRY_MAX: Duration = Duration::from_millis(200);
/// What was sent to a leader, and came to nothing for so long, is sent again under the same id.
const SENT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long it is waited for what is on its way into the log.
const DECIDED_WAIT: Duration = Duration::from_secs(10);
/// No object is of this resource.
const NOTHING: &str = "~nothing";
/// What a caller is told to wait when the leader's queue is full.
const RETRY_AFTER_S: u32 = 1;

impl Replica {
    /// Proposes, and answers when this server's own fold holds the result. A rejection comes back for the caller to read afresh and
    /// repeat; calling again with the same request is another attempt.
    pub async fn propose(
        &self,
        request: &mut Request,
        draft: Draft,
        deadline: Instant,
    ) -> Result<Arc<Event>, ProposeError> {
        // Not as the log stood when it came: it may have waited, and this server caught up. Later tries keep it, for the oldest go first.
        if request.begins() {
            request.first_sent = self.store().position().index;
        }
        let mut proposal = Proposal {
            id: request.id(),
            actor: request.actor.clone(),
            cause: request.cause,
            intent: draft.intent,
            first_sent: request.first_sent,
            salt: self.ids().salt(),
            expectations: draft.expectations,
            act: draft.act,
        };
        let (is_new, mut lost) = (request.is_new, false);
        let mut result = self.attempt(request, &proposal, &mut lost, deadline).await;
        let too_old = matches!(
            result,
            Err(ProposeError::Rejected(Rejection::TooOld { .. }))
        );
        // This server was far behind, and has folded the log up to that refusal by now. The log has no other copy of what was sent once, so
        // it was never done, nor will be. Of several copies the first may have been done, and its outcome forgotten.
        if too_old && is_new && !lost {
            request.first_sent = self.store().position().index;
            proposal.id = request.id();
            proposal.first_sent = request.first_sent;
            result = self.attempt(request, &proposal, &mut lost, deadline).await;
        }
        self.outcomes().count(&result);
        result
    }

    /// Proposes under the request's present number, and raises that after a rejection.
    async fn attempt(
        &self,
        request: &mut Request,
        proposal: &Proposal,
        lost: &mut bool,
        deadline: Instant,
    ) -> Result<Arc<Event>, ProposeError> {
        let is_new = std::mem::replace(&mut request.is_new, false);
        let settled = self
            .send_until_applied(proposal, is_new, lost, deadline)
            .await?;
        match (settled.outcome, settled.event) {
            (Outcome::Accepted { .. }, Some(event)) => Ok(event),
            // The event is older than what history keeps: it was done, and no more can be said.
            (Outcome::Accepted { .. }, None) => Err(ProposeError::Unknown(proposal.id.uuid)),
            (Outcome::Rejected(rejection), _) => {
                request.attempt += 1;
                request.is_new = true;
                Err(ProposeError::Rejected(*rejection))
            }
        }
    }

    /// Returns once all is decided that the leader had in its queue and in its log, and is folded here: behind it goes a proposal that
    /// can't be accepted, and so leaves no event.
    pub async fn decided(&self, deadline: Instant) -> Result<(), ProposeError> {
        let deadline = deadline.min(Instant::now() + DECIDED_WAIT);
        let name = self.name().into();
        let mut request = self.request(Actor::Server { name }, Cause::default());
        let never = Expectation {
            key: Key::new(NOTHING, "", "any"),
            is: Expected::NotTerminating,
        };
        let intent = Intent::Reconcile {
            what: "see what is decided".into(),
        };
        let draft = Draft::objects(intent, vec![never], Vec::new());
        match self.propose(&mut request, draft, deadline).await {
            Ok(_) | Err(ProposeError::Rejected(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// `lost`: set once a leader may have taken it that did not say so. It is sent again, and the log may come to have several copies.
    async fn send_until_applied(
        &self,
        proposal: &Proposal,
        is_new: bool,
        lost: &mut bool,
        deadline: Instant,
    ) -> Result<Settled, ProposeError> {
        if let Some(why) = self.fenced() {
            return Err(ProposeError::Unavailable(why.to_string()));
        }
        // It would be done, and the answer would come from a fold that stands still.
        if let Some(why) = self.node().lags_for_room() {
            let why = format!("{} is lagging behind the other servers: {why}", self.name());
            return Err(ProposeError::Unavailable(why));
        }
        let id = proposal.id;
        let encoded = encode_large(proposal, proposal.act.body_bytes());
        if encoded.len() > Proposal::MAX_BYTES {
            return Err(ProposeError::TooLarge {
                bytes: encoded.len(),
                most: Proposal::MAX_BYTES,
            });
        }
        let encoded = bytes::Bytes::from(encoded);
        let expecting = if is_new {
            self.store().expect_new_outcome(id)
        } else {
            self.store().expect_outcome(id, proposal.first_sent)
        };
        let mut expecting = expecting.map_err(|error| match error {
            StoreError::TooMany { .. } => ProposeError::TooBusy {
                retry_after_s: RETRY_AFTER_S,
            },
            // What came of the first time can't be read.
            error => unreadable(id, &error.into()),
        })?;
        let mut pause = RETRY_MIN;
        loop {
            let led = self.node().led();
            let term = led.as_ref().map(|(term, _)| *term);
            let failure = tokio::select! {
                biased;
                settled = expecting.settled() => return settled.map_err(|error| unreadable(id, &error)),
                result = self.send(led, proposal, &encoded) => match result {
                    Ok(()) => break,
                    Err(failure) => failure,
                },
                // It was under way: whether a leader took it is not known.
                () = tokio::time::sleep_until(deadline) => return Err(ProposeError::Unknown(id.uuid)),
            };
            match failure {
                SendFailure::Busy if !*lost => {
                    return Err(ProposeError::TooBusy {
                        retry_after_s: RETRY_AFTER_S,
                    });
                }
                SendFailure::NoSpace(why) if !*lost => return Err(ProposeError::NoSpace(why)),
                SendFailure::Busy | SendFailure::NoSpace(_) | SendFailure::NoLeader => {}
                SendFailure::Lost => *lost = true,
            }
            tokio::select! {
                biased;
                settled = expecting.settled() => return settled.map_err(|error| unreadable(id, &error)),
                () = sleep(pause) => {}
                () = self.led_after(term) => {}
                () = tokio::time::sleep_until(deadline) => return Err(self.too_late(*lost, id)),
            }
            pause = (pause * 2).min(RETRY_MAX);
        }
        // Committed: this server's own fold is on its way there.
        match timeout_at(deadline, expecting.settled()).await {
            Ok(settled) => settled.map_err(|error| unreadable(id, &error)),
            Err(_) => Err(ProposeError::Unknown(id.uuid)),
        }
    }

    fn too_late(&self, lost: bool, id: ProposalId) -> ProposeError {
        if lost {
            ProposeError::Unknown(id.uuid)
        } else {
            ProposeError::Unavailable(
                "timed out waiting for a leader; nothing was changed".to_owned(),
            )
        }
    }

    /// To the leader, wherever it is; returns when it has committed the proposal, or when it has to be sent again.
    async fn send(
        &self,
        led: Option<(u64, Peer)>,
        proposal: &Proposal,
        encoded: &bytes::Bytes,
    ) -> Result<(), SendFailure> {
        let Some((term, leader)) = led else {
            return Err(SendFailure::NoLeader);
        };
        if leader.id == self.node().id() {
            let submitted = self.queue().submit(proposal, encoded.clone()).await;
            return submitted.map_err(SendFailure::from);
        }
        tokio::select! {
            biased;
            sent = self.forward().send(term, &leader, encoded.clone()) => sent,
            _ = timeout(SENT_TIMEOUT, self.node().term_ended(term)) => Err(SendFailure::Lost),
        }
    }

    /// Until a leader of a later term than this is known; of any, for None.
    async fn led_after(&self, term: Option<u64>) {
        let led = |status: &raft::Status| status.leader.is_some() && Some(status.term) > term;
        if self.node().watch().wait_for(led).await.is_err() {
            std::future::pending().await
        }
    }
}

/// It was done, and the event can't be read here: not to be called undone. The id tells its outcome, which needs no event.
fn unreadable(id: ProposalId, error: &ReadError) -> ProposeError {
    tracing::warn!(id = %id.uuid, %error, "failed to read the outcome of a proposal");
    ProposeError::Unknown(id.uuid)
}

/// Why a try to send did not end in a commit that is known of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SendFailure {
    /// The leader's queue is full; it was not taken.
    Busy,
    /// The disks are too full for it; it was not taken.
    NoSpace(String),
    /// Nobody leads, or the one asked does not; it was not taken.
    NoLeader,
    /// It may have been taken.
    Lost,
}

impl From<SendError> for SendFailure {
    fn from(error: SendError) -> Self {
        match error {
            SendError::Full => Self::Busy,
            SendError::NoSpace(why) => Self::NoSpace(why.to_string()),
            SendError::NotLeader => Self::NoLeader,
            SendError::Unknown => Self::Lost,
        }
    }
}
