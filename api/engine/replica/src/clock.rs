//! The cluster's two times, and their correction.
//!
//! The leader steps calendar time forward when a majority's wall clocks are ahead of it. Only an administrator steps it back, because
//! that makes times ambiguous.

use crate::{Replica, Unavailable};
use bytes::Bytes;
use eventstore::{Actor, Cause, Command, Entry, Intent, Proposal, Time, View, decode, encode};
use eventstore_disk::{ReadError, TimeBound};
use raft::{COUNTED_STOP_MS, MajorityOffset};
use seams::{Refusal, RefusalCode};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The peer RPC that returns the leader's [`MajorityOffset`].
pub const METHOD_WALL_CLOCKS: &str = "clock.wall-clocks";

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// While a new leader has no clock yet. Its first writes wait for a step that is due.
const START_INTERVAL: Duration = Duration::from_millis(20);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// An idle leader records the clock this often, because a restart continues from the last entry.
const RECORD_INTERVAL_MS: i64 = COUNTED_STOP_MS as i64 / 2;
/// The distance from a wall clock above which a warning is given. A smaller one may be due to network delay.
const WARNING_MS: u64 = 5_000;

impl Replica {
    /// The continuous clock as this server knows it, for ages and time-outs. Never earlier than the last entry's.
    pub fn clock(&self) -> Time {
        self.clock_after(&self.view())
    }

    fn clock_after(&self, view: &View) -> Time {
        Time::from_ms(self.node().clock_estimate_ms() as i64).max(view.clock)
    }

    /// Calendar time as this server knows it, for times that are shown, stored in objects or compared with the outside. Never earlier
    /// than the last entry's.
    pub fn now(&self) -> Time {
        let view = self.view();
        let clock = self.clock_after(&view);
        let now = clock.plus_ms(view.settings.calendar.offset_ms());
        if self.node().has_leader_clock() {
            now
        } else {
            // The step over a long stop is still to come, and a token that expired during it must not be accepted.
            now.max(Time::from_ms(self.seams().clock.wall_ms() as i64))
        }
    }

    /// See [`eventstore_disk::Store::find_time`].
    pub fn find_time(&self, bound: TimeBound, time: Time) -> Result<Option<u64>, ReadError> {
        self.store().find_time(bound, time, self.now())
    }

    /// Asks the leader for the offset that the voters' wall clocks call for.
    pub async fn majority_offset(&self, deadline: Instant) -> Result<MajorityOffset, Unavailable> {
        while Instant::now() + RETRY_INTERVAL < deadline {
            let node = self.node();
            let offset = match node.term_and_leader() {
                Some((_, leader)) if leader.id != node.id() => {
                    let call = node.call(&leader, METHOD_WALL_CLOCKS, Bytes::new(), CALL_TIMEOUT);
                    call.await.ok().and_then(|reply| decode(&reply).ok())
                }
                _ => node.majority_offset(),
            };
            if let Some(offset) = offset {
                return Ok(offset);
            }
            sleep(RETRY_INTERVAL).await;
        }
        Err(Unavailable(
            "failed to read the wall clocks of a majority of the servers; check 'reckon status' and try again".to_owned(),
        ))
    }

    /// A warning if this server's wall clock is off the cluster's calendar time. Either may be the correct one.
    pub(crate) fn clock_warning(&self) -> Option<String> {
        let offset_ms = self.node().metrics().clock_offset_ms?;
        warning(self.name(), offset_ms)
    }
}

fn warning(name: &str, offset_ms: i64) -> Option<String> {
    let offset = offset_ms.unsigned_abs();
    let direction = if offset_ms > 0 { "ahead of" } else { "behind" };
    let otherwise = if offset_ms > 0 {
        "If a majority of the servers do, the cluster clock steps forward by itself"
    } else {
        "If all servers do and their clocks are right, set the cluster clock back with 'reckon clock correct'"
    };
    (offset > WARNING_MS).then(|| {
        format!(
            "{name}'s wall clock is {} s {direction} the cluster's. If only this server reports it, correct its clock. {otherwise}",
            offset / 1_000
        )
    })
}

