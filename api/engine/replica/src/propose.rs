//! Sends a proposal to the leader until this server has applied its outcome, or the deadline passes.
//!
//! The outcome is read from the log and never from a reply, so sending the same id again is always safe.

use crate::majority::{NEXT_STEP, NO_MAJORITY, SENT_WRITE_WAIT};
use crate::queue::SendError;
use crate::{Draft, ProposeError, Replica, Request};
use backon::{BackoffBuilder, ExponentialBuilder};
use eventstore::{
    Actor, Cause, Event, Expectation, Expected, Intent, Key, LEASES, Outcome, Proposal, ProposalId,
    Rejection, encode_large,
};
use eventstore_disk::{ProposalResult, ReadError, StoreError};
use futures::future::BoxFuture;
use seams::Peer;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

/// The back-off between attempts to reach a leader.
const RETRY_BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(10))
    .with_max_delay(Duration::from_millis(200))
    .without_max_times();
/// A forwarded proposal with no outcome after this long is resent under the same id.
const RESEND_AFTER: Duration = Duration::from_secs(5);
/// The longest wait for the proposals in flight to be applied.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(10);
/// A resource that never has objects.
const BARRIER_RESOURCE: &str = eventstore::Hidden::Nothing.name();
/// The `Retry-After` value when the leader's queue is full.
const RETRY_AFTER_S: u32 = 1;

impl Replica {
    /// Proposes a draft, and returns once this server has applied it. After a rejection the caller can read again and retry with
    /// the same request, which counts as a new attempt.
    pub fn propose<'a>(
        &'a self,
        request: &'a mut Request,
        draft: Draft,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Arc<Event>, ProposeError>> {
        Box::pin(self.propose_unboxed(request, draft, deadline))
    }

    async fn propose_unboxed(
        &self,
        request: &mut Request,
        draft: Draft,
        deadline: Instant,
    ) -> Result<Arc<Event>, ProposeError> {
        // Use the current index, because this server may have caught up since the request arrived. Retries keep it, because the
        // leader orders the oldest requests first.
        if request.is_unsent() {
            request.first_sent = self.store().position().index;
        }

        let mut proposal = Proposal {
            id: request.id(),
            actor: request.actor.clone(),
            cause: request.cause.clone(),
            intent: draft.intent,
            first_sent: request.first_sent,
            salt: self.ids().salt(),
            expectations: draft.expectations,
            command: draft.command,
        };

        let mut changes = proposal.command.changes().iter();
        if changes.any(|change| change.key.resource == LEASES) {
            proposal.mark_if_renewal(&self.view());
        }

        let is_new = request.is_new;
        let mut lost = false;
        let mut result = self.attempt(request, &proposal, &mut lost, deadline).await;
        let too_old = matches!(
            result,
            Err(ProposeError::Rejected(Rejection::TooOld { .. }))
        );
        // This server was far behind, but has now applied the log up to the rejection. A proposal that was sent once has no other
        // copy in the log, so it is safe to retry. If it was resent, an earlier copy may have been applied and its outcome
        // expired.
        if too_old && is_new && !lost {
            request.first_sent = self.store().position().index;
            proposal.id = request.id();
            proposal.first_sent = request.first_sent;
            result = self.attempt(request, &proposal, &mut lost, deadline).await;
        }

        self.outcomes().count(&result);
        result
    }

    /// Makes one attempt, and increments the request's attempt number after a rejection.
    async fn attempt(
        &self,
        request: &mut Request,
        proposal: &Proposal,
        lost: &mut bool,
        deadline: Instant,
    ) -> Result<Arc<Event>, ProposeError> {
        let is_new = request.is_new;
        request.is_new = false;
        let applied = self
            .send_until_applied(proposal, is_new, lost, deadline)
            .await?;

        match (applied.outcome, applied.event) {
            (Outcome::Accepted { .. }, Some(event)) => Ok(event),
            // The proposal was applied, but its event is no longer in history.
            (Outcome::Accepted { .. }, None) => Err(ProposeError::Unknown(proposal.id.uuid)),
            (Outcome::Rejected(rejection), _) => {
                request.attempt += 1;
                request.is_new = true;
                Err(ProposeError::Rejected(*rejection))
            }
        }
    }

