//! Tunnels to a node for exec, attach, port-forward and proxy requests: byte streams that any server can open.
//!
//! The server that holds the node's session sends `StreamOpen`, and the agent answers with a `Tunnel` call. Another server reaches it
//! by a duplex stream, whose frames the holder passes on unchanged.

use apiserver::node_streams::Tunnel;
use std::sync::Arc;
use std::time::Duration;

use agent_protocol::proto::{
    StreamOpen, TunnelAccept, TunnelFrame, TunnelPool, TunnelRequest, server_message::Kind,
    stream_open,
};
use agent_protocol::tunnel::{CHUNK_BYTES, FRAME_QUEUE, Frames, IDLE_TIMEOUT, pump, until_error};
use bytes::Bytes;
use futures::{StreamExt, stream};
use prost::Message;
use seams::{ByteStream, Refusal, RefusalCode};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;

use super::{Open, pack, unpack};
use crate::outbound::message;
use crate::{AgentIdentity, Hub};
use apiserver::node_streams::StreamError;

/// The peer method that asks the holder of a session for a tunnel. The caller's first chunk is the `TunnelRequest` and the holder's
/// first is the outcome; all others are frames.
pub const METHOD_TUNNEL: &str = "tunnel";

/// Longer than the agent waits for the runtime or the pod, so that its error is the one that is reported.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(15);
const PEER_TIMEOUT: Duration = Duration::from_secs(20);

/// A tunnel that the agent has not yet accepted.
pub(crate) struct Pending {
    to_agent: Frames,
    pub(super) outcome: oneshot::Sender<Result<Frames, StreamError>>,
}

impl Hub {
    /// A tunnel, through whichever server holds the node's session.
    pub(super) async fn open_tunnel(&self, request: TunnelRequest) -> Result<Tunnel, StreamError> {
        let permit = self.0.stream_pools.tunnel(&request);
        let permit = Arc::new(permit.map_err(StreamError::too_many)?);
        if let Some(kubelet) = self.kubelet(&request.node_name) {
            return kubelet.tunnel(request, permit).await;
        }
        let (outgoing, to_agent) = mpsc::channel(FRAME_QUEUE);
        let to_agent = ReceiverStream::new(to_agent).boxed();
        let held_here = self.sessions().contains_key(&request.node_name);
        let incoming = if held_here {
            self.tunnel_here(request, to_agent).await?
        } else {
            self.tunnel_through_peer(request, to_agent).await?
        };
        let (io, pumped) = tokio::io::duplex(CHUNK_BYTES);
        let held = permit.clone();
        tokio::spawn(async move {
            pump(pumped, incoming, outgoing, IDLE_TIMEOUT).await;
            drop(held);
        });
        Ok(Tunnel { io, permit })
    }

    async fn tunnel_through_peer(
        &self,
        request: TunnelRequest,
        to_agent: Frames,
    ) -> Result<Frames, StreamError> {
        let node = &request.node_name;
        let peer = self
            .session_holder(node)
            .map_err(|error| away(request.pool(), error.message))?;
        let opening = stream::iter([Bytes::from(request.encode_to_vec())]);
        let outgoing = opening.chain(to_agent.map(encode)).boxed();
        let network = &self.replica().seams().network;
        let chunks = network.duplex(&peer, METHOD_TUNNEL, outgoing, PEER_TIMEOUT);
        let mut chunks = chunks.await.map_err(|error| {
            away(
                request.pool(),
                format!("failed to reach node {node:?}: {error}"),
            )
        })?;
        match timeout(PEER_TIMEOUT, chunks.next()).await {
            Ok(Some(outcome)) => unpack(outcome).map(|_| decode(chunks)),
            Ok(None) | Err(_) => Err(StreamError::unavailable(format!(
                "failed to reach node {node:?}: {peer} did not answer"
            ))),
        }
    }

