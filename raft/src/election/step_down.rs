//! Keeps a stopping, fenced or damaged server out of leadership. It still votes and stores the log.
//!
//! After the leader dies, such a server may be the only one with all committed entries, and then no other can win its vote. If that
//! lasts, it campaigns after all and replicates its log, and the layer above transfers leadership away again.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// If any other server can win, an election ends well within this time.
const CAMPAIGN_AFTER: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct StepDown {
    is_active: AtomicBool,
    /// The same for a while: the server is damaged, and another can lead.
    is_avoiding: AtomicBool,
    /// See [`crate::NodeConfig::holds_elections`].
    is_held: AtomicBool,
    /// When this server first refused its vote to a candidate with a shorter log. Cleared when it hears from a leader.
    first_refusal: Mutex<Option<Instant>>,
}

impl StepDown {
    pub(crate) fn new(is_active: bool) -> Self {
        Self {
            is_active: is_active.into(),
            is_avoiding: AtomicBool::default(),
            is_held: AtomicBool::default(),
            first_refusal: Mutex::default(),
        }
    }

    pub(crate) fn activate(&self) {
        self.is_active.store(true, Ordering::SeqCst);
    }

    /// Returns whether that is a change.
    pub(crate) fn set_avoiding(&self, avoid: bool) -> bool {
        let changed = self.is_avoiding.swap(avoid, Ordering::SeqCst) != avoid;
        if changed {
            self.record_leader_contact();
        }
        changed
    }

    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::SeqCst)
            || self.is_avoiding.load(Ordering::SeqCst)
            || self.is_held()
    }

    pub(crate) fn is_held(&self) -> bool {
        self.is_held.load(Ordering::SeqCst)
    }

    /// Returns whether that is a change.
    pub(crate) fn set_held(&self, held: bool) -> bool {
        self.is_held.swap(held, Ordering::SeqCst) != held
    }

    pub(crate) fn record_leader_contact(&self) {
        if self.is_active() {
            *self
                .first_refusal
                .lock()
                .unwrap_or_else(PoisonError::into_inner) = None;
        }
    }

    /// Records a vote refused to a candidate with a shorter log. Returns true if this server must campaign, because no other can win.
    pub(crate) fn record_shorter_candidate(&self) -> bool {
        if !self.is_active() {
            return false;
        }
        let mut first_refusal = self
            .first_refusal
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        first_refusal.get_or_insert_with(Instant::now).elapsed() >= CAMPAIGN_AFTER
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn campaigns_only_after_a_period_without_a_leader() {
        let step_down = StepDown::default();
        assert!(!step_down.record_shorter_candidate());
        advance(CAMPAIGN_AFTER).await;
        assert!(
            !step_down.record_shorter_candidate(),
            "the server has not stepped down"
        );
        step_down.activate();
        assert!(!step_down.record_shorter_candidate());
        advance(CAMPAIGN_AFTER / 2).await;
        step_down.record_leader_contact();
        advance(CAMPAIGN_AFTER / 2).await;
        assert!(
            !step_down.record_shorter_candidate(),
            "there was a leader meanwhile"
        );
        advance(CAMPAIGN_AFTER).await;
        assert!(step_down.record_shorter_candidate());
    }
}
