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

/// What may be kept for a shorter time than the rest: observed, many, and read for what is now.
const EPHEMERAL: [&str; 2] = ["events", "coordination.k8s.io/leases"];

const LOOK_EVERY: Duration = Duration::from_secs(10);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// A horizon moves by so many revisions at the least: moving it is an event too.
const STEP_REVISIONS: u64 = 100;
/// Where history is kept by revisions, so many places of it are looked at for those that were passed over: what lies between two is a small
/// part of it.
const GAP_LOOKS: u64 = 64;

/// Events that one step of pruning looks at: some milliseconds.
const PRUNE_EVENTS: usize = 256;
/// Between two steps it rests so many times as long as the last one took, and this long at the least. With a pause of one length for all a
/// cluster that writes faster than that would never get rid of its past; a slow disk has more time for others.
const PRUNE_RESTS: u32 = 2;
const PRUNE_PAUSE: Duration = Duration::from_millis(10);
/// Between two looks when there was nothing to prune.
const PRUNE_REST: Duration = Duration::from_secs(2);
/// After a failure; twice as long after each further one, up to the most.
const PRUNE_RETRY: Duration = Duration::from_secs(1);
const PRUNE_RETRY_MAX: Duration = Duration::from_secs(60);

/// Moves the horizons while this server leads. Never returns.
pub async fn run(replica: Replica, retention: HistoryRetention) {
    loop {
        sleep(LOOK_EVERY).await;
        if replica.view().level < Command::Prune(Horizons::default()).level()
            || !replica.node().status().leads()
        {
            continue;
        }
        look(&replica, &retention).await;
    }
}

/// Moves the horizons as far as they are to go now.
pub async fn look(replica: &Replica, retention: &HistoryRetention) {
    let pins = replica.pins().lock().await;
    if let Some(horizons) = due(replica, retention, pins::floor(&pins)) {
        propose(replica, horizons).await;
    }
}

/// Removes what lies before the horizons. What keeps it from that may pass, so it tries again, and says so meanwhile. Never returns.
pub async fn prune(replica: Replica) {
    let mut worker = None;
    let mut retry = PRUNE_RETRY;
    loop {
        let began = Instant::now();
        let pause = match prune_some(&replica, &mut worker).await {
            Ok(pruned) => {
                replica.pruning().removed(pruned);
                retry = PRUNE_RETRY;
                if pruned.more {
                    rest(began.elapsed())
                } else {
                    PRUNE_REST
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

/// How long to rest after a step that took so long.
fn rest(took: Duration) -> Duration {
    (PRUNE_RESTS * took).clamp(PRUNE_PAUSE, PRUNE_REST)
}

/// One step. A thread that has ended is replaced by the next.
async fn prune_some(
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

/// Where the horizons are to go, if it is worth an event; not beyond what is read for a backup.
fn due(replica: &Replica, keep: &HistoryRetention, read: Option<u64>) -> Option<Horizons> {
    let view = replica.view();
    let retention = &view.retention;
    let (floor, most) = (
        retention.floor(),
        retention.floor().unwrap_or(view.revision),
    );
    // The last step, up to what is held, may be a short one: there is none after it.
    let last = |from: u64, to: u64| floor.is_some_and(|floor| from < floor && floor <= to);
    let far = |from: u64, to: u64| {
        let to = read.map_or(to, |read| to.min(read));
        (to.min(most) >= from + STEP_REVISIONS || last(from, to)).then_some(to)
    };
    let all = target(replica, keep.all).and_then(|to| far(retention.horizon(), to));
    let ephemeral = target(replica, keep.ephemeral);
    let resources: Vec<(Text, u64)> = EPHEMERAL
        .iter()
        .filter_map(|resource| {
            let to = far(retention.horizon_of(resource), ephemeral?)?;
            Some(((*resource).into(), to))
        })
        .collect();
    let horizons = Horizons {
        all: all.unwrap_or_default(),
        resources,
    };
    (horizons != Horizons::default()).then_some(horizons)
}

/// The first revision to keep; None: all of them.
fn target(replica: &Replica, keep: Retain) -> Option<u64> {
    match keep {
        Retain::Forever => None,
        Retain::Revisions(revisions) => back(replica, revisions).unwrap_or_else(unread),
        // What is before the first event, or behind the horizon already, moves nothing.
        Retain::AgeS(age_s) => {
            let then = replica.now().plus_ms(-(age_s as i64).saturating_mul(1_000));
            replica.store().revision_at(then).unwrap_or_else(unread)
        }
    }
}

fn unread(error: ReadError) -> Option<u64> {
    if !matches!(error, ReadError::Compacted { .. }) {
        tracing::warn!(%error, "failed to find the revision to compact to");
    }
    None
}

/// The revision that so many lie behind, without those that a restore passed over: nothing was written there, and all that is from before
/// would be given up for them.
fn back(replica: &Replica, revisions: u64) -> Result<Option<u64>, ReadError> {
    let (mut at, mut left) = (replica.view().revision, revisions);
    let step = revisions / GAP_LOOKS + 1;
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

pub async fn propose(replica: &Replica, horizons: Horizons) {
    let actor = Actor::Server {
        name: replica.name().into(),
    };
    let draft = Draft {
        intent: Intent::Prune,
        expectations: Vec::new(),
        act: Command::Prune(horizons),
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
    fn it_rests_longer_than_a_step_took() {
        // ms of a step, ms of rest
        for (took, rests) in [
            (0, 10),
            (4, 10),
            (6, 12),
            (40, 80),
            (900, 1_800),
            (9_000, 2_000),
        ] {
            let rest = super::rest(Duration::from_millis(took));
            assert_eq!(rest, Duration::from_millis(rests), "{took}");
        }
    }
}
