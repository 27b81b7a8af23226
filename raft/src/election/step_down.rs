//! Keeps a stopping or fenced server out of leadership. It still votes and stores the log.
//!
//! After the leader dies, such a server may be the only one with all committed entries, and then no other can win its vote. If that
//! lasts, it campaigns after all and replicates its log, and the layer above transfers leadership away again.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// If any other server can win, an election ends well within this time.
const STANDS_AFTER: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct StepDown {
    is_active: AtomicBool,
    /// When this server first refused its vote to a candidate with a shorter log. Cleared when it hears from a leader.
    refused: Mutex<Option<Instant>>,
}

impl StepDown {
    pub(crate) fn new(is_active: bool) -> Self {
        Self {
            is_active: is_active.into(),
            refused: Mutex::default(),
        }
    }

    pub(crate) fn activate(&self) {
        self.is_active.store(true, Ordering::Release);
    }

    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Acquire)
    }

    pub(crate) fn heard_leader(&self) {
        if self.is_active() {
            *self.refused.lock().unwrap_or_else(PoisonError::into_inner) = None;
        }
    }

    /// Records a vote refused to a candidate with a shorter log. Returns true if this server must campaign, because no other can win.
    pub(crate) fn refused_shorter(&self) -> bool {
        if !self.is_active() {
            return false;
        }
        let mut refused = self.refused.lock().unwrap_or_else(PoisonError::into_inner);
        refused.get_or_insert_with(Instant::now).elapsed() >= STANDS_AFTER
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn it_stands_only_where_nobody_has_led_for_a_while() {
        let step_down = StepDown::default();
        assert!(!step_down.refused_shorter());
        advance(STANDS_AFTER).await;
        assert!(!step_down.refused_shorter(), "it is one like the others");
        step_down.activate();
        assert!(!step_down.refused_shorter());
        advance(STANDS_AFTER / 2).await;
        step_down.heard_leader();
        advance(STANDS_AFTER / 2).await;
        assert!(!step_down.refused_shorter(), "there was a leader meanwhile");
        advance(STANDS_AFTER).await;
        assert!(step_down.refused_shorter());
    }
}
