//! Rate limit for the warnings that a remote client can cause.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

const WINDOW: Duration = Duration::from_secs(60);
const WARNINGS_PER_WINDOW: usize = 20;

/// Admits one warning per source and cause in each window, and a bounded number in all.
#[derive(Default)]
pub(super) struct Warnings(Mutex<State>);

#[derive(Default)]
struct State {
    window_start: Option<Instant>,
    logged: BTreeSet<(IpAddr, String)>,
    suppressed: u64,
}

impl Warnings {
    /// `Some` if this warning is to be logged, with the number that were suppressed since the last one.
    pub fn admit(&self, source: IpAddr, cause: String) -> Option<u64> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if state.window_start.is_none_or(|at| at.elapsed() >= WINDOW) {
            state.window_start = Some(Instant::now());
            state.logged.clear();
        }
        if state.logged.len() < WARNINGS_PER_WINDOW && state.logged.insert((source, cause)) {
            return Some(std::mem::take(&mut state.suppressed));
        }
        state.suppressed += 1;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn repeated_and_excess_warnings_are_counted_and_not_logged() {
        let warnings = Warnings::default();
        let admit = |host: u8, cause: &str| warnings.admit([192, 0, 2, host].into(), cause.into());
        assert_eq!(admit(1, "expired"), Some(0));
        assert_eq!(admit(1, "expired"), None);
        assert_eq!(admit(1, "unknown issuer"), Some(1));
        let admitted = (2..102).filter_map(|host| admit(host, "expired")).count();
        assert_eq!(admitted, WARNINGS_PER_WINDOW - 2);
        tokio::time::advance(WINDOW).await;
        assert_eq!(admit(1, "expired"), Some(100 - admitted as u64));
    }
}
