//! A proposal id is accepted at most once, however often it is retried.

use super::{HistoryInvariant, Violation};
use crate::injected_bugs::InjectedBug;
use eventstore::{Event, ProposalId};
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Once {
    accepted: BTreeMap<ProposalId, u64>,
}

impl HistoryInvariant for Once {
    fn event(&mut self, event: &Event) -> Result<(), Violation> {
        let id = event.envelope.id;
        let id = ProposalId {
            attempt: id.attempt % InjectedBug::DUPLICATE_ATTEMPT_OFFSET,
            ..id
        };
        match self.accepted.insert(id, event.revision()) {
            None => Ok(()),
            Some(first) => Err(Violation::new(
                "applied at most once",
                format!(
                    "{id} was accepted at revision {first} and again at {}",
                    event.revision()
                ),
            )),
        }
    }
}
