//! Holds the RPC handler while the node runs, and refuses calls after it has stopped.

use std::sync::{Arc, PoisonError, RwLock};

use async_trait::async_trait;
use bytes::Bytes;
use seams::{ByteStream, Handler, PeerIdentity, Refusal, RefusalCode};

use super::rpc_handler::RpcHandler;

/// Forwards calls to [`RpcHandler`] until the node stops. It is closed and never unregistered, because a restarted node may already have
/// registered its own handler on the same network.
pub(crate) struct HandlerSlot(RwLock<Option<Arc<RpcHandler>>>);

impl HandlerSlot {
    pub(crate) fn new(handler: RpcHandler) -> Arc<Self> {
        Arc::new(Self(RwLock::new(Some(Arc::new(handler)))))
    }

    pub(crate) fn close(&self) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = None;
    }

    fn get(&self) -> Result<Arc<RpcHandler>, Refusal> {
        let handler = self
            .0
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        handler.ok_or_else(|| Refusal::new(RefusalCode::Unavailable, "this server has stopped"))
    }
}

#[async_trait]
impl Handler for HandlerSlot {
    async fn call(&self, from: &PeerIdentity, method: &str, body: Bytes) -> Result<Bytes, Refusal> {
        self.get()?.call(from, method, body).await
    }

    async fn stream(
        &self,
        from: &PeerIdentity,
        method: &str,
        body: Bytes,
    ) -> Result<ByteStream, Refusal> {
        self.get()?.stream(from, method, body).await
    }

    async fn duplex(
        &self,
        from: &PeerIdentity,
        method: &str,
        incoming: ByteStream,
    ) -> Result<ByteStream, Refusal> {
        self.get()?.duplex(from, method, incoming).await
    }
}
