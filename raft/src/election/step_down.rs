//! A server that leads no more: it is stopping, or its state is not what the others' is.
//!
//! It goes on voting and storing the log. So there may be entries, committed ones among them, that only it and a leader have. Should that leader
//! die, it votes for none of the others, whose logs are shorter, and nobody would lead until the dead one is back. Where that is so for a while
//! it does stand for election: the others get the log from it then, and whoever had it stand aside has it hand leadership over.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// Elections are over long before that where anybody else can win.
const STANDS_AFTER: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct Aside {
    stands: AtomicBool,
    /// When it first refused its vote to one whose log is shorter, with no leader heard since.
    refused: Mutex<Option<Instant>>,
}

impl Aside {
    pub(crate) fn new(stands: bool) -> Self {
        Self {
            stands: stands.into(),
            refused: Mutex::default(),
        }
    }

    pub(crate) fn stand(&self) {
        self.stands.store(true, Ordering::Release);
    }

    pub(crate) fn stands(&self) -> bool {
        self.stands.load(Ordering::Acquire)
    }

    pub(crate) fn heard_leader(&self) {
        if self.stands() {
            *self.refused.lock().unwrap_or_else(PoisonError::into_inner) = None;
        }
    }

    /// This server has refused its vote to one whose log is shorter. True: it is to stand for election itself, or nobody will lead.
    pub(crate) fn refused_shorter(&self) -> bool {
        if !self.stands() {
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
        let aside = Aside::default();
        assert!(!aside.refused_shorter());
        advance(STANDS_AFTER).await;
        assert!(!aside.refused_shorter(), "it is one like the others");
        aside.stand();
        assert!(!aside.refused_shorter());
        advance(STANDS_AFTER / 2).await;
        aside.heard_leader();
        advance(STANDS_AFTER / 2).await;
        assert!(!aside.refused_shorter(), "there was a leader meanwhile");
        advance(STANDS_AFTER).await;
        assert!(aside.refused_shorter());
    }
}
