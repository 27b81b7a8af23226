//! Sends calls to a member's new address. The membership cannot record it until a majority has found each other again.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use seams::{ByteStream, Handler, Network, NetworkError, Peer};

use crate::types::NodeId;

pub(crate) struct Redirecting {
    inner: Arc<dyn Network>,
    moved: RwLock<BTreeMap<NodeId, Peer>>,
}

impl Redirecting {
    pub(crate) fn new(inner: Arc<dyn Network>) -> Arc<Self> {
        Arc::new(Self {
            inner,
            moved: RwLock::default(),
        })
    }

    pub(crate) fn redirect(&self, to: Peer) {
        self.moved
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(to.id, to);
    }

    fn moved(&self, peer: &Peer) -> Option<Peer> {
        self.moved
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .get(&peer.id)
            .cloned()
    }
}

#[async_trait]
impl Network for Redirecting {
    async fn call(
        &self,
        to: &Peer,
        method: &'static str,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, NetworkError> {
        let moved = self.moved(to);
        self.inner
            .call(moved.as_ref().unwrap_or(to), method, body, deadline)
            .await
    }

    fn notify(&self, to: &Peer, method: &'static str, body: Bytes) -> bool {
        let moved = self.moved(to);
        self.inner
            .notify(moved.as_ref().unwrap_or(to), method, body)
    }

    async fn stream(
        &self,
        to: &Peer,
        method: &'static str,
        body: Bytes,
        deadline: Duration,
    ) -> Result<ByteStream, NetworkError> {
        let moved = self.moved(to);
        self.inner
            .stream(moved.as_ref().unwrap_or(to), method, body, deadline)
            .await
    }

    async fn duplex(
        &self,
        to: &Peer,
        method: &'static str,
        outgoing: BoxStream<'static, Bytes>,
        deadline: Duration,
    ) -> Result<ByteStream, NetworkError> {
        let moved = self.moved(to);
        self.inner
            .duplex(moved.as_ref().unwrap_or(to), method, outgoing, deadline)
            .await
    }

    fn serve(&self, handler: Arc<dyn Handler>) {
        self.inner.serve(handler);
    }
}
