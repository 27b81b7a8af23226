//! Appends the leader's proposals to the log, and waits for their outcomes.

use super::admission::actor;
use super::decision::Admitted;
use eventstore::{Cause, Command, Expectation, Intent, Outcome, Proposal, ProposalId};
use reconcilers::Config;
use replica::Replica;
use std::time::Duration;
use tokio::time::timeout;

/// How long an outcome is awaited before leadership is checked again.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(1);

/// Proposes in one term. Apply rejects a reconciler's proposal in any other.
pub(super) struct Proposer<'a> {
    pub replica: &'a Replica,
    pub term: u64,
}

impl Proposer<'_> {
    /// The event that opens a round. The round's other proposals name it as their cause.
    pub fn opening(&self, round: Command) -> Proposal {
        self.proposal("leader", Cause::default(), Intent::Round, Vec::new(), round)
    }

    /// The event that stores the reconcilers' configuration.
    pub fn configuration(&self, config: &Config) -> Proposal {
        let intent = Intent::Reconcile {
            what: "store the controllers' configuration".into(),
        };
        let command = Command::Objects(vec![config.to_change()]);
        self.proposal("leader", Cause::default(), intent, Vec::new(), command)
    }

    /// Takes a decision's drafts.
    pub fn proposals(&self, admitted: &mut Admitted) -> Vec<Proposal> {
        let (name, cause) = (admitted.source.reconciler, &admitted.source.cause);
        let drafts = admitted.drafts.drain(..);
        drafts
            .map(|draft| {
                self.proposal(
                    name,
                    cause.clone(),
                    draft.intent,
                    draft.expectations,
                    Command::Objects(draft.changes),
                )
            })
            .collect()
    }

    /// For each proposal, its last revision if it was accepted. None if they could not all be appended; some may have been.
    pub async fn append(&self, proposals: Vec<Proposal>) -> Option<Vec<Option<u64>>> {
        if proposals.is_empty() {
            return Some(Vec::new());
        }
        let store = self.replica.store();
        let waiters = proposals
            .iter()
            .map(|proposal| store.expect_new_outcome(proposal.id));
        let waiters: Vec<_> = waiters.collect::<Result<_, _>>().ok()?;
        if let Err(error) = self.replica.queue().append_all(proposals, self.term).await {
            tracing::debug!(%error, "failed to append a round");
            return None;
        }
        let mut revisions = Vec::with_capacity(waiters.len());
        for mut waiter in waiters {
            // A proposal without an outcome may still be accepted, so nothing more is decided until it has one or the term ends.
            let outcome = loop {
                match timeout(OUTCOME_TIMEOUT, waiter.wait()).await {
                    Ok(settled) => break settled.ok().map(|settled| settled.outcome),
                    Err(_) if self.still_leads() => {}
                    Err(_) => break None,
                }
            };
            revisions.push(match outcome {
                Some(Outcome::Accepted { last, .. }) => Some(last),
                Some(Outcome::Rejected(_)) | None => None,
            });
        }
        Some(revisions)
    }

    fn still_leads(&self) -> bool {
        let status = self.replica.node().status();
        status.leads() && status.term == self.term && status.failed.is_none()
    }

    fn proposal(
        &self,
        name: &str,
        cause: Cause,
        intent: Intent,
        expectations: Vec<Expectation>,
        command: Command,
    ) -> Proposal {
        let ids = self.replica.ids();
        Proposal {
            id: ProposalId {
                uuid: ids.uuid(),
                attempt: 0,
            },
            actor: actor(name, self.term),
            cause,
            intent,
            first_sent: self.replica.store().position().index,
            salt: ids.salt(),
            expectations,
            command,
        }
    }
}
