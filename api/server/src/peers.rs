//! What this server does for the others of its cluster, besides raft: takes proposals when it leads, hears which agents' sessions they
//! hold, reads logs from and opens tunnels to the agents whose sessions it holds, says how the members stand, what its history's digest is and how much room
//! its disk has and how far history is archived, and hears what backups read.

use crate::agents::{Hub, METHOD_LOGS, METHOD_TUNNEL, METHOD_VOUCH, WeakHub};
use async_trait::async_trait;
use bytes::Bytes;
use history::archive::{self, METHOD_ARCHIVED};
use replica::disk_space::{self, METHOD_ROOM};
use replica::hash_check::{self, METHOD_DIGEST};
use replica::log_version::{self, METHOD_LEVEL};
use replica::pins::{self, METHOD_PIN};
use replica::{
    METHOD_HAND_OVER, METHOD_PROPOSE, METHOD_PROPOSE_ALL, METHOD_PROPOSE_ONCE, METHOD_STANDING,
    Replica,
};
use seams::{ByteStream, Handler, PeerIdentity, Refusal, RefusalCode};
use std::sync::Arc;

/// Weakly held: the core's own node keeps the handler, so a strong handle would keep a server that has ended alive, raft and all.
pub(crate) struct Peers {
    hub: WeakHub,
    archiving: archive::Shown,
}

impl Peers {
    /// Answers the others from now on.
    pub fn listen(replica: &Replica, hub: &Hub, archiving: archive::Shown) {
        let peers = Arc::new(Self {
            hub: hub.downgrade(),
            archiving,
        });
        let methods = [
            METHOD_PROPOSE,
            METHOD_PROPOSE_ALL,
            METHOD_PROPOSE_ONCE,
            METHOD_VOUCH,
            METHOD_LOGS,
            METHOD_TUNNEL,
            METHOD_LEVEL,
            METHOD_STANDING,
            METHOD_HAND_OVER,
            METHOD_DIGEST,
            METHOD_ROOM,
            METHOD_PIN,
            METHOD_ARCHIVED,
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
            METHOD_PROPOSE | METHOD_PROPOSE_ALL | METHOD_PROPOSE_ONCE => {
                hub.replica().forwarded(&from.name, method, body).await
            }
            METHOD_LEVEL => Ok(log_version::answer(hub.replica())),
            METHOD_PIN => pins::told(hub.replica(), &body).await,
            METHOD_ARCHIVED => archive::told(hub.replica(), &self.archiving),
            METHOD_ROOM => Ok(disk_space::answer(hub.replica(), &body)),
            METHOD_DIGEST => {
                // It may be read from the disk, for which the log must not wait.
                let replica = hub.replica().clone();
                let answer = tokio::spawn(async move { hash_check::answer(&replica, &body) }).await;
                answer
                    .map_err(|error| Refusal::new(RefusalCode::Failed, error.to_string()))?
                    .map_err(|error| Refusal::new(RefusalCode::Invalid, error.to_string()))
            }
            METHOD_STANDING | METHOD_HAND_OVER => {
                hub.replica().asked_about_members(method, &body).await
            }
            METHOD_VOUCH => match hub.vouched(&body) {
                Ok(true) => Ok(Bytes::new()),
                Ok(false) => Err(Refusal::new(
                    RefusalCode::Unavailable,
                    "this server does not lead",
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
    Refusal::new(RefusalCode::UnknownMethod, format!("no method {method:?}"))
}
