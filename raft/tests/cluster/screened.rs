//! A network wrapper that passes each outgoing call through an interceptor.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use seams::{ByteStream, Handler, Network, NetworkError, Peer};

#[async_trait]
pub trait Screen: Send + Sync + 'static {
    /// Records, delays or fails a call.
    async fn pass(&self, to: &Peer, method: &'static str, bytes: usize)
    -> Result<(), NetworkError>;
}

pub fn screened(inner: Arc<dyn Network>, screen: impl Screen) -> Arc<dyn Network> {
    Arc::new(Screened { inner, screen })
}

struct Screened<S> {
    inner: Arc<dyn Network>,
    screen: S,
}

#[async_trait]
impl<S: Screen> Network for Screened<S> {
    async fn call(
        &self,
        to: &Peer,
        method: &'static str,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, NetworkError> {
        self.screen.pass(to, method, body.len()).await?;
        self.inner.call(to, method, body, deadline).await
    }

    async fn stream(
        &self,
        to: &Peer,
        method: &'static str,
        body: Bytes,
        deadline: Duration,
    ) -> Result<ByteStream, NetworkError> {
        self.inner.stream(to, method, body, deadline).await
    }

    async fn duplex(
        &self,
        to: &Peer,
        method: &'static str,
        outgoing: BoxStream<'static, Bytes>,
        deadline: Duration,
    ) -> Result<ByteStream, NetworkError> {
        self.inner.duplex(to, method, outgoing, deadline).await
    }

    fn serve(&self, handler: Arc<dyn Handler>) {
        self.inner.serve(handler);
    }
}
