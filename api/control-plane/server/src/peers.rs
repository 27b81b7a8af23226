//! Dispatches the calls of other servers, apart from Raft's own: forwarded proposals, session liveness, logs, tunnels, nodes' usage, leadership,
//! log and program versions, backup pins and the archive's position.

use crate::members::builds::{self, METHOD_BUILD};
use apiserver::access_log::flush::{self, METHOD_FLUSH_ACCESSES};
use archive::METHOD_ARCHIVED;
use async_trait::async_trait;
use bytes::Bytes;
use nodes::{Hub, METHOD_LOGS, METHOD_SESSION_LIVENESS, METHOD_TUNNEL, METHOD_USAGE, WeakHub};
use replica::clock::{self, METHOD_WALL_CLOCKS};
use replica::log_version::{self, METHOD_LOG_VERSION};
use replica::membership::moves::{self, METHOD_MOVED};
use replica::pins::{self, METHOD_PIN};
use replica::retention::peers::{self as retention, METHOD_RETENTION};
use replica::{
    METHOD_PROPOSE_ONCE, METHOD_REPLICATION_STATUS, METHOD_TRANSFER_LEADERSHIP, Replica,
};
use seams::{ByteStream, Handler, PeerIdentity, Refusal, RefusalCode};
use std::sync::Arc;

/// Weakly held: the core's own node keeps the handler, so a strong handle would keep a server that has ended alive, raft and all.
pub(crate) struct Peers {
    hub: WeakHub,
    archiving: archive::SharedStatus,
}

impl Peers {
    /// Answers the others from now on.
    pub fn listen(replica: &Replica, hub: &Hub, archiving: archive::SharedStatus) {
        let peers = Arc::new(Self {
            hub: hub.downgrade(),
            archiving,
        });
        let methods = [
            METHOD_PROPOSE_ONCE,
            METHOD_SESSION_LIVENESS,
            METHOD_LOGS,
            METHOD_TUNNEL,
            METHOD_USAGE,
            METHOD_LOG_VERSION,
            METHOD_REPLICATION_STATUS,
            METHOD_TRANSFER_LEADERSHIP,
            METHOD_PIN,
            METHOD_RETENTION,
            METHOD_ARCHIVED,
            METHOD_BUILD,
            METHOD_WALL_CLOCKS,
            METHOD_MOVED,
            METHOD_FLUSH_ACCESSES,
        ];
        for method in methods {
            replica.node().handle(method, peers.clone());
        }
    }

    fn hub(&self) -> Result<Hub, Refusal> {
        let ended = || Refusal::new(RefusalCode::Unavailable, "this server has stopped");
        self.hub.upgrade().ok_or_else(ended)
    }
}

#[async_trait]
impl Handler for Peers {
    async fn call(&self, from: &PeerIdentity, method: &str, body: Bytes) -> Result<Bytes, Refusal> {
        let hub = self.hub()?;
        match method {
            METHOD_PROPOSE_ONCE => hub.replica().forwarded(&body),
            METHOD_LOG_VERSION => Ok(log_version::answer(hub.replica(), &body)),
            METHOD_WALL_CLOCKS => clock::answer(hub.replica()),
            METHOD_MOVED => moves::answer(hub.replica(), &from.name, &body).await,
            METHOD_FLUSH_ACCESSES => flush::answer(hub.registry().access_log()).await,
            METHOD_BUILD => Ok(builds::answer()),
            METHOD_PIN => pins::answer(hub.replica(), &body).await,
            METHOD_RETENTION => Ok(retention::answer(hub.replica())),
            METHOD_ARCHIVED => archive::serve_status(hub.replica(), &self.archiving),
            METHOD_REPLICATION_STATUS | METHOD_TRANSFER_LEADERSHIP => {
                hub.replica().serve_leadership_call(method, &body).await
            }
            METHOD_SESSION_LIVENESS => match hub.receive_liveness(&body) {
                Ok(true) => Ok(Bytes::new()),
                Ok(false) => Err(Refusal::new(
                    RefusalCode::Unavailable,
                    "this server is not the leader",
                )),
                Err(error) => Err(Refusal::new(RefusalCode::Invalid, error.to_string())),
            },
            other => Err(unknown(other)),
        }
    }

    async fn stream(
        &self,
        _from: &PeerIdentity,
        method: &str,
        body: Bytes,
    ) -> Result<ByteStream, Refusal> {
        match method {
            METHOD_USAGE => self.hub()?.usage_for_peer(&body),
            METHOD_LOGS => self
                .hub()?
                .logs_for_peer(&body)
                .await
                .map_err(|error| Refusal::new(RefusalCode::Invalid, error)),
            other => Err(unknown(other)),
        }
    }

    async fn duplex(
        &self,
        _from: &PeerIdentity,
        method: &str,
        incoming: ByteStream,
    ) -> Result<ByteStream, Refusal> {
        match method {
            METHOD_TUNNEL => self.hub()?.tunnel_for_peer(incoming).await,
            other => Err(unknown(other)),
        }
    }
}

fn unknown(method: &str) -> Refusal {
    Refusal::new(
        RefusalCode::UnknownMethod,
        format!("unknown method {method:?}"),
    )
}
