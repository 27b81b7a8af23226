//! An HTTP/1.1 client for one peer. It reuses connections, and does not follow redirects.

use crate::describe;
use bytes::Bytes;
use futures::FutureExt;
use http::{Request, Response, Uri};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper_util::client::legacy::{self, connect};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tower::util::BoxCloneSyncService;

const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The pool goes on opening a connection after its request has taken another one, and so outside the caller's time limit.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// A byte stream to a peer: TCP, a tunnel through an agent, or TLS over either.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

type Connector = BoxCloneSyncService<Uri, TokioIo<Stream>, String>;

/// Clones share their connections, which close with the last clone.
#[derive(Clone)]
pub struct Client {
    pooled: legacy::Client<Connector, Full<Bytes>>,
    unpooled: legacy::Client<Connector, Full<Bytes>>,
    /// Has a weak reference for each open connection.
    open: Arc<()>,
}

impl Client {
    /// `connect` opens a connection to the peer, TLS included.
    pub fn new<F>(connect: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Box<dyn Connection>, String>> + Send + 'static,
    {
        let (connect, open) = (Arc::new(connect), Arc::new(()));
        let counter = open.clone();
        let connector = Connector::new(tower::service_fn(move |_| {
            let counter = counter.clone();
            tokio::time::timeout(CONNECT_TIMEOUT, connect()).map(move |io| {
                let io = io.map_err(|_| format!("no connection within {CONNECT_TIMEOUT:?}"))??;
                Ok(TokioIo::new(Stream {
                    io,
                    _counted: Arc::downgrade(&counter),
                }))
            })
        }));
        let mut builder = legacy::Client::builder(TokioExecutor::new());
        builder
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT);
        Self {
            pooled: builder.build(connector.clone()),
            unpooled: builder.pool_max_idle_per_host(0).build(connector),
            open,
        }
    }

    /// Idle connections and those in use.
    pub fn open_connections(&self) -> usize {
        Arc::weak_count(&self.open)
    }

    /// Sends a request with an absolute URI, and reads a body of at most `max_bytes`.
    ///
    /// The peer may have closed an idle connection just now, so a failure there is followed by one try on a new connection. The peer may
    /// then get the request twice.
    pub async fn send(
        &self,
        request: Request<Bytes>,
        max_bytes: usize,
    ) -> Result<Response<Bytes>, String> {
        let (request, may_reuse) = (request.map(Full::new), self.open_connections() > 0);
        let response = match self.pooled.request(request.clone()).await {
            Err(error) if may_reuse && !error.is_connect() => self.unpooled.request(request).await,
            response => response,
        };
        let response = response.map_err(|error| describe(error.source().unwrap_or(&error)))?;
        let (head, body) = response.into_parts();
        let body = Limited::new(body, max_bytes).collect().await;
        let body = body.map_err(|error| {
            if error.is::<LengthLimitError>() {
                format!("the answer is larger than {max_bytes} bytes")
            } else {
                format!("failed to read the answer: {error}")
            }
        })?;
        Ok(Response::from_parts(head, body.to_bytes()))
    }
}

/// A connection in the form that the pool takes.
struct Stream {
    io: Box<dyn Connection>,
    _counted: Weak<()>,
}

impl connect::Connection for Stream {
    fn connected(&self) -> connect::Connected {
        connect::Connected::new()
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context,
        buffer: &mut ReadBuf,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU8, Ordering};
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
    use tokio::time::sleep;

    /// Each connection answers two requests with its number, and closes when the third arrives.
    fn client() -> Client {
        let count = AtomicU8::new(1);
        Client::new(move || {
            let number = count.fetch_add(1, Ordering::Relaxed);
            let (near, mut far) = duplex(1024);
            tokio::spawn(async move {
                let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n{number}");
                let mut left = 2;
                while far.read(&mut [0; 1024]).await.unwrap() > 0 && left > 0 {
                    far.write_all(answer.as_bytes()).await.unwrap();
                    left -= 1;
                }
            });
            async { Ok(Box::new(near) as Box<dyn Connection>) }
        })
    }

    #[tokio::test(start_paused = true)]
    async fn connections_are_reused_and_a_broken_one_is_replaced() {
        let client = client();
        let request = Request::post("https://peer.test/")
            .body(Bytes::new())
            .unwrap();
        for (connection, open) in [("1", 1), ("1", 1), ("2", 0), ("3", 1)] {
            let body = client.send(request.clone(), 1).await.unwrap().into_body();
            sleep(Duration::from_millis(1)).await;
            assert_eq!((body, client.open_connections()), (connection.into(), open));
        }
        let error = client.send(request, 0).await.unwrap_err();
        assert_eq!(error, "the answer is larger than 0 bytes");
    }
}
