//! The receiving server's side of a proposal: send it to the leader until its outcome is folded here, or time is up.
//!
//! The outcome never travels back by itself: it is in the log, and this server folds the log. So a reply that is lost, a leader that
//! dies and a server that forwarded and died cost nothing but time, and sending the same id again is always right.

use super::queue::SendError;
use super::{Core, Draft, ProposeError, Request};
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

impl Core {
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
            salt: self.draw().salt(),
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
        let settled = self.settle(proposal, is_new, lost, deadline).await?;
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
    pub(crate) async fn decided(&self, deadline: Instant) -> Result<(), ProposeError> {
        let deadline = deadline.min(Instant::now() + DECIDED_WAIT);
        let name = self.name().into();
        let mut request = self.request(Actor::Server { name }, Cause::default());
        let never = Expectation {
            key: Key::new(NOTHING, "", "any"),
            is: Expected::Living,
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
    async fn settle(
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
            let why = format!("{} falls behind the others: {why}", self.name());
            return Err(ProposeError::Unavailable(why));
        }
        let id = proposal.id;
        let encoded = encode_large(proposal, proposal.act.body_bytes());
        if encoded.len() > Proposal::MOST_BYTES {
            return Err(ProposeError::TooLarge {
                bytes: encoded.len(),
                most: Proposal::MOST_BYTES,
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
                SendFailure::NoRoom(why) if !*lost => return Err(ProposeError::NoRoom(why)),
                SendFailure::Busy | SendFailure::NoRoom(_) | SendFailure::NoLeader => {}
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
                "no leader could be reached in time; nothing was changed".to_owned(),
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
    tracing::warn!(id = %id.uuid, %error, "what came of a proposal can't be read");
    ProposeError::Unknown(id.uuid)
}

/// Why a try to send did not end in a commit that is known of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SendFailure {
    /// The leader's queue is full; it was not taken.
    Busy,
    /// The disks are too full for it; it was not taken.
    NoRoom(String),
    /// Nobody leads, or the one asked does not; it was not taken.
    NoLeader,
    /// It may have been taken.
    Lost,
}

impl From<SendError> for SendFailure {
    fn from(error: SendError) -> Self {
        match error {
            SendError::Full => Self::Busy,
            SendError::NoRoom(why) => Self::NoRoom(why.to_string()),
            SendError::NotLeader => Self::NoLeader,
            SendError::Unknown => Self::Lost,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::current_database;
    use crate::http::propose_error;
    use crate::http::tests::{MAPS, Server, server};
    use eventstore::{Act, Entry, Horizons, Outcomes};
    use serde_json::json;
    use std::fs;
    use uuid::Uuid;

    fn soon() -> Instant {
        Instant::now() + Duration::from_secs(10)
    }

    fn horizon(all: u64) -> Draft {
        let horizons = Horizons {
            all,
            resources: Vec::new(),
        };
        Draft {
            intent: Intent::Prune,
            expectations: Vec::new(),
            act: Act::Prune(horizons),
        }
    }

    /// A repetition is told of the first event, from disk; where that can't be read, it was done all the same.
    #[tokio::test(flavor = "multi_thread")]
    async fn what_was_done_and_can_not_be_read_is_unknown_and_its_id_tells() {
        let server = server().await;
        let core = server.core();
        let actor = || Actor::Server {
            name: "test".into(),
        };
        let mut request = core.request(actor(), Cause::default());
        let id = request.audit_id;
        let first = core.propose(&mut request, horizon(2), soon()).await;
        let first = first.unwrap().revision();
        let again = core.propose(&mut request, horizon(2), soon()).await;
        assert_eq!(again.unwrap().revision(), first);

        let made = json!({"metadata": {"name": "after"}});
        assert_eq!(server.json("POST", MAPS, made).await.0, 201);
        let mut other = core.request(actor(), Cause::default());
        let moved = horizon(core.view().revision);
        core.propose(&mut other, moved, soon()).await.unwrap();
        assert!(core.store().horizon() > first);
        let again = core.propose(&mut request, horizon(2), soon()).await;
        check_unknown_and_told(&server, again, id, first).await;
    }

    fn hold(name: &str) -> Draft {
        let (name, revision) = (name.into(), 1);
        Draft {
            intent: Intent::Hold,
            expectations: Vec::new(),
            act: Act::Hold { name, revision },
        }
    }

    /// So many proposals, none of which does anything, that no outcome from before is kept.
    async fn forget_outcomes(core: &Core) {
        let (term, _) = core.node().led().unwrap();
        for _ in 0..=Outcomes::MOST / Entry::MOST_PROPOSALS {
            let first_sent = core.store().position().index;
            let proposal = |_| Proposal {
                id: ProposalId {
                    uuid: core.draw().uuid(),
                    attempt: 0,
                },
                actor: Actor::Server {
                    name: "test".into(),
                },
                cause: Cause::default(),
                intent: Intent::Release,
                first_sent,
                salt: core.draw().salt(),
                expectations: Vec::new(),
                act: Act::Release {
                    name: "nobody".into(),
                },
            };
            let proposals = (0..Entry::MOST_PROPOSALS).map(proposal).collect();
            core.queue().append_all(proposals, term).await.unwrap();
        }
    }

    /// A server that was far behind as a request came, or still is as it proposes, does what was never sent; what was, it may have done.
    #[tokio::test(flavor = "multi_thread")]
    async fn only_what_may_have_been_done_is_too_old() {
        let server = server().await;
        let core = server.core();
        let request = || {
            let name = "test".into();
            core.request(Actor::Server { name }, Cause::default())
        };
        // Which try, whether it was never sent; which one is done.
        let rows = [
            (0, true, Some(0)),
            (1, true, Some(2)),
            (0, false, None),
            (1, false, None),
        ];
        let requests = rows.map(|_| request());
        forget_outcomes(core).await;
        for ((attempt, is_new, done), mut request) in rows.into_iter().zip(requests) {
            (request.attempt, request.is_new) = (attempt, is_new);
            let draft = hold(&format!("{attempt} {is_new}"));
            let proposed = core.propose(&mut request, draft, soon()).await;
            let told = match proposed {
                Ok(event) => Some(event.envelope.id.attempt),
                Err(ProposeError::Rejected(Rejection::TooOld { .. })) => None,
                Err(error) => panic!("{error:?}"),
            };
            assert_eq!(told, done, "try {attempt}, never sent: {is_new}");
        }
        let retention = core.view().retention;
        let holds: Vec<&str> = retention.holds().map(|(name, _)| &**name).collect();
        assert_eq!(holds, ["0 true", "1 true"]);
    }

    /// The same where the event is still kept, and the disk has lost it.
    #[tokio::test(flavor = "multi_thread")]
    async fn what_was_done_and_is_damaged_is_unknown_and_its_id_tells() {
        let server = server().await;
        let core = server.core();
        let name = "test".into();
        let mut request = core.request(Actor::Server { name }, Cause::default());
        let id = request.audit_id;
        let first = core.propose(&mut request, horizon(2), soon()).await;
        let first = first.unwrap().revision();
        core.store().flush().unwrap();
        garble(&server);
        let read = core.store().event_at(first).unwrap_err().to_string();
        assert!(read.contains("corrupt"), "{read}");

        let again = core.propose(&mut request, horizon(2), soon()).await;
        check_unknown_and_told(&server, again, id, first).await;
    }

    /// In each table of the state, a bit of every 16 bytes but those behind its blocks, which are in memory.
    fn garble(server: &Server) {
        let database = current_database(&*server.core().seams().directory).unwrap();
        let files = fs::read_dir(server.data_dir().join(database)).unwrap();
        let paths = files.map(|file| file.unwrap().path());
        for path in paths.filter(|path| path.extension().is_some_and(|kind| kind == "sst")) {
            let mut content = fs::read(&path).unwrap();
            let blocks = content.len() / 2;
            content[..blocks]
                .iter_mut()
                .step_by(16)
                .for_each(|byte| *byte ^= 4);
            fs::write(&path, content).unwrap();
        }
    }

    /// A caller is not told that nothing was done, and asking by the id, as it is told to, gives what came of it.
    async fn check_unknown_and_told(
        server: &Server,
        again: Result<Arc<Event>, ProposeError>,
        id: Uuid,
        revision: u64,
    ) {
        let error = again.unwrap_err();
        assert!(
            matches!(error, ProposeError::Unknown(asked) if asked == id),
            "{error:?}"
        );
        let path = format!("/reckon/v1/history?id={id}");
        let answer = propose_error(error);
        let not_known = "the outcome of this request is not known: it may have been done";
        assert_eq!((answer.code, answer.reason), (504, "Timeout"));
        assert!(
            answer.message.contains(not_known) && answer.message.contains(&path),
            "{}",
            answer.message
        );
        let (code, told) = server.get(&path).await;
        assert_eq!(
            (code, &told["outcome"], &told["revision"]),
            (200, &json!("accepted"), &json!(revision)),
            "{told}"
        );
    }
}
