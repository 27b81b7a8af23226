//! A network wrapper that passes each outgoing call through an interceptor.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use seams::{ByteStream, Handler, Network, NetworkError, Peer};

#[async_trait]
pub trait Interceptor: Send + Sync + 'static {
    /// Records, delays or fails a call.
    async fn intercept(
        &self,
        to: &Peer,
        method: &'static str,
        bytes: usize,
    ) -> Result<(), NetworkError>;
}

pub fn intercepted(inner: Arc<dyn Network>, interceptor: impl Interceptor) -> Arc<dyn Network> {
    Arc::new(Intercepted { inner, interceptor })
}

struct Intercepted<S> {
    inner: Arc<dyn Network>,
    interceptor: S,
}

#[async_trait]
impl<S: Interceptor> Network for Intercepted<S> {
    async fn call(
        &self,
        to: &Peer,
        method: &'static str,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, NetworkError> {
        self.interceptor.intercept(to, method, body.len()).await?;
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