    /// Waits until this server has applied everything in the leader's queue and log. It sends a barrier: a proposal that is
    /// always rejected, and so leaves no event.
    pub async fn barrier(&self, deadline: Instant) -> Result<(), ProposeError> {
        let deadline = deadline.min(Instant::now() + BARRIER_TIMEOUT);
        let name = self.name().into();
        let mut request = self.request(Actor::Server { name }, Cause::default());
        let never = Expectation {
            key: Key::new(BARRIER_RESOURCE, "", "any"),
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

    /// Sets `lost` if a leader may have queued the proposal without confirming it. The proposal is then resent, so the log may
    /// contain duplicates.
    async fn send_until_applied(
        &self,
        proposal: &Proposal,
        is_new: bool,
        lost: &mut bool,
        deadline: Instant,
    ) -> Result<ProposalResult, ProposeError> {
        let is_from_client = matches!(proposal.actor, Actor::User { .. });
        // An attempt that was sent before may still be applied, so only a new one can be refused.
        self.check_available(is_from_client && is_new, deadline)
            .await?;
        self.hold_below_floor(&proposal.command, deadline).await?;

        let mut timed_out = pin!(async {
            tokio::select! {
                biased;
                () = sleep_until(deadline) => {}
                () = self.majority_lost_for(SENT_WRITE_WAIT), if is_from_client => {}
            }
        });

        let id = proposal.id;
        let encoded = encode_large(proposal, proposal.command.body_bytes());
        if encoded.len() > Proposal::MAX_BYTES {
            return Err(ProposeError::TooLarge {
                bytes: encoded.len(),
                limit: Proposal::MAX_BYTES,
            });
        }
        let encoded = bytes::Bytes::from(encoded);

        let waiter = if is_new {
            self.store().expect_new_outcome(id)
        } else {
            self.store().expect_outcome(id, proposal.first_sent)
        };
        let mut waiter = waiter.map_err(|error| match error {
            StoreError::TooMany { .. } => ProposeError::TooBusy {
                retry_after_s: RETRY_AFTER_S,
            },
            // The outcome of an earlier send could not be read.
            error => unreadable(id, &error.into()),
        })?;

        let mut backoff = RETRY_BACKOFF.build();
        loop {
            let leader = self.node().term_and_leader();
            let term = leader.as_ref().map(|(term, _)| *term);
            let failure = tokio::select! {
                biased;
                applied = waiter.wait() => return applied.map_err(|error| unreadable(id, &error)),
                result = self.send(leader, proposal, &encoded) => match result {
                    Ok(()) => break,
                    Err(failure) => failure,
                },
                // The send was in flight, so a leader may have queued it.
                () = &mut timed_out => return Err(ProposeError::Unknown(id.uuid)),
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

            let pause = backoff.next().expect("the back-off is endless");
            tokio::select! {
                biased;
                applied = waiter.wait() => return applied.map_err(|error| unreadable(id, &error)),
                () = sleep(pause) => {}
                () = self.wait_for_leader_after(term) => {}
                () = &mut timed_out => return Err(self.deadline_error(*lost, id)),
            }
        }

        // The proposal is committed. Wait for this server to apply it.
        match timeout_at(deadline, waiter.wait()).await {
            Ok(applied) => applied.map_err(|error| unreadable(id, &error)),
            Err(_) => Err(ProposeError::Unknown(id.uuid)),
        }
    }

    /// `may_be_refused`: the write fails at once, and changes nothing, while there is no majority.
    async fn check_available(
        &self,
        may_be_refused: bool,
        deadline: Instant,
    ) -> Result<(), ProposeError> {
        if let Some(why) = self.refusal() {
            return Err(ProposeError::Unavailable(why.to_string()));
        }
        // The write would commit, but this server could not answer, because it has stopped applying entries.
        if let Some(why) = self.node().low_disk_reason() {
            let why = format!("{} is lagging behind the other servers: {why}", self.name());
            return Err(ProposeError::Unavailable(why));
        }

        if may_be_refused && !self.wait_for_majority(deadline).await {
            let why = format!("nothing was changed, because {NO_MAJORITY}; {NEXT_STEP}");
            return Err(ProposeError::Unavailable(why));
        }
        Ok(())
    }

    fn deadline_error(&self, lost: bool, id: ProposalId) -> ProposeError {
        if lost {
            ProposeError::Unknown(id.uuid)
        } else {
            ProposeError::Unavailable(
                "timed out waiting for a leader; nothing was changed".to_owned(),
            )
        }
    }

    /// Sends a proposal to the local or remote leader. Returns when it is known to be committed, or must be resent.
    async fn send(
        &self,
        leader: Option<(u64, Peer)>,
        proposal: &Proposal,
        encoded: &bytes::Bytes,
    ) -> Result<(), SendFailure> {
        let Some((term, leader)) = leader else {
            return Err(SendFailure::NoLeader);
        };
        if leader.id == self.node().id() {
            let submitted = self.queue().submit(proposal, encoded.clone()).await;
            return submitted.map_err(SendFailure::from);
        }

        // The proposal crosses the link twice. An earlier resend would put a second copy into the log, and onto the same slow link.
        let resend_after = RESEND_AFTER + 2 * raft::transfer_time(encoded.len());
        tokio::select! {
            biased;
            sent = self.forward().send(term, &leader, encoded.clone()) => sent,
            _ = timeout(resend_after, self.node().term_ended(term)) => Err(SendFailure::Lost),
        }
    }

    /// Waits until a leader of a later term is known, or any leader if `term` is `None`.
    async fn wait_for_leader_after(&self, term: Option<u64>) {
        let has_leader =
            |status: &raft::Status| status.leader.is_some() && Some(status.term) > term;
        if self.node().watch().wait_for(has_leader).await.is_err() {
            std::future::pending().await
        }
    }
}

/// The proposal may have been applied, so a read error must not be reported as a failed write. The client can look up the outcome
/// by its id, which does not need the event.
fn unreadable(id: ProposalId, error: &ReadError) -> ProposeError {
    tracing::warn!(id = %id.uuid, %error, "failed to read the outcome of a proposal");
    ProposeError::Unknown(id.uuid)
}

/// Why a send did not end in a confirmed commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SendFailure {
    /// Not queued: the leader's queue is full.
    Busy,
    /// Not queued: disk space is low.
    NoSpace(String),
    /// Not queued: there is no leader, or the receiver is not the leader.
    NoLeader,
    /// The proposal may have been queued.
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
