//! Compaction of history: the leader moves the horizons as its retention flags say, and every server removes what lies before them.
//!
//! The horizons are in the log, so all servers refuse the same reads. Each server removes the data in small steps, on a thread of its own.

use crate::config::{HistoryRetention, Retain};
use crate::{Draft, Replica, pins};
use eventstore::{Actor, Cause, Command, EventKind, Horizons, Intent, Text};
use eventstore_disk::{Pruned, ReadError};
use seams::Worker;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Resources that may have shorter retention: they are observations, change often, and are mostly read for their current state.
const EPHEMERAL: [&str; 2] = ["events", "coordination.k8s.io/leases"];

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The smallest advance of a horizon, because each advance is itself an event.
const STEP_REVISIONS: u64 = 100;
/// With retention by revision count, history is probed at this many points for revisions that a restore skipped. A gap that fits
/// between two probes is only a small part of the retained range.
const GAP_PROBES: u64 = 64;

/// The number of events in one pruning step, which then takes a few milliseconds.
const PRUNE_EVENTS: usize = 256;
/// The pause after a step, as a multiple of the step's duration, and its minimum. With a fixed pause, pruning could fall behind a
/// busy cluster forever. A proportional pause also leaves a slow disk more time for other work.
const PRUNE_PAUSE_FACTOR: u32 = 2;
const PRUNE_PAUSE_MIN: Duration = Duration::from_millis(10);
/// The pause when there is nothing to prune, and the longest pause between steps.
const PRUNE_PAUSE_MAX: Duration = Duration::from_secs(2);
/// The back-off after a failure. It doubles up to the maximum.
const PRUNE_RETRY: Duration = Duration::from_secs(1);
const PRUNE_RETRY_MAX: Duration = Duration::from_secs(60);

/// Moves the horizons while this server leads. Never returns.
pub async fn run(replica: Replica, retention: HistoryRetention) {
    loop {
        sleep(CHECK_INTERVAL).await;
        if replica.view().level < Command::Prune(Horizons::default()).level()
            || !replica.node().status().leads()
        {
            continue;
        }
        advance_horizons(&replica, &retention).await;
    }
}

/// Proposes new horizons if the retention settings call for it.
pub async fn advance_horizons(replica: &Replica, retention: &HistoryRetention) {
    let pins = replica.pins().lock().await;
    if let Some(horizons) = next_horizons(replica, retention, pins::floor(&pins)) {
        propose(replica, horizons).await;
    }
}

/// Removes the history before the horizons. Failures may be transient, so they are reported and retried. Never returns.
pub async fn prune(replica: Replica) {
    let mut worker = None;
    let mut retry = PRUNE_RETRY;
    loop {
        let began = Instant::now();
        let pause = match prune_step(&replica, &mut worker).await {
            Ok(pruned) => {
                replica.pruning().removed(pruned);
                retry = PRUNE_RETRY;
                if pruned.more {
                    pause_after(began.elapsed())
                } else {
                    PRUNE_PAUSE_MAX
                }
            }
            Err(error) => {
                tracing::error!(%error, retry_s = retry.as_secs(), "failed to compact history; retrying");
                replica.pruning().failed(error);
                let pause = retry;
                retry = (2 * retry).min(PRUNE_RETRY_MAX);
                pause
            }
        };
        sleep(pause).await;
    }
}

/// The pause after a step of this duration.
fn pause_after(took: Duration) -> Duration {
    (PRUNE_PAUSE_FACTOR * took).clamp(PRUNE_PAUSE_MIN, PRUNE_PAUSE_MAX)
}

/// Runs one step on the worker thread. If the thread has died, the next call starts a new one.
async fn prune_step(
    replica: &Replica,
    worker: &mut Option<Box<dyn Worker>>,
) -> Result<Pruned, String> {
    let thread = match worker.take() {
        Some(thread) => thread,
        None => {
            let started = replica.seams().runtime.worker("prune");
            started.map_err(|error| error.to_string())?
        }
    };
    let store = replica.store().clone();
    let pruned = seams::run(&*thread, move || store.prune(PRUNE_EVENTS)).await;
    let pruned = pruned.map_err(|error| error.to_string())?;
    *worker = Some(thread);
    pruned.map_err(|error| error.to_string())
}

/// The new horizons, if they advance far enough to be worth an event. They never pass the revision that a backup has pinned.
fn next_horizons(
    replica: &Replica,
    keep: &HistoryRetention,
    pinned: Option<u64>,
) -> Option<Horizons> {
    let view = replica.view();
    let retention = &view.retention;
    let (floor, limit) = (
        retention.floor(),
        retention.floor().unwrap_or(view.revision),
    );
    // The step that reaches a hold may be short, because no later step can follow.
    let reaches_hold = |from: u64, to: u64| floor.is_some_and(|floor| from < floor && floor <= to);
    let worthwhile = |from: u64, to: u64| {
        let to = pinned.map_or(to, |pinned| to.min(pinned));
        (to.min(limit) >= from + STEP_REVISIONS || reaches_hold(from, to)).then_some(to)
    };
    let all = target(replica, keep.all).and_then(|to| worthwhile(retention.horizon(), to));
    let ephemeral = target(replica, keep.ephemeral);
    let resources: Vec<(Text, u64)> = EPHEMERAL
        .iter()
        .filter_map(|resource| {
            let to = worthwhile(retention.horizon_of(resource), ephemeral?)?;
            Some(((*resource).into(), to))
        })
        .collect();
    let horizons = Horizons {
        all: all.unwrap_or_default(),
        resources,
    };
    (horizons != Horizons::default()).then_some(horizons)
}

/// The oldest revision to keep; `None` to keep everything.
fn target(replica: &Replica, keep: Retain) -> Option<u64> {
    match keep {
        Retain::Forever => None,
        Retain::Revisions(revisions) => count_back(replica, revisions).unwrap_or_else(no_target),
        // A time before the first event, or before the horizon, gives no target.
        Retain::AgeS(age_s) => {
            let then = replica.now().plus_ms(-(age_s as i64).saturating_mul(1_000));
            replica.store().revision_at(then).unwrap_or_else(no_target)
        }
    }
}

fn no_target(error: ReadError) -> Option<u64> {
    if !matches!(error, ReadError::Compacted { .. }) {
        tracing::warn!(%error, "failed to find the revision to compact to");
    }
    None
}

/// Counts `revisions` back from the newest revision, not counting those that a restore skipped. They hold no changes, and
/// counting them would prune all history from before the restore.
fn count_back(replica: &Replica, revisions: u64) -> Result<Option<u64>, ReadError> {
    let (mut at, mut left) = (replica.view().revision, revisions);
    let step = revisions / GAP_PROBES + 1;
    while left > 0 {
        let Some(to) = at.checked_sub(left.min(step)) else {
            return Ok(None);
        };
        let Some(event) = replica.store().recorded_at(to)? else {
            return Ok(None);
        };
        let envelope = &event.envelope;
        if matches!(envelope.happened, EventKind::Restored { .. }) {
            left = left.saturating_sub(at - envelope.last);
            at = envelope.first - 1;
        } else {
            left -= at - to;
            at = to;
        }
    }
    Ok(Some(at))
}

/// Proposes these horizons. A failure is only logged, because the next check retries.
pub async fn propose(replica: &Replica, horizons: Horizons) {
    let actor = Actor::Server {
        name: replica.name().into(),
    };
    let draft = Draft {
        intent: Intent::Prune,
        expectations: Vec::new(),
        command: Command::Prune(horizons),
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
