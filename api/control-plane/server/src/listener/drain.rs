//! Lets the API's clients leave before a server stops: new connections are closed, open ones get GOAWAY, watches end, and requests in
//! flight finish. Agents and other servers stay connected, because those requests may need them.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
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
    started: CancellationToken,
    /// The virtual IP, whose connections are also drained when it moves.
    moving: Arc<Mutex<Option<(IpAddr, CancellationToken)>>>,
    pub(super) requests: TaskTracker,
    pub(super) connections: TaskTracker,
}

impl Drain {
    /// The token that drains the connections which are accepted on this address from now on. Without that, a client that only reads, as
    /// a watch does, would not notice that the address has moved.
    pub fn connections_to(&self, address: IpAddr) -> CancellationToken {
        let token = self.started.child_token();
        *self.moving.lock().unwrap_or_else(PoisonError::into_inner) =
            Some((address, token.clone()));
        token
    }

    /// A token for one connection, so that connections do not contend for one lock. `local`: the address that it was accepted on.
    pub(super) fn token(&self, local: Option<IpAddr>) -> CancellationToken {
        match &*self.moving.lock().unwrap_or_else(PoisonError::into_inner) {
            Some((address, token)) if Some(*address) == local => token.child_token(),
            _ => self.started.child_token(),
        }
    }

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
