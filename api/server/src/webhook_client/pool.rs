//! The connections to webhooks that no call is using.

use security::https::Sender;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Of all webhooks together. A connection to a pod holds one of its node's 256 tunnels.
const MAX_IDLE: usize = 32;
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// A connection is reused only where a new one would reach the same peer and check it in the same way.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Peer {
    /// An address and port, or a pod's uid and port.
    pub endpoint: String,
    /// The name that its certificate was checked for.
    pub host: String,
    pub ca_bundle: Vec<u8>,
}

struct Idle {
    peer: Peer,
    sender: Sender,
    since: Instant,
}

/// Oldest first.
#[derive(Default)]
pub(super) struct Pool(Mutex<VecDeque<Idle>>);

impl Pool {
    /// Starts a task that closes old connections for as long as the pool exists.
    pub fn start() -> Arc<Self> {
        let pool = Arc::new(Self::default());
        let weak = Arc::downgrade(&pool);
        tokio::spawn(async move {
            loop {
                sleep(SWEEP_INTERVAL).await;
                let Some(pool) = weak.upgrade() else { return };
                pool.idle()
                    .retain(|idle| idle.since.elapsed() < IDLE_TIMEOUT);
            }
        });
        pool
    }

    /// The connection that was used last.
    pub fn take(&self, peer: &Peer) -> Option<Sender> {
        let mut idle = self.idle();
        idle.retain(|idle| !idle.sender.is_closed());
        let position = idle.iter().rposition(|idle| idle.peer == *peer)?;
        idle.remove(position).map(|idle| idle.sender)
    }

    pub fn put(&self, peer: Peer, sender: Sender) {
        let mut idle = self.idle();
        if idle.len() == MAX_IDLE {
            idle.pop_front();
        }
        let since = Instant::now();
        idle.push_back(Idle {
            peer,
            sender,
            since,
        });
    }

    fn idle(&self) -> MutexGuard<'_, VecDeque<Idle>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
