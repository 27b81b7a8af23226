//! When a server's background loops run: after a change, or at ticks that they share, so that an idle server wakes once for all.

use crate::Replica;
use eventstore_disk::Progress;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// Without a change, a loop runs this often. That covers what no entry announces, such as a fence or a full disk.
const IDLE_PERIOD: Duration = Duration::from_secs(1);

/// Wakes a loop that acts on the store's state and on Raft's status.
pub struct Wakeups {
    started: Instant,
    applied: Progress,
    status: watch::Receiver<raft::Status>,
    min_interval: Duration,
    last: Instant,
    is_due: bool,
}

impl Replica {
    /// Sleeps until the next multiple of `period` since this server's start.
    pub async fn tick(&self, period: Duration) {
        sleep_until(next_tick(self.0.started, period, Instant::now())).await;
    }

    /// The first wake-up comes after `min_interval`, and needs no change.
    pub fn wakeups(&self, min_interval: Duration) -> Wakeups {
        Wakeups {
            started: self.0.started,
            applied: self.store().changed(),
            status: self.node().watch(),
            min_interval,
            last: Instant::now(),
            is_due: true,
        }
    }
}

impl Wakeups {
    /// Waits for an applied entry, a change of Raft's status or the idle tick, and for the minimum interval. Cancel-safe.
    pub async fn next(&mut self) {
        if !self.is_due {
            tokio::select! {
                biased;
                _ = self.applied.changed() => {}
                Ok(()) = self.status.changed() => {}
                () = sleep_until(next_tick(self.started, IDLE_PERIOD, self.last)) => {}
            }
            self.is_due = true;
        }
        sleep_until(self.last + self.min_interval).await;
        self.is_due = false;
        self.last = Instant::now();
    }

    /// The next wake-up needs no change, because the loop has work left.
    pub fn again(&mut self) {
        self.is_due = true;
    }
}

fn next_tick(started: Instant, period: Duration, after: Instant) -> Instant {
    let into_period = (after - started).as_nanos() % period.as_nanos().max(1);
    after + period - Duration::from_nanos_u128(into_period)
}