    /// For a peer: a tunnel through a session that is held here.
    pub async fn tunnel_for_peer(&self, mut incoming: ByteStream) -> Result<ByteStream, Refusal> {
        let opening = timeout(PEER_TIMEOUT, incoming.next()).await;
        let request = match opening {
            Ok(Some(Ok(chunk))) => TunnelRequest::decode(chunk).ok(),
            _ => None,
        };
        let invalid = || Refusal::new(RefusalCode::Invalid, "expected a TunnelRequest");
        let request = request.ok_or_else(invalid)?;
        let (outcome, frames) = match self.tunnel_here(request, decode(incoming)).await {
            Ok(frames) => (Ok(Bytes::new()), frames),
            Err(error) => (Err(error), stream::empty().boxed()),
        };
        let chunks = stream::iter([pack(outcome)]).chain(frames.map(encode));
        Ok(Box::pin(chunks.map(Ok)))
    }

    async fn tunnel_here(
        &self,
        request: TunnelRequest,
        to_agent: Frames,
    ) -> Result<Frames, StreamError> {
        let node = request.node_name.clone();
        let pool = request.pool();
        let disconnected = || away(pool, format!("the agent of node {node:?} is not connected"));
        let id = self.stream_id();
        let (outcome, accepted) = oneshot::channel();
        {
            let mut sessions = self.sessions();
            let held = sessions.get_mut(&node).ok_or_else(disconnected)?;
            let open = message(Kind::StreamOpen(StreamOpen {
                id,
                kind: Some(stream_open::Kind::Tunnel(request)),
                credit_bytes: 0,
            }));
            held.sender.try_send(open).map_err(|_| disconnected())?;
            let pending = Pending { to_agent, outcome };
            held.streams.insert(id, Open::Tunnel(pending));
        }
        let _withdraw = Withdraw {
            hub: self,
            node: &node,
            id,
        };
        match timeout(ACCEPT_TIMEOUT, accepted).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(disconnected()),
            Err(_) => Err(StreamError::unavailable(format!(
                "the agent of node {node:?} did not open the stream within {} s",
                ACCEPT_TIMEOUT.as_secs()
            ))),
        }
    }

    /// An agent's `Tunnel` call; returns the frames for the agent. `None`: the caller's own node has no such pending tunnel.
    pub fn accept_tunnel(
        &self,
        identity: &AgentIdentity,
        accept: &TunnelAccept,
        from_agent: Frames,
    ) -> Option<Frames> {
        let mut sessions = self.sessions();
        let held = sessions.get_mut(identity.node()?)?;
        if held.epoch != accept.epoch {
            return None;
        }
        match held.streams.remove(&accept.id)? {
            Open::Tunnel(pending) => {
                pending.outcome.send(Ok(from_agent)).ok()?;
                Some(pending.to_agent)
            }
            logs @ Open::Logs(_) => {
                held.streams.insert(accept.id, logs);
                None
            }
        }
    }
}

/// Removes a pending tunnel when its request ends, also if the client left.
struct Withdraw<'a> {
    hub: &'a Hub,
    node: &'a str,
    id: u64,
}

impl Drop for Withdraw<'_> {
    fn drop(&mut self) {
        if let Some(held) = self.hub.sessions().get_mut(self.node) {
            held.streams.remove(&self.id);
        }
    }
}

fn away(pool: TunnelPool, message: String) -> StreamError {
    match pool {
        TunnelPool::Streams => StreamError::unavailable(message),
        TunnelPool::Webhooks | TunnelPool::Aggregation => StreamError {
            code: StreamError::AGENT_AWAY,
            message,
        },
    }
}

fn encode(frame: TunnelFrame) -> Bytes {
    frame.encode_to_vec().into()
}

fn decode(chunks: ByteStream) -> Frames {
    until_error(chunks.map(|chunk| TunnelFrame::decode(chunk.map_err(drop)?).map_err(drop)))
}