/// Handles [`METHOD_WALL_CLOCKS`].
pub fn answer(replica: &Replica) -> Result<Bytes, Refusal> {
    let why = "this server is not the leader, or has not heard from a majority";
    let offset = replica.node().majority_offset();
    let offset = offset.ok_or_else(|| Refusal::new(RefusalCode::Unavailable, why))?;
    Ok(encode(&offset).into())
}

/// The continuous clock with which a command continues the history of a stopped cluster at calendar time `now`.
pub fn after_stop(view: &View, now: Time) -> Time {
    let target = now.plus_ms(view.settings.calendar.offset_ms().saturating_neg());
    let [last, target] = [view.clock, target].map(|time| time.ms().max(0) as u64);
    Time::from_ms(raft::resume_ms(last, target) as i64)
}

/// Steps calendar time forward when that is due, and records the clock of an idle cluster, while this server leads. Never returns.
pub async fn run(replica: Replica) {
    let mut status = replica.node().watch();
    loop {
        if status.wait_for(raft::Status::leads).await.is_err() {
            return std::future::pending().await;
        }
        let Some(clock_ms) = replica.node().clock_ms() else {
            sleep(START_INTERVAL).await;
            continue;
        };
        // It does not wait for the floor, because the proposal that raises the level waits for a step that is due.
        if replica.view().level > 0 && replica.fenced().is_none() {
            maintain(&replica, Time::from_ms(clock_ms as i64)).await;
        }
        replica.tick(CHECK_INTERVAL).await;
    }
}

/// Appends past the proposal queue, whose entries wait for the step.
async fn maintain(replica: &Replica, clock: Time) {
    let (node, view) = (replica.node(), replica.view());
    let step = node.due_offset_ms();
    if step.is_none() && clock.since_ms(view.clock) < RECORD_INTERVAL_MS {
        return;
    }
    let proposals = Vec::from_iter(step.map(|offset_ms| step_proposal(replica, offset_ms)));
    let entry = encode(&Entry { clock, proposals });
    // A failure is retried by the next check.
    let _ = timeout(CALL_TIMEOUT, node.append(entry.into(), None)).await;
    let calendar = &replica.view().settings.calendar;
    let by_ms = calendar.stepped_since_ms(view.revision);
    if by_ms > 0 {
        tracing::warn!(
            by_ms,
            "stepped the cluster's clock forward to the servers' wall clocks"
        );
    }
}

fn step_proposal(replica: &Replica, offset_ms: i64) -> Proposal {
    let name = replica.name().into();
    let request = replica.request(Actor::Server { name }, Cause::default());
    Proposal {
        id: request.id(),
        actor: request.actor,
        cause: request.cause,
        intent: Intent::StepClock,
        first_sent: request.first_sent,
        salt: replica.ids().salt(),
        expectations: Vec::new(),
        command: Command::StepClock { offset_ms },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_names_both_possible_causes() {
        for (offset_ms, expected) in [
            (5_000, None),
            (-5_000, None),
            (5_001, Some(("5 s ahead of", "steps forward by itself"))),
            (
                -3_600_000,
                Some(("3600 s behind", "back with 'reckon clock correct'")),
            ),
        ] {
            let warning = warning("server-1", offset_ms);
            assert_eq!(warning.is_some(), expected.is_some(), "{offset_ms}");
            if let Some((warning, (distance, advice))) = warning.zip(expected) {
                let begins = format!(
                    "server-1's wall clock is {distance} the cluster's. If only this server reports it, correct its clock. "
                );
                assert!(
                    warning.starts_with(&begins) && warning.contains(advice),
                    "{warning}"
                );
            }
        }
    }
}
