//! Confirms with the leader that this server's roles and bindings are current. All waiting requests share one read index.

use replica::Replica;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// How long a server that is cut off from the leader may still honour a revoked right.
const MAX_STALENESS: Duration = Duration::from_secs(2);
/// Between the starts of two rounds, so that any number of refusals costs the leader at most 200 read indexes a second.
const MIN_INTERVAL: Duration = Duration::from_millis(5);
const ROUND_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    /// A state that is at most `MAX_STALENESS` old.
    Recent,
    /// Every write that was acknowledged before now.
    Current,
}

#[derive(Default)]
pub(super) struct Freshness {
    rounds_started: AtomicU64,
    /// Held during a round.
    last: tokio::sync::Mutex<Round>,
    /// When the last successful round began.
    confirmed_at: Mutex<Option<Instant>>,
}

#[derive(Default)]
struct Round {
    /// Of the last round that ended.
    number: u64,
    error: Option<String>,
    next_start: Option<Instant>,
}

impl Freshness {
    pub fn is_fresh(&self) -> bool {
        let confirmed_at = *self
            .confirmed_at
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        confirmed_at.is_some_and(|at| at.elapsed() < MAX_STALENESS)
    }

    pub async fn confirm(&self, replica: &Replica, need: Need) -> Result<(), String> {
        let started_before = self.rounds_started.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        if need == Need::Recent && self.is_fresh() {
            return Ok(());
        }
        if last.number <= started_before {
            if let Some(start) = last.next_start.filter(|start| *start > Instant::now()) {
                sleep_until(start).await;
            }
            let number = self.rounds_started.fetch_add(1, Ordering::SeqCst) + 1;
            let began = Instant::now();
            last.next_start = Some(began + MIN_INTERVAL);
            let confirmed = replica.linearizable(began + ROUND_TIMEOUT).await;
            last.error = confirmed.err().map(|error| error.to_string());
            last.number = number;
            if last.error.is_none() {
                *self
                    .confirmed_at
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner) = Some(began);
            }
        }
        last.error.clone().map_or(Ok(()), Err)
    }
}
