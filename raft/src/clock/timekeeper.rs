//! Feeds [`LogClock`] on a running node with real time, the last applied stamp and openraft's state.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use seams::Clock;
use tokio::time::Instant;

use super::log_clock::{LastEntry, LogClock, MajorityOffset, Monotonic};
use crate::state_machine::MachineHandle;
use crate::types::{Metrics, NodeId};

pub(crate) struct Timekeeper {
    clock: Mutex<LogClock>,
    wall: Arc<dyn Clock>,
    origin: Instant,
    machine: Arc<MachineHandle>,
    /// Only openraft's metrics, because a handle on openraft would keep it alive.
    metrics: OnceLock<Metrics>,
}

impl Timekeeper {
    pub(crate) fn new(wall: Arc<dyn Clock>, machine: Arc<MachineHandle>) -> Self {
        Self {
            clock: Mutex::default(),
            wall,
            origin: Instant::now(),
            machine,
            metrics: OnceLock::new(),
        }
    }

    pub(crate) fn set_metrics(&self, metrics: Metrics) {
        // Set once, when the node starts.
        let _ = self.metrics.set(metrics);
    }

    pub(crate) fn wall_ms(&self) -> u64 {
        self.wall.wall_ms()
    }

    pub(crate) fn record_leader_clock(&self, term: u64, clock_ms: u64) {
        self.with(|clock, at| clock.record_leader_clock(term, clock_ms, at));
    }

    pub(crate) fn record_wall_clock(&self, member: NodeId, wall_ms: u64) {
        self.with(|clock, at| clock.record_wall_clock(member, wall_ms, at));
    }

    /// The leader's clock. `None` on other servers, and until the leader has applied an entry of its term.
    pub(crate) fn leader_ms(&self) -> Option<u64> {
        let metrics = self.metrics.get()?;
        let term = {
            let metrics = metrics.borrow_watched();
            let leads = metrics.state == ServerState::Leader;
            let established = metrics
                .last_applied
                .is_some_and(|id| id.leader_id.term == metrics.current_term);
            if !(leads && established) {
                return None;
            }
            let membership = metrics.membership_config.clone();
            self.with(|clock, _| clock.retain_members(|id| membership.get_node(&id).is_some()));
            metrics.current_term.0
        };
        let (wall_ms, last) = (self.wall.wall_ms(), self.last_entry());
        Some(self.with(|clock, at| clock.advance_as_leader(term, at, wall_ms, last)))
    }

    pub(crate) fn estimate_ms(&self) -> u64 {
        let (wall_ms, last) = (self.wall.wall_ms(), self.last_entry());
        self.with(|clock, at| clock.estimate(at, wall_ms, last))
    }

    pub(crate) fn has_leader_clock(&self) -> bool {
        self.with(|clock, _| clock.has_leader_clock())
    }

    /// How far this server's wall clock is ahead of calendar time, if that is known.
    pub(crate) fn offset_ms(&self) -> Option<i64> {
        let wall_ms = self.wall.wall_ms();
        let offset_ms = self.with(|clock, at| clock.offset_ms(at, wall_ms))?;
        Some(offset_ms - self.last_entry().offset_ms.unwrap_or(0))
    }

    pub(crate) fn majority_offset(&self) -> Option<MajorityOffset> {
        self.leader_ms()?;
        let (own, voters) = {
            let metrics = self.metrics.get()?.borrow_watched();
            let voters = metrics.membership_config.membership().voter_ids();
            (metrics.id, Vec::from_iter(voters))
        };
        let wall_ms = self.wall.wall_ms();
        self.with(|clock, at| clock.majority_offset(at, (own, wall_ms), &voters))
    }

    pub(crate) fn due_offset_ms(&self) -> Option<i64> {
        let offset_ms = self.last_entry().offset_ms?;
        self.majority_offset()?.due(offset_ms)
    }

    /// Whether an entry should wait, because it would get the calendar time at which the cluster stopped.
    pub(crate) fn awaits_step(&self) -> bool {
        self.with(|clock, at| clock.is_new_leader(at)) && self.due_offset_ms().is_some()
    }

    fn last_entry(&self) -> LastEntry {
        LastEntry {
            clock_ms: self.machine.clock_ms(),
            offset_ms: (self.machine.calendar_offset)(),
        }
    }

    fn with<T>(&self, work: impl FnOnce(&mut LogClock, Monotonic) -> T) -> T {
        let mut clock = self.clock.lock().unwrap_or_else(PoisonError::into_inner);
        // Read under the lock, so that concurrent callers cannot pass times out of order.
        let at = self.origin.elapsed().as_micros() as Monotonic;
        work(&mut clock, at)
    }
}
