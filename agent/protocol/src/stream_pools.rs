//! The streams that a server or a node has open. Each purpose has a pool of its own, so users' streams cannot keep a webhook from being called.

use crate::proto::{TunnelPool, TunnelRequest};
use shares::{Pool, Share};

pub struct StreamPools {
    /// `server` or `node`, for the refusal.
    place: &'static str,
    logs: Pool,
    streams: Pool,
    webhooks: Pool,
    aggregation: Pool,
}

impl StreamPools {
    pub fn of_node() -> Self {
        Self::new("node", 512, 512)
    }

    pub fn of_server() -> Self {
        Self::new("server", 2_048, 1_024)
    }

    fn new(place: &'static str, logs: usize, tunnels: usize) -> Self {
        Self {
            place,
            logs: Pool::new(logs),
            streams: Pool::new(tunnels),
            webhooks: Pool::new(tunnels),
            aggregation: Pool::new(tunnels),
        }
    }

    /// The error is the message for a 429.
    pub fn log(&self, holder: &str) -> Result<Share, String> {
        self.take(&self.logs, holder, "log streams")
    }

    pub fn tunnel(&self, request: &TunnelRequest) -> Result<Share, String> {
        let (pool, what) = match request.pool() {
            TunnelPool::Streams => (
                &self.streams,
                "exec, attach, port-forward and proxy streams",
            ),
            TunnelPool::Webhooks => (&self.webhooks, "connections to webhooks"),
            TunnelPool::Aggregation => (&self.aggregation, "connections to extension API servers"),
        };
        self.take(pool, &request.holder, what)
    }

    fn take(&self, pool: &Pool, holder: &str, what: &str) -> Result<Share, String> {
        pool.try_take(holder, 1).ok_or_else(|| {
            format!(
                "{holder:?} already has its share of the {what} on this {}",
                self.place
            )
        })
    }
}
