//! Answers the calls that replicas make to each other. In the product the server package does that.

use async_trait::async_trait;
use bytes::Bytes;
use replica::clock::{self, METHOD_WALL_CLOCKS};
use replica::log_version::{self, METHOD_LOG_VERSION};
use replica::retention::peers::{self as retention, METHOD_RETENTION};
use replica::{
    METHOD_PROPOSE_ONCE, METHOD_REPLICATION_STATUS, METHOD_TRANSFER_LEADERSHIP, Replica,
};
use seams::{ByteStream, Handler, PeerIdentity, Refusal, RefusalCode};
use std::sync::{Arc, Weak};

const METHODS: [&str; 6] = [
    METHOD_PROPOSE_ONCE,
    METHOD_LOG_VERSION,
    METHOD_WALL_CLOCKS,
    METHOD_RETENTION,
    METHOD_REPLICATION_STATUS,
    METHOD_TRANSFER_LEADERSHIP,
];

/// Weak, because the replica's node owns the handler.
struct Peers(Weak<Replica>);

pub fn listen(replica: &Arc<Replica>) {
    let peers = Arc::new(Peers(Arc::downgrade(replica)));
    for method in METHODS {
        replica.node().handle(method, peers.clone());
    }
}

#[async_trait]
impl Handler for Peers {
    async fn call(&self, _: &PeerIdentity, method: &str, body: Bytes) -> Result<Bytes, Refusal> {
        let stopped = || Refusal::new(RefusalCode::Unavailable, "this server has stopped");
        let replica = self.0.upgrade().ok_or_else(stopped)?;
        match method {
            METHOD_PROPOSE_ONCE => replica.forwarded(&body),
            METHOD_LOG_VERSION => Ok(log_version::answer(&replica, &body)),
            METHOD_WALL_CLOCKS => clock::answer(&replica),
            METHOD_RETENTION => Ok(retention::answer(&replica)),
            METHOD_REPLICATION_STATUS | METHOD_TRANSFER_LEADERSHIP => {
                replica.serve_leadership_call(method, &body).await
            }
            other => Err(Refusal::new(RefusalCode::UnknownMethod, other)),
        }
    }

    async fn stream(
        &self,
        _: &PeerIdentity,
        method: &str,
        _: Bytes,
    ) -> Result<ByteStream, Refusal> {
        Err(Refusal::new(RefusalCode::UnknownMethod, method))
    }
}
