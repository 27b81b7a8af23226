//! The namespaces' budgets of history, which keep one namespace from pushing everyone's history past the size bound.
//!
//! Each server charges all events to their namespaces, so the budget is the cluster's whichever server takes a write. A namespace's
//! debt falls at the budget's rate, and its clients' writes are refused while it exceeds one hour's budget.

mod cost;

use crate::{Draft, Replica};
use eventstore::{Actor, Event, EventKind, Text, View};
use std::time::Duration;
use tokio::time::sleep;

/// Events are charged in batches, off the write path. A namespace can exceed its budget by what it writes in one pause.
const BATCH_EVENTS: usize = 4_096;
const BATCH_PAUSE: Duration = Duration::from_millis(50);
/// The pause while there is no budget, and after an error.
const IDLE_PAUSE: Duration = Duration::from_secs(1);
/// A server that has fallen this many revisions behind skips them, instead of reading them from its disk.
const LAG_REVISIONS_MAX: u64 = 50_000;

/// A write was refused: HTTP 429.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OverBudget {
    pub namespace: Text,
    pub bytes_per_hour: u64,
    /// Until the namespace is within its budget again.
    pub wait_s: u64,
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
            budgets.count_refusal();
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
    let mut without_budget_at = None;
    loop {
        let view = replica.view();
        let (revision, has_budget) = (view.revision, bytes_per_hour(&view).is_some());
        drop(view);

        if has_budget {
            // A new budget was set during the pause, and the writes since then count.
            let earlier = without_budget_at.take();
            charge_events(&replica, earlier.unwrap_or(revision), earlier.is_none()).await;
        } else {
            replica.retention().budgets.clear();
            without_budget_at = Some(revision);
        }
        replica.tick(IDLE_PAUSE).await;
    }
}

/// Follows the events after a revision, until the budget ends or this server lags. `is_in_force` tells whether that revision had a budget.
async fn charge_events(replica: &Replica, after: u64, mut is_in_force: bool) {
    let Ok(mut events) = replica.store().all_events(after) else {
        return;
    };
    while let Ok(batch) = events.next_batch(BATCH_EVENTS).await {
        let view = replica.view();
        let lag = view.revision.saturating_sub(events.cursor());
        let Some(per_hour) = bytes_per_hour(&view).filter(|_| lag <= LAG_REVISIONS_MAX) else {
            return;
        };

        for event in &batch {
            if let EventKind::RetentionSet(policy) = &event.envelope.happened {
                is_in_force = policy.namespace_bytes_per_hour.is_some();
            }
            if is_in_force {
                charge_event(replica, &view, event, per_hour);
            }
        }

        let is_full = batch.len() == BATCH_EVENTS;
        drop((view, batch));
        if is_full {
            tokio::task::yield_now().await;
        } else {
            sleep(BATCH_PAUSE).await;
        }
    }
}

fn charge_event(replica: &Replica, view: &View, event: &Event, per_hour: u64) {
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
            replica
                .retention()
                .budgets
                .charge(&change.key.namespace, bytes, at, per_hour);
        }
    }
}
