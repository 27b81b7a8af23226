//! An HTTPS server on loopback, behind a link that a test can freeze or slow down.

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use http::{Method, Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::PrivateKeyDer;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;

use crate::kubeconfig::{NamedUser, User, for_user};
use crate::rest::Client;

/// Longer than a client takes to leave a frozen server.
pub const PAUSE: Duration = Duration::from_secs(8);
/// A slow link carries this much in one `PAUSE`.
pub const LARGE_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, PartialEq)]
pub enum Link {
    Open,
    Slow,
    /// As after SIGSTOP: connections are accepted, and their bytes wait.
    Frozen,
    /// The answer to a ClientHello ends after its first bytes.
    FrozenInHandshake,
    /// As behind a load balancer that sends new connections to another server.
    FirstConnectionFrozen,
}

/// Answers with its number. Server 1 makes a `PAUSE` before its answer to `/slow`, and between the two lines of `/stream`.
pub struct FakeServer {
    number: usize,
    link: watch::Sender<Link>,
    writes: AtomicUsize,
    tls: TlsAcceptor,
}

/// Starts servers with the numbers from 1 on, and returns a client for them.
pub async fn start(count: usize) -> (Client, Vec<Arc<FakeServer>>) {
    let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(issued.signing_key.serialize_der().into());
    let mut tls = rustls::ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![issued.cert.der().clone()], key)
        .unwrap();
    tls.alpn_protocols = vec![b"h2".to_vec()];
    let tls = TlsAcceptor::from(Arc::new(tls));

    let mut servers = Vec::new();
    let mut urls = Vec::new();
    for number in 1..=count {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let server = Arc::new(FakeServer {
            number,
            link: watch::Sender::new(Link::Open),
            writes: AtomicUsize::new(0),
            tls: tls.clone(),
        });
        tokio::spawn(server.clone().accept(listener));
        servers.push(server);
        urls.push((format!("server-{number}"), url));
    }

    let user = NamedUser {
        name: "admin".to_owned(),
        user: User::default(),
    };
    let kubeconfig = for_user(user, &issued.cert.pem(), &urls);
    (Client::new(&kubeconfig, None).unwrap(), servers)
}

impl FakeServer {
    pub fn set(&self, link: Link) {
        self.link.send_replace(link);
    }

    /// The number of `POST`s that it has received whole.
    pub fn writes(&self) -> usize {
        self.writes.load(Ordering::Relaxed)
    }

    async fn accept(self: Arc<Self>, listener: TcpListener) {
        let mut is_first = true;
        while let Ok((socket, _)) = listener.accept().await {
            let (outer, inner) = tokio::io::duplex(2 * LARGE_BYTES);
            tokio::spawn(self.clone().connect(socket, outer, is_first));
            tokio::spawn(self.clone().serve(inner));
            is_first = false;
        }
    }

    async fn connect(
        self: Arc<Self>,
        mut socket: TcpStream,
        server: DuplexStream,
        is_first: bool,
    ) -> io::Result<()> {
        let link = *self.link.borrow();
        if link == Link::FrozenInHandshake {
            socket.readable().await?;
            // The header of a TLS handshake record of 122 bytes.
            socket.write_all(&[22, 3, 3, 0, 122]).await?;
            pending::<()>().await;
        }

        let (from_client, to_client) = socket.into_split();
        let (from_server, to_server) = tokio::io::split(server);
        tokio::select! {
            ended = self.carry(from_client, to_server, is_first) => ended,
            ended = self.carry(from_server, to_client, is_first) => ended,
        }
    }

    /// One direction of the link.
    async fn carry(
        &self,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
        is_first: bool,
    ) -> io::Result<()> {
        let mut links = self.link.subscribe();
        let mut buffer = vec![0; 16 << 10];
        loop {
            let count = from.read(&mut buffer).await?;
            if count == 0 {
                return Ok(());
            }

            loop {
                let link = *links.borrow_and_update();
                match link {
                    Link::Open => break,
                    Link::FirstConnectionFrozen if !is_first => break,
                    Link::Slow => {
                        sleep(PAUSE.mul_f64(count as f64 / LARGE_BYTES as f64)).await;
                        break;
                    }
                    _ => links.changed().await.unwrap(),
                }
            }
            to.write_all(&buffer[..count]).await?;
        }
    }

    async fn serve(self: Arc<Self>, stream: DuplexStream) {
        let Ok(stream) = self.tls.accept(stream).await else {
            return;
        };
        let service = service_fn(move |request: Request<Incoming>| self.clone().answer(request));
        // A client that goes away is no error.
        let _ = http2::Builder::new(TokioExecutor::new())
            .serve_connection(TokioIo::new(stream), service)
            .await;
    }

    async fn answer(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Result<Response<UnsyncBoxBody<Bytes, Infallible>>, hyper::Error> {
        let (head, body) = request.into_parts();
        body.collect().await?;
        if head.method == Method::POST {
            self.writes.fetch_add(1, Ordering::Relaxed);
        }

        let line = Bytes::from(format!("{}\n", self.number));
        let pause = if self.number == 1 {
            PAUSE
        } else {
            Duration::ZERO
        };
        let body = match head.uri.path() {
            "/slow" => {
                sleep(pause).await;
                Full::new(line).boxed_unsync()
            }
            "/stream" => {
                let frames = stream::iter([Duration::ZERO, pause]).then(move |delay| {
                    let line = line.clone();
                    async move {
                        sleep(delay).await;
                        Ok::<_, Infallible>(Frame::data(line))
                    }
                });
                StreamBody::new(frames).boxed_unsync()
            }
            "/large" => {
                Full::new(Bytes::from(line.repeat(LARGE_BYTES / line.len()))).boxed_unsync()
            }
            _ => Full::new(line).boxed_unsync(),
        };
        Ok(Response::new(body))
    }
}
