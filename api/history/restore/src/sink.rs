//! Where a restore's events go: into the log, or for a dry run into a copy of the state.

use apiserver::request::RequestContext;
use apiserver::request::limits::REQUEST_TIMEOUT;
use eventstore::{
    Change, Entry, Intent, Key, Mutation, Outcome, Position, Proposal, ProposalId, Salt, State,
    View,
};
use past::copy_state;
use past::desired::with_body;
use replica::{Draft, ProposeError, Request};
use restore_rules::dependents::owner_uids;
use restore_rules::writes::batch::MAX_CHANGES;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use types::deletion::ORPHAN;
use types::json::{ensure_list, items};

pub(super) enum Sink {
    /// All events of a restore share one request id.
    Log(Request),
    /// A dry run makes the same plans and applies them to a copy of the state.
    DryRun(Box<State>, Request),
}

impl Sink {
    /// Applies one event, and returns its revision. A dry run has none.
    pub async fn apply(
        &mut self,
        call: &RequestContext,
        draft: Draft,
    ) -> Result<Option<u64>, ProposeError> {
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

    /// Completes deletions in a dry run's copy of the state, where no controller or agent does. A namespace goes with its contents.
    pub fn assume_gone(&mut self, at: u64, gone: &BTreeSet<&Key>) -> Result<(), ProposeError> {
        let Self::DryRun(state, request) = self else {
            return Ok(());
        };
        gone.iter().for_each(|key| orphan_dependents(state, key));
        let is_gone = |key: &&Key| {
            gone.contains(key) || gone.contains(&Key::namespace_object(key.namespace.clone()))
        };
        let keys = state.view().objects().map(|object| &object.key);
        let remove = |key: &Key| Change {
            key: key.clone(),
            what: Mutation::Remove,
        };
        let changes: Vec<Change> = keys.filter(is_gone).map(remove).collect();
        for changes in changes.chunks(MAX_CHANGES) {
            let draft = Draft::objects(Intent::Restore { at }, Vec::new(), changes.to_vec());
            fold(state, request, draft)?;
            request.attempt += 1;
        }
        Ok(())
    }
}

/// Does the garbage collector's part, if `owner` is being deleted without its dependents.
fn orphan_dependents(state: &mut State, owner: &Key) {
    let view = state.view().clone();
    let owner = view.get(owner).filter(|owner| {
        items(&owner.to_value()["metadata"]["finalizers"]).contains(&ORPHAN.into())
    });
    let Some(uid) = owner.map(|owner| owner.uid()) else {
        return;
    };
    for dependent in view
        .objects()
        .filter(|it| !it.key.hidden() && owner_uids(it).contains(&uid))
    {
        let mut value = dependent.to_value();
        ensure_list(&mut value["metadata"]["ownerReferences"])
            .retain(|reference| reference["uid"] != uid.to_string());
        if let Ok(orphan) = with_body(dependent, &value) {
            state.insert_base_object(orphan);
        }
    }
}

/// A copy of `view` after these changes.
pub(super) fn after(
    view: &View,
    request: &Request,
    changes: Vec<Change>,
) -> Result<State, ProposeError> {
    let mut state = copy_state(view.clone());
    fold(
        &mut state,
        request,
        Draft::objects(Intent::Update, Vec::new(), changes),
    )?;
    Ok(state)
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
        cause: eventstore::Cause::default(),
        intent: draft.intent,
        first_sent: index,
        salt: Salt::default(),
        expectations: draft.expectations,
        command: draft.command,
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
