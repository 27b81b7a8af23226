//! Tells systemd when the server has started, so that a rolling restart waits for each server, and that it is still alive.

use apiserver::Api;
use sd_notify::NotifyState;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Without a majority only the start of other servers can help, and a script that starts them in turn must get that far.
const NO_MAJORITY_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns when `/readyz` passes.
pub(crate) async fn notify(api: Api) {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        return;
    }
    let (node, mut last_led) = (api.registry().replica().node(), Instant::now());
    while let Some(fault) = api.unready().await {
        let _ = sd_notify::notify(&[NotifyState::Status(&format!(
            "not ready: {}",
            fault.replace('\n', " ")
        ))]);
        if node.status().leader.is_some()
            && node.replication_status().is_none_or(|it| it.has_majority())
        {
            last_led = Instant::now();
        } else if last_led.elapsed() > NO_MAJORITY_TIMEOUT {
            let _ = sd_notify::notify(&[NotifyState::Ready]);
        }
        sleep(CHECK_INTERVAL).await;
    }
    let _ = sd_notify::notify(&[NotifyState::Ready, NotifyState::Status("")]);
}

/// Feeds the unit's watchdog while the API and the log answer. A restart would help neither the controllers nor a lost majority.
pub(crate) fn start_watchdog(api: &Api) -> Option<tokio::task::AbortHandle> {
    let interval = sd_notify::watchdog_enabled()? / 4;
    let api = api.clone();
    Some(tasks::spawn("watchdog", async move {
        loop {
            if api.registry().replica().node().responds().await && api.is_live().await {
                let _ = sd_notify::notify(&[NotifyState::Watchdog]);
            }
            sleep(interval).await;
        }
    }))
}
