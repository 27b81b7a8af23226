//! The namespaces' budgets of history, which keep one namespace from pushing everyone's history past the size bound.
//!
//! Each server charges all events to their namespaces, so the budget is the cluster's whichever server takes a write. A namespace's
//! debt falls at the budget's rate, and its clients' writes are refused while it exceeds one hour's budget.

mod cost;

use super::lock;
use crate::{Draft, Replica};
use eventstore::{Actor, Event, Text, Time, View};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::sleep;

const HOUR_MS: f64 = 3_600_000.0;
/// Events are charged in batches, off the write path. A namespace can exceed its budget by what it writes in one pause.
const BATCH_EVENTS: usize = 4_096;
const BATCH_PAUSE: Duration = Duration::from_millis(50);
/// The pause while there is no budget, and after an error.
const IDLE_PAUSE: Duration = Duration::from_secs(1);
/// A server that has fallen this many revisions behind skips them, instead of reading them from its disk.
const LAG_REVISIONS_MAX: u64 = 50_000;
/// Beyond this many namespaces, the half with the smaller debts is forgotten.
const NAMESPACES_MAX: usize = 16_384;

#[derive(Default)]
pub struct Budgets {
    debts: Mutex<BTreeMap<Text, Debt>>,
    refused: AtomicU64,
}

/// A write was refused: HTTP 429.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OverBudget {
    pub namespace: Text,
    pub bytes_per_hour: u64,
    /// Until the namespace is within its budget again.
    pub wait_s: u64,
}

#[derive(Clone, Copy, Default)]
struct Debt {
    bytes: f64,
    /// On the continuous clock.
    at: Time,
}

impl Debt {
    fn bytes_at(self, now: Time, per_hour: u64) -> f64 {
        let hours = now.since_ms(self.at).max(0) as f64 / HOUR_MS;
        (self.bytes - hours * per_hour as f64).max(0.0)
    }
}

fn bytes_per_hour(view: &View) -> Option<u64> {
    view.settings.policy.as_ref()?.namespace_bytes_per_hour
}

/// Checks a write before it is proposed. `view` is the state that it was planned on.
pub fn check(
    replica: &Replica,
    view: &View,
    actor: &Actor,
    draft: &Draft,
) -> Result<(), OverBudget> {
    let Some(per_hour) = bytes_per_hour(view).filter(|_| cost::applies(actor, &draft.intent))
    else {
        return Ok(());
    };
    let budgets = &replica.retention().budgets;
    let changes = draft.command.changes();
    for change in changes {
        let namespace = &change.key.namespace;
        if let Some(wait_s) = budgets.wait_s(namespace, per_hour, || replica.clock())
            && cost::is_refusable(view, change, changes)
        {
            budgets.refused.fetch_add(1, Ordering::Relaxed);
            return Err(OverBudget {
                namespace: namespace.clone(),
                bytes_per_hour: per_hour,
                wait_s,
            });
        }
    }
    Ok(())
}

/// Charges new events while there is a budget. Never returns.
pub async fn run(replica: Replica) {
    let budgets = &replica.retention().budgets;
    loop {
        let view = replica.view();
        if bytes_per_hour(&view).is_none() {
            lock(&budgets.debts).clear();
        } else if let Ok(mut events) = replica.store().all_events(view.revision) {
            drop(view);
            while let Ok(batch) = events.next_batch(BATCH_EVENTS).await {
                let view = replica.view();
                let lag = view.revision.saturating_sub(events.cursor());
                let Some(per_hour) = bytes_per_hour(&view).filter(|_| lag <= LAG_REVISIONS_MAX)
                else {
                    break;
                };
                for event in &batch {
                    budgets.charge_event(&view, event, per_hour);
                }
                let is_full = batch.len() == BATCH_EVENTS;
                drop((view, batch));
                match is_full {
                    true => tokio::task::yield_now().await,
                    false => sleep(BATCH_PAUSE).await,
                }
            }
        }
        sleep(IDLE_PAUSE).await;
    }
}

impl Budgets {
    /// The writes that this server has refused since its start.
    pub fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }

    fn charge_event(&self, view: &View, event: &Event, per_hour: u64) {
        let envelope = &event.envelope;
        if !cost::applies(&envelope.actor, &envelope.intent) {
            return;
        }
        let at = view
            .settings
            .calendar
            .clock_at(envelope.last, envelope.time);
        for change in &event.objects {
            if let Some(bytes) = cost::of(change) {
                self.charge(&change.key.namespace, bytes, at, per_hour);
            }
        }
    }

    fn charge(&self, namespace: &Text, bytes: usize, at: Time, per_hour: u64) {
        let mut debts = lock(&self.debts);
        let debt = debts.entry(namespace.clone()).or_default();
        let bytes = debt.bytes_at(at, per_hour) + bytes as f64;
        *debt = Debt { bytes, at };
        if debts.len() > NAMESPACES_MAX {
            let owed = |debt: &Debt| debt.bytes_at(at, per_hour) as u64;
            let mut all = Vec::from_iter(debts.values().map(owed));
            let median = *all.select_nth_unstable(NAMESPACES_MAX / 2).1;
            debts.retain(|_, debt| owed(debt) > median);
        }
    }

    /// How long the namespace stays over its budget; `None` if it is within it.
    fn wait_s(&self, namespace: &str, per_hour: u64, now: impl FnOnce() -> Time) -> Option<u64> {
        let debt = *lock(&self.debts).get(namespace)?;
        let budget = per_hour as f64;
        let excess = (debt.bytes > budget).then(|| debt.bytes_at(now(), per_hour) - budget)?;
        (excess > 0.0).then(|| (excess / budget * HOUR_MS / 1_000.0).ceil() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debt_falls_at_the_rate_of_the_budget() {
        let (budgets, flood) = (Budgets::default(), Text::from("flood"));
        // The time in seconds and the bytes to charge; then the wait. The budget is a byte a second.
        for (at_s, bytes, expected) in [
            (0, 3_600, None),
            (0, 900, Some(900)),
            (450, 0, Some(450)),
            (900, 0, None),
            // An idle namespace saves no more than one hour's budget.
            (90_000, 5_400, Some(1_800)),
        ] {
            let at = Time::from_s(at_s);
            budgets.charge(&flood, bytes, at, 3_600);
            assert_eq!(budgets.wait_s(&flood, 3_600, || at), expected, "{at_s}");
            assert_eq!(budgets.wait_s("other", 3_600, || at), None);
        }
        let at = Time::from_s(90_000);
        for number in 0..2 * NAMESPACES_MAX {
            budgets.charge(&number.to_string().into(), 100, at, 3_600);
        }
        assert!(lock(&budgets.debts).len() <= NAMESPACES_MAX);
        assert_eq!(budgets.wait_s(&flood, 3_600, || at), Some(1_800));
    }
}
