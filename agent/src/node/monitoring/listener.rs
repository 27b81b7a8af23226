//! The kubelet's HTTPS port. It serves the read-only endpoints to the clients that a server authorizes.

use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use shares::Pool;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::access::Reviews;
use super::{Monitor, endpoints};
use crate::instruments::Shared;
use crate::session::dial::Dialer;

const KUBELET_PORT: u16 = 10_250;
/// Shared by the clients' addresses.
const MAX_CONNECTIONS: usize = 256;
const MAX_HEAD_BYTES: usize = 32 << 10;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
/// A client's certificate is verified only at the handshake.
const CONNECTION_LIFETIME: Duration = Duration::from_hours(1);
const ACCEPT_RETRY: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Port {
    #[default]
    None,
    /// The kubelet's, or any other if a second node of this machine has that.
    Usual,
    Exactly(u16),
}

pub type SharedCertificates = Arc<Shared<Certificates>>;

/// Kept current by the program that runs the agent.
#[derive(Default)]
pub struct Certificates {
    pub tls: Option<Arc<rustls::ServerConfig>>,
    pub client: CertificateState,
    pub serving: CertificateState,
}

#[derive(Clone, Copy, Default)]
pub struct CertificateState {
    /// In Unix seconds.
    pub ends_s: Option<i64>,
    pub failed_renewals: u64,
}

pub(crate) async fn bind(port: Port, has_ipv6: bool) -> io::Result<Option<TcpListener>> {
    let any: IpAddr = if has_ipv6 {
        Ipv6Addr::UNSPECIFIED.into()
    } else {
        Ipv4Addr::UNSPECIFIED.into()
    };
    let number = match port {
        Port::None => return Ok(None),
        Port::Usual => KUBELET_PORT,
        Port::Exactly(number) => number,
    };
    match TcpListener::bind((any, number)).await {
        Err(error) if port == Port::Usual && error.kind() == io::ErrorKind::AddrInUse => {
            tracing::warn!(
                "port {number} is in use; the Node's kubeletEndpoint names the one that is used instead"
            );
            TcpListener::bind((any, 0)).await.map(Some)
        }
        bound => bound.map(Some),
    }
}

/// Never returns.
pub(crate) async fn serve(listener: TcpListener, monitor: Arc<Monitor>, dialer: Arc<dyn Dialer>) {
    let (slots, reviews, mut connections) = (
        Pool::new(MAX_CONNECTIONS),
        Arc::new(Reviews::new(dialer)),
        JoinSet::new(),
    );
    loop {
        while connections.try_join_next().is_some() {}
        let Ok((stream, client)) = listener.accept().await else {
            sleep(ACCEPT_RETRY).await;
            continue;
        };
        if let Some(slot) = slots.try_take(&client.ip().to_string(), 1) {
            let serving = serve_connection(stream, monitor.clone(), reviews.clone());
            connections.spawn(async move {
                if let Err(error) = serving.await {
                    tracing::debug!(%client, %error, "failed to serve a connection to the kubelet's port");
                }
                drop(slot);
            });
        }
    }
}

async fn serve_connection(
    stream: TcpStream,
    monitor: Arc<Monitor>,
    reviews: Arc<Reviews>,
) -> io::Result<()> {
    let tls = monitor.certificates.lock().tls.clone();
    let acceptor =
        TlsAcceptor::from(tls.ok_or_else(|| io::Error::other("the node has no certificate"))?);
    stream.set_nodelay(true)?;
    let stream = timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await??;
    let certificate = stream
        .get_ref()
        .1
        .peer_certificates()
        .and_then(|chain| Some(chain.first()?.to_vec()))
        .unwrap_or_default();
    let service = service_fn(move |request: Request<Incoming>| {
        let (monitor, reviews, certificate, (head, _)) = (
            monitor.clone(),
            reviews.clone(),
            certificate.clone(),
            request.into_parts(),
        );
        async move {
            Ok::<_, Infallible>(match reviews.check(&head, certificate).await {
                Ok(()) => endpoints::answer(&monitor, &head.method, &head.uri).await,
                Err((code, message)) => endpoints::respond(code, endpoints::TEXT, message + "\n"),
            })
        }
    });
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .max_buf_size(MAX_HEAD_BYTES);
    let mut connection = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
    if let Ok(ended) = timeout(CONNECTION_LIFETIME, &mut connection).await {
        return ended.map_err(io::Error::other);
    }
    connection.as_mut().graceful_shutdown();
    timeout(IDLE_TIMEOUT, connection)
        .await?
        .map_err(io::Error::other)
}
