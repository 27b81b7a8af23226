//! An agent's report is accepted only while its session is the newest of its node and has not been lost.

use super::{HistoryInvariant, Violation};
use crate::injected_bugs::UNFENCED;
use eventstore::{Actor, Event, EventKind};
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Fenced {
    /// The epoch of each node's open session.
    open: BTreeMap<String, u64>,
}

impl HistoryInvariant for Fenced {
    fn event(&mut self, event: &Event) -> Result<(), Violation> {
        let reported = match &event.envelope.actor {
            Actor::Agent { node, epoch } => Some((node.to_string(), *epoch)),
            Actor::Server { name } => name.strip_prefix(UNFENCED).and_then(|agent| {
                let (node, epoch) = agent.rsplit_once('/')?;
                Some((node.to_owned(), epoch.parse().ok()?))
            }),
            Actor::User { .. } | Actor::Reconciler { .. } | Actor::Mirrored(_) => None,
        };
        if let Some((node, epoch)) = reported
            && self.open.get(&node) != Some(&epoch)
        {
            let open = self.open.get(&node);
            let detail = format!(
                "revision {}: {node} reported with epoch {epoch}, but the open session is {open:?}",
                event.revision()
            );
            return Err(Violation::new("fenced sessions", detail));
        }
        match &event.envelope.happened {
            EventKind::SessionOpened { node, .. } => {
                self.open.insert(node.to_string(), event.revision());
            }
            EventKind::SessionLost { node, epoch } => {
                if self.open.get(&**node) == Some(epoch) {
                    self.open.remove(&**node);
                }
            }
            EventKind::Bootstrapped { .. }
            | EventKind::Objects(_)
            | EventKind::Round(_)
            | EventKind::DigestedRound(..)
            | EventKind::VersionRaised { .. }
            | EventKind::Pruned(_)
            | EventKind::Held { .. }
            | EventKind::Released { .. }
            | EventKind::RetentionSet(_)
            | EventKind::RenewalsExpired { .. }
            | EventKind::ClockStepped { .. } => {}
            EventKind::Restored { .. } => self.open.clear(),
        }
        Ok(())
    }
}
