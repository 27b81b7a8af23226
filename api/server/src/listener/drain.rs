//! Lets the API's clients leave before a server stops: new connections are closed, open ones get GOAWAY, watches end, and requests in
//! flight finish. Agents and other servers stay connected, because those requests may need them.

use std::time::Duration;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// How long requests in flight get to finish.
const REQUESTS_TIMEOUT: Duration = Duration::from_secs(3);
/// How long clients then get to receive the last bytes and disconnect.
const CONNECTIONS_TIMEOUT: Duration = Duration::from_millis(250);

#[derive(Clone, Default)]
pub(crate) struct Drain {
    pub(super) started: CancellationToken,
    pub(super) requests: TaskTracker,
    pub(super) connections: TaskTracker,
}

impl Drain {
    pub async fn run(&self) {
        self.started.cancel();
        self.requests.close();
        self.connections.close();
        if timeout(REQUESTS_TIMEOUT, self.requests.wait())
            .await
            .is_err()
        {
            tracing::warn!(
                requests = self.requests.len(),
                "stopping with requests in flight"
            );
        }
        let _ = timeout(CONNECTIONS_TIMEOUT, self.connections.wait()).await;
    }
}
