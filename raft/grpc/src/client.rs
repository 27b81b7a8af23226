//! The client, with three connections to each peer: for small calls, for bulk data, and for duplex streams.
//!
//! So a heartbeat never waits behind a snapshot or a user's stream.

use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use rustls::client::danger::ServerCertVerifier;
use seams::{ByteStream, Handler, MESSAGE_BYTES_MAX, Network, NetworkError, Peer, RefusalCode};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Request, Response};

use crate::codec::RawCodec;
use crate::duplex;
use crate::handler::Handlers;
use crate::multiplex::Multiplexer;
use crate::paths::{CALL_PATH, STREAM_PATH, path};
use crate::service::PeerService;
use crate::status::{cause, failure};
use crate::warnings::Warnings;

/// Larger bodies use the bulk connection.
const BULK_BYTES: usize = 64 << 10;
/// Larger bodies are not multiplexed, because they would fill the shared stream's flow control window.
const MULTIPLEXED_BYTES_MAX: usize = 1 << 20;
/// The most cached connections, at three per peer. Members are few, but their addresses can change.
const CONNECTIONS_MAX: usize = 64;
/// How long a connection may take to come up.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval and timeout of keep-alive pings on a connection with open calls.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// On the bulk connection, a ping waits behind the data that the socket has buffered.
const BULK_KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(15);
/// HTTP/2's default window would cost a round trip per 64 KiB.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;

/// A server's TLS credentials and trust root, as PEM.
#[derive(Clone)]
pub struct PeerTls {
    /// The cluster's CA certificate.
    pub ca: String,
    /// This server's certificate, good for client and server use.
    pub certificate: String,
    pub key: String,
}

/// Calls other servers, and takes their calls through [`TonicNetwork::service`].
pub struct TonicNetwork {
    /// Locked after `connections`.
    tls: Mutex<(ClientTlsConfig, Option<Arc<dyn ServerCertVerifier>>)>,
    connections: Mutex<Vec<Arc<Connection>>>,
    handlers: Handlers,
    warnings: Warnings,
}

/// What a connection carries.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Traffic {
    Small,
    Bulk,
    Duplex,
}

/// A connection to one peer, for one kind of traffic.
struct Connection {
    name: String,
    address: String,
    traffic: Traffic,
    channel: Channel,
    multiplexer: Multiplexer,
}

impl TonicNetwork {
    pub fn new(tls: PeerTls) -> Self {
        let tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(tls.ca))
            .identity(Identity::from_pem(tls.certificate, tls.key));
        Self {
            tls: Mutex::new((tls, None)),
            connections: Mutex::default(),
            handlers: Arc::default(),
            warnings: Warnings::default(),
        }
    }

    /// Replaces the certificate and key (PEM) and the verifier of peers. Later calls use new connections; calls in flight finish.
    pub fn set_tls(&self, certificate: &[u8], key: &[u8], verifier: Arc<dyn ServerCertVerifier>) {
        let tls = ClientTlsConfig::new().identity(Identity::from_pem(certificate, key));
        let connections = self.connections.lock();
        let mut connections = connections.unwrap_or_else(PoisonError::into_inner);
        *self.tls.lock().unwrap_or_else(PoisonError::into_inner) = (tls, Some(verifier));
        connections.clear();
    }

    /// The service for the listener to mount. It refuses calls until [`Network::serve`] has been called.
    pub fn service(&self) -> PeerService {
        PeerService {
            handlers: self.handlers.clone(),
        }
    }

    /// The cached connection to a peer. It connects on first use, and reconnects after a failure.
    fn connection(&self, to: &Peer, traffic: Traffic) -> Result<Arc<Connection>, NetworkError> {
        let mut connections = self
            .connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let known = connections.iter().find(|known| {
            known.traffic == traffic && known.address == to.address && known.name == to.name
        });
        if let Some(known) = known {
            return Ok(known.clone());
        }
        let invalid = |error: tonic::transport::Error| NetworkError::Unreachable {
            peer: to.to_string(),
            reason: cause(&error),
        };
        let (tls, verifier) = self
            .tls
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let tls = tls.domain_name(&to.name);
        let keep_alive_timeout = match traffic {
            Traffic::Bulk => BULK_KEEP_ALIVE_TIMEOUT,
            Traffic::Small | Traffic::Duplex => KEEP_ALIVE_TIMEOUT,
        };
        let endpoint = Endpoint::from_shared(format!("https://{}", to.address))
            .and_then(|endpoint| match verifier {
                Some(verifier) => endpoint.tls_config_with_verifier(tls, verifier),
                None => endpoint.tls_config(tls),
            })
            .map_err(invalid)?
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(keep_alive_timeout)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        if connections.len() >= CONNECTIONS_MAX {
            connections.clear();
        }
        let connection = Arc::new(Connection {
            name: to.name.clone(),
            address: to.address.clone(),
            traffic,
            channel: endpoint.connect_lazy(),
            multiplexer: Multiplexer::default(),
        });
        connections.push(connection.clone());
        Ok(connection)
    }
}

