//! Whether this server's cluster lives, when one that was a member says that it is another's.
//!
//! A server that was recovered from its disk alone refuses those that it was with before. Where they had lost their majority they end over
//! it: two that come back would go on beside the recovered one. Where their majority lives, and the recovery was a mistake, none may end.
//! A leader tells the one from the other, for a majority elected it. Who has heard one since its start, or leads, passes such a refusal
//! over. Who has not counts no votes from then on, so that it can only be led, and ends if nobody comes who leads.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// A leader is with one that has just started long before that.
const LEADER_WAIT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Doubt {
    /// There has been a leader since this server was started.
    led: AtomicBool,
    /// When another cluster refused this server first.
    refused: OnceLock<Instant>,
}

impl Doubt {
    /// A leader of this cluster has called, or is this server.
    pub(crate) fn heard_leader(&self) {
        self.led.store(true, Ordering::Relaxed);
    }

    /// Another cluster refuses this server. True: and nothing is left of its own.
    pub(crate) fn refused(&self, why: &str) -> bool {
        let first = self.refused.get_or_init(|| {
            tracing::warn!(why, "a member has become another cluster's");
            Instant::now()
        });
        first.elapsed() >= LEADER_WAIT && self.stands()
    }

    /// Whether no vote may make this server the leader.
    pub(crate) fn stands(&self) -> bool {
        self.refused.get().is_some() && !self.led.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Since the first refusal: whether there is a leader by then; whether votes count, and whether another refusal is the end.
    #[tokio::test(start_paused = true)]
    async fn a_leader_ends_it_and_time_confirms_it() {
        for (leader_after_ms, at_ms, counts, ends) in [
            (None, 0, false, false),
            (None, 4_999, false, false),
            (None, 5_000, false, true),
            (Some(0), 0, true, false),
            (Some(4_999), 60_000, true, false),
        ] {
            let doubt = Doubt::default();
            assert!(!doubt.stands());
            assert!(!doubt.refused("this is another"));
            let mut waited = 0;
            if let Some(after_ms) = leader_after_ms {
                tokio::time::advance(Duration::from_millis(after_ms)).await;
                waited = after_ms;
                doubt.heard_leader();
            }
            tokio::time::advance(Duration::from_millis(at_ms - waited)).await;
            let row = (leader_after_ms, at_ms);
            assert_eq!(doubt.refused("this is another"), ends, "{row:?}");
            assert_eq!(!doubt.stands(), counts, "{row:?}");
        }
    }
}
