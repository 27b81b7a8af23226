//! Tells systemd that the agent has started, and that it is alive. Without systemd nothing is sent.

use std::time::Duration;

use sd_notify::NotifyState;

const INTERVAL: Duration = Duration::from_secs(10);

/// The main loop calls it with each look at the node's status.
pub(super) fn ready() {
    let _ = sd_notify::notify(&[NotifyState::Ready, NotifyState::Watchdog]);
}

/// For work outside the main loop, which has time limits of its own.
pub(super) async fn alive_during<T>(work: impl Future<Output = T>) -> T {
    let mut work = Box::pin(work);
    loop {
        let _ = sd_notify::notify(&[NotifyState::Watchdog]);
        if let Ok(outcome) = tokio::time::timeout(INTERVAL, &mut work).await {
            return outcome;
        }
    }
}
