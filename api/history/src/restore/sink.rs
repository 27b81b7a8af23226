//! Where a restore's events go: into the log, or for a dry run into a copy of the state.

use super::reallocate;
use super::step::Step;
use apiserver::request::RequestContext;
use apiserver::request::limits::REQUEST_TIMEOUT;
use eventstore::{
    Entry, Intent, Outcome, Outcomes, Position, Proposal, ProposalId, Salt, State, View,
};
use replica::{Draft, ProposeError, Request};
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(super) enum Sink {
    /// All events of a restore share one request id.
    Log(Request),
    /// A dry run makes the same plans and applies them to a copy of the state.
    DryRun(Box<State>, Request),
}

impl Sink {
    /// Applies the steps as one event, and returns its revision. A dry run has none.
    pub async fn apply(
        &mut self,
        call: &RequestContext,
        at: u64,
        steps: &[Step],
    ) -> Result<Option<u64>, ProposeError> {
        let expectations = steps.iter().flat_map(|step| step.expectations.clone());
        let intent = Intent::Restore { at };
        let draft = Draft::objects(intent, expectations.collect(), reallocate::changes(steps));
        match self {
            Self::Log(request) => {
                let deadline = Instant::now() + REQUEST_TIMEOUT;
                let event = loop {
                    let proposed = call
                        .replica()
                        .propose(request, draft.clone(), deadline)
                        .await;
                    match proposed {
                        // A restore that has started is not abandoned because the server is busy.
                        Err(ProposeError::TooBusy { retry_after_s })
                            if Instant::now() < deadline =>
                        {
                            sleep(Duration::from_secs(retry_after_s.into())).await;
                        }
                        proposed => break proposed?,
                    }
                };
                request.follow(&event, call.replica());
                Ok(Some(event.revision()))
            }
            Self::DryRun(state, request) => {
                fold(state, request, draft)?;
                request.attempt += 1;
                Ok(None)
            }
        }
    }
}

pub(super) fn copy_state(view: View) -> State {
    State::restore(view, [], [], [], Outcomes::default())
}

fn fold(state: &mut State, request: &Request, draft: Draft) -> Result<(), ProposeError> {
    let Position { term, index } = state.view().position;
    let index = index + 1;
    let proposal = Proposal {
        id: ProposalId {
            uuid: request.audit_id,
            attempt: request.attempt,
        },
        actor: request.actor.clone(),
        cause: request.cause,
        intent: draft.intent,
        first_sent: index,
        salt: Salt::default(),
        expectations: draft.expectations,
        act: draft.act,
    };
    let entry = Entry {
        clock: state.view().clock,
        proposals: vec![proposal],
    };
    let applied = state.apply(Position { term, index }, &entry);
    match applied.outcomes.into_iter().next() {
        Some((_, Outcome::Rejected(rejection))) => Err(ProposeError::Rejected(*rejection)),
        Some((_, Outcome::Accepted { .. })) | None => Ok(()),
    }
}
