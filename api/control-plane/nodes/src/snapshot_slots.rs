//! Bounds the whole snapshots that one server has under way.
//!
//! When thousands of agents restart, each is sent all its pods and answers with their statuses. If all did so at once, heartbeats would
//! wait behind that work for longer than a session's timeout, and each new session would start the work again.

use super::route::Follow;
use super::{Hub, SessionEnd};
use tokio::sync::{Notify, Semaphore};

const SLOTS: usize = 32;

pub(super) struct SnapshotSlots(Semaphore);

impl Default for SnapshotSlots {
    fn default() -> Self {
        Self(Semaphore::new(SLOTS))
    }
}

impl Hub {
    /// Hands a session to the router, which sends the snapshot. A whole one waits for a slot, and keeps it until the next heartbeat,
    /// which an agent sends as soon as it has the snapshot.
    pub(super) async fn send_snapshot(
        &self,
        follow: Follow,
        is_resumed: bool,
        heartbeats: &Notify,
    ) -> Result<(), SessionEnd> {
        let _slot = if is_resumed {
            None
        } else {
            Some(self.0.snapshot_slots.0.acquire().await)
        };

        let sent = self.0.router.send(follow).await;
        sent.map_err(|_| SessionEnd::Unavailable("this server is stopping".to_owned()))?;

        heartbeats.notified().await;
        Ok(())
    }
}
