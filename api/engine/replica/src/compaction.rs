//! Compaction of history: the leader moves the horizons as the retention says, and every server removes what lies before them.
//!
//! The horizons are in the log, so all servers refuse the same reads. Each server removes the data in small steps, on a thread of its own.

use crate::config::HistoryRetention;
use crate::retention::plan::{Limits, Plan, plan};
use crate::retention::rules::Rules;
use crate::retention::{meter, peers};
use crate::{Draft, Replica, pins, store_worker};
use backon::{BackoffBuilder, ExponentialBuilder};
use eventstore::{Actor, Cause, Command, Expectation, Expected, Horizons, Intent, Key, View};
use eventstore_disk::ReadError;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// History near the size bound is checked at this interval, and otherwise at every fifth.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const CHECKS_PER_PASS: u32 = 5;
/// History is near the bound once the database exceeds the bound divided by this.
const NEAR_BOUND_DIVISOR: u64 = 2;
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The number of events in one pruning step, which then takes a few milliseconds.
const PRUNE_EVENTS: usize = 256;
/// The pause after a step, as a multiple of the step's duration, and its minimum. With a fixed pause, pruning could fall behind a
/// busy cluster forever. A proportional pause also leaves a slow disk more time for other work.
const PRUNE_PAUSE_FACTOR: u32 = 2;
const PRUNE_PAUSE_MIN: Duration = Duration::from_millis(10);
/// The pause when there is nothing to prune, and the longest pause between steps.
const PRUNE_PAUSE_MAX: Duration = Duration::from_secs(2);
/// The back-off after a failure. It doubles up to the maximum.
const PRUNE_BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_secs(1))
    .with_max_delay(Duration::from_secs(60))
    .without_max_times();

/// Measures history, and moves the horizons while this server leads. Never returns.
pub async fn run(replica: Replica) {
    for check in (1..=CHECKS_PER_PASS).cycle() {
        replica.tick(CHECK_INTERVAL).await;
        let (is_pass, state) = (check == CHECKS_PER_PASS, replica.retention());
        let max_bytes = max_bytes(&replica);
        let is_near = |max: u64| {
            let database = replica.store().disk_usage();
            database.is_ok_and(|bytes| bytes > max / NEAR_BOUND_DIVISOR)
        };
        let needs_precision = state.size().is_none() || max_bytes.is_some_and(is_near);
        if is_pass || needs_precision {
            let measured = if needs_precision {
                meter::measure(&replica).await
            } else {
                meter::measure_roughly(&replica).await
            };
            match measured {
                Ok(_) | Err(ReadError::Compacted { .. }) => {}
                Err(error) => tracing::warn!(%error, "failed to measure history; retrying"),
            }
        }
        if !replica.has_reached_floor() || !replica.node().status().leads() {
            state.set_blocker(None);
        } else if is_pass || meter::exceeds(&replica, max_bytes).await {
            advance_horizons(&replica, &state.flags()).await;
        }
    }
}

fn max_bytes(replica: &Replica) -> Option<u64> {
    replica.view().settings.policy.as_ref()?.max_bytes
}

/// Proposes new horizons if the policy, these flags or the last measurement call for it.
pub async fn advance_horizons(replica: &Replica, flags: &HistoryRetention) {
    let rules = || Rules::of(replica.view().settings.policy.as_ref(), flags);
    let first = rules();
    let by_size = meter::horizons_for(replica, first.max_bytes).await;
    let by_size = by_size.unwrap_or_else(|error| {
        tracing::warn!(%error, "failed to choose the history to prune for the size bound; retrying");
        Horizons::default()
    });
    if plan(replica, &first, &by_size, Limits::default()) == Plan::default() {
        replica.retention().set_blocker(None);
        return;
    }
    let archived = peers::archived(replica).await;
    // A new leader's view may lack the latest policy.
    let deadline = Instant::now() + PROPOSE_TIMEOUT;
    if replica.linearizable(deadline).await.is_err() {
        return;
    }
    let pins = replica.pins().lock().await;
    let unchanged = policy_unchanged(&replica.view());
    if rules() != first {
        return;
    }
    let limits = Limits {
        pinned: pins::floor(&pins),
        pinned_renewals: pins::floor_of_renewals(&pins),
        archived,
    };
    let plan = plan(replica, &first, &by_size, limits);
    replica.retention().set_blocker(plan.blocker);
    if plan.horizons != Horizons::default() {
        propose_command(replica, Command::Prune(plan.horizons), unchanged.clone()).await;
    }
    if let Some(before) = plan.renewals {
        propose_command(replica, Command::ExpireRenewals { before }, unchanged).await;
    }
}

/// Removes the history before the horizons. Failures may be transient, so they are reported and retried. Never returns.
pub async fn prune(replica: Replica) {
    let mut worker = None;
    let mut backoff = PRUNE_BACKOFF.build();
    loop {
        let began = Instant::now();
        let step = store_worker::step(&replica, "prune", &mut worker, |store| {
            store.prune(PRUNE_EVENTS)
        });
        let pause = match step.await {
            Ok(pruned) => {
                replica.pruning().removed(pruned);
                backoff = PRUNE_BACKOFF.build();
                if pruned.more {
                    pause_after(began.elapsed())
                } else {
                    PRUNE_PAUSE_MAX
                }
            }
            Err(error) => {
                let retry = backoff.next().expect("the back-off is endless");
                tracing::error!(%error, retry_s = retry.as_secs(), "failed to compact history; retrying");
                replica.pruning().failed(error);
                retry
            }
        };
        sleep(pause).await;
    }
}

/// The pause after a step of this duration.
fn pause_after(took: Duration) -> Duration {
    (PRUNE_PAUSE_FACTOR * took).clamp(PRUNE_PAUSE_MIN, PRUNE_PAUSE_MAX)
}

/// Proposes these horizons. A failure is only logged, because the next check retries.
pub async fn propose(replica: &Replica, horizons: Horizons) {
    propose_command(replica, Command::Prune(horizons), Vec::new()).await;
}

/// A longer retention may be committed between the plan and its proposal.
fn policy_unchanged(view: &View) -> Vec<Expectation> {
    let expectation = Expectation {
        key: Key::new(eventstore::Hidden::Retention.name(), "", "policy"),
        is: Expected::Policy(view.settings.policy.clone().map(Box::new)),
    };
    vec![expectation]
}

async fn propose_command(replica: &Replica, command: Command, expectations: Vec<Expectation>) {
    let actor = Actor::Server {
        name: replica.name().into(),
    };
    let draft = Draft {
        intent: Intent::Prune,
        expectations,
        command,
    };
    let mut request = replica.request(actor, Cause::default());
    let deadline = Instant::now() + PROPOSE_TIMEOUT;
    if let Err(error) = replica.propose(&mut request, draft, deadline).await {
        tracing::debug!(%error, "failed to propose a compaction");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_is_proportional_to_the_step_within_bounds() {
        // (step in ms, pause in ms)
        for (took, expected) in [
            (0, 10),
            (4, 10),
            (6, 12),
            (40, 80),
            (900, 1_800),
            (9_000, 2_000),
        ] {
            let pause = super::pause_after(Duration::from_millis(took));
            assert_eq!(pause, Duration::from_millis(expected), "{took}");
        }
    }
}