impl Connection {
    async fn client(&self, to: &Peer) -> Result<tonic::client::Grpc<Channel>, NetworkError> {
        let mut client = tonic::client::Grpc::new(self.channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        client
            .ready()
            .await
            .map_err(|error| NetworkError::Unreachable {
                peer: to.to_string(),
                reason: cause(&error),
            })?;
        Ok(client)
    }
}

#[async_trait]
impl Network for TonicNetwork {
    async fn call(
        &self,
        to: &Peer,
        method: &'static str,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, NetworkError> {
        check_size(to, &body)?;
        let answer = async {
            let traffic = if body.len() > BULK_BYTES {
                Traffic::Bulk
            } else {
                Traffic::Small
            };
            let connection = self.connection(to, traffic)?;
            if body.len() <= MULTIPLEXED_BYTES_MAX
                && let Some(answer) = connection
                    .multiplexer
                    .call(to, method, &body, connection.client(to))
                    .await?
            {
                return Ok(answer);
            }
            let mut client = connection.client(to).await?;
            let answer = client
                .unary(
                    Request::new(body),
                    path(CALL_PATH, method),
                    RawCodec::<Bytes>::new(),
                )
                .await;
            answer
                .map(Response::into_inner)
                .map_err(|status| failure(to, &status))
        };
        let answer = with_deadline(to, deadline, answer).await;
        if let Err(error) = &answer {
            self.warnings.failed(to, error);
        }
        answer
    }

    fn notify(&self, to: &Peer, method: &'static str, body: Bytes) -> bool {
        let connection = self.connection(to, Traffic::Small);
        body.len() <= BULK_BYTES && connection.is_ok_and(|it| it.multiplexer.notify(method, body))
    }

    async fn stream(
        &self,
        to: &Peer,
        method: &'static str,
        body: Bytes,
        deadline: Duration,
    ) -> Result<ByteStream, NetworkError> {
        check_size(to, &body)?;
        let opened = async {
            let mut client = self.connection(to, Traffic::Bulk)?.client(to).await?;
            let answer = client
                .server_streaming(
                    Request::new(body),
                    path(STREAM_PATH, method),
                    RawCodec::<Bytes>::new(),
                )
                .await;
            let chunks = answer.map_err(|status| failure(to, &status))?.into_inner();
            let to = to.clone();
            let chunks = chunks.map(move |chunk| chunk.map_err(|status| failure(&to, &status)));
            Ok(Box::pin(chunks) as ByteStream)
        };
        with_deadline(to, deadline, opened).await
    }

    async fn duplex(
        &self,
        to: &Peer,
        method: &'static str,
        outgoing: BoxStream<'static, Bytes>,
        deadline: Duration,
    ) -> Result<ByteStream, NetworkError> {
        let opened = async {
            let connection = self.connection(to, Traffic::Duplex)?;
            duplex::open(connection.client(to).await?, to, method, outgoing).await
        };
        with_deadline(to, deadline, opened).await
    }

    fn serve(&self, handler: Arc<dyn Handler>) {
        *self
            .handlers
            .write()
            .unwrap_or_else(PoisonError::into_inner) = Some(handler);
    }
}

/// Rejects an oversized message, for which tonic would reset the stream without giving the reason.
fn check_size(to: &Peer, body: &Bytes) -> Result<(), NetworkError> {
    if body.len() <= MESSAGE_BYTES_MAX {
        return Ok(());
    }
    let message = format!(
        "a message of {} bytes exceeds the limit of {MESSAGE_BYTES_MAX}",
        body.len()
    );
    Err(NetworkError::Refused {
        peer: to.to_string(),
        code: RefusalCode::Invalid,
        message,
    })
}

async fn with_deadline<T>(
    to: &Peer,
    deadline: Duration,
    answer: impl Future<Output = Result<T, NetworkError>>,
) -> Result<T, NetworkError> {
    match tokio::time::timeout(deadline, answer).await {
        Ok(answer) => answer,
        Err(_) => Err(NetworkError::TimedOut {
            peer: to.to_string(),
            after: deadline,
        }),
    }
}
