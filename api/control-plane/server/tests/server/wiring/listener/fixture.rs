//! Starts a server with an authority of its own, and makes clients for it.

use crate::harness::{Place, config};
use bytes::Bytes;
use http::{Request, Response, request::Builder};
use http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use raft_grpc::PeerTls;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls_pki_types::PrivateKeyDer;
use seams::MemoryHub;
use security::authority::SERVERS_GROUP;
use serde_json::{Value, json};
use server::config::{Config, Member};
use server::listener::{Limits, bind};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_util::sync::CancellationToken;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

/// A certificate's common name and organization; None for no certificate.
pub type Who = Option<(&'static str, &'static str)>;
pub const ADMIN: Who = Some(("admin", "system:masters"));

/// Limits under which nothing times out during a test.
pub fn limits() -> Limits {
    let long = Duration::from_secs(600);
    Limits {
        handshake_timeout: long,
        first_request_timeout: long,
        ..Limits::of_process()
    }
}

pub struct Server {
    pub address: SocketAddr,
    pub authority: CertifiedIssuer<'static, KeyPair>,
    /// The address of the servers that join. Nothing answers there.
    joiner: TcpListener,
    /// Cancelling it stops the server.
    pub stop: CancellationToken,
    _directory: tempfile::TempDir,
}

impl Server {
    pub async fn start(limits: Limits) -> Self {
        Self::start_with(limits, &|_| {}).await.unwrap()
    }

    /// Fails with the server's error if it does not start.
    pub async fn start_with(
        limits: Limits,
        configure: &(dyn Fn(&mut Config) + Sync),
    ) -> Result<Self, String> {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str, text: String| {
            let path = directory.path().join(name);
            std::fs::write(&path, text).unwrap();
            path
        };
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let ca_key = file("ca.key", key.serialize_pem());
        let authority = CertifiedIssuer::self_signed(params, key).unwrap();
        let (certificate, key) = issue(&authority, "server-1", SERVERS_GROUP);
        let socket = bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        let data_dir = directory.path().join("data");
        std::fs::create_dir(&data_dir).unwrap();
        let mut config = Config {
            listen: address,
            advertise: address.to_string(),
            initial_cluster: vec![Member {
                name: "server-1".to_owned(),
                address: address.to_string(),
            }],
            ca: file("ca.crt", authority.pem()),
            ca_key: Some(ca_key),
            cert: file("server.crt", certificate.pem()),
            key: file("server.key", key.serialize_pem()),
            ..config(
                Place::first("server-1", &[], &MemoryHub::default()),
                &data_dir,
            )
        };
        configure(&mut config);
        let stop = CancellationToken::new();
        let stopped = stop.clone().cancelled_owned();
        let running = tokio::spawn(server::server::run_on(
            socket,
            move || limits,
            config,
            stopped,
        ));
        let server = Self {
            address,
            authority,
            joiner: bind(([127, 0, 0, 1], 0).into()).unwrap(),
            stop,
            _directory: directory,
        };
        let admin = issue(&server.authority, "admin", "system:masters");
        for _ in 0..200 {
            if running.is_finished() {
                return Err(running.await.unwrap().unwrap_err().to_string());
            }
            if let Ok(stream) = server.tls_showing(Some(&admin)).await {
                let mut client = Client::on(stream).await;
                if client.send(Request::get("/readyz"), "").await.0 == 200 {
                    return Ok(server);
                }
            }
            sleep(Duration::from_millis(100)).await;
        }
        panic!("the server did not become ready");
    }

    pub async fn tls(&self, who: Who) -> TlsStream<TcpStream> {
        let pair = who.map(|(name, organization)| issue(&self.authority, name, organization));
        self.tls_showing(pair.as_ref()).await.unwrap()
    }

    pub async fn tls_showing(
        &self,
        pair: Option<&(rcgen::Certificate, KeyPair)>,
    ) -> std::io::Result<TlsStream<TcpStream>> {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(self.authority.der().clone()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let config = match pair {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
                let chain = vec![certificate.der().clone()];
                builder.with_client_auth_cert(chain, key).unwrap()
            }
        };
        let stream = TcpStream::connect(self.address).await?;
        let connector = TlsConnector::from(Arc::new(config));
        let name = "server-1".try_into().unwrap();
        connector.connect(name, stream).await
    }

    pub async fn http2(&self, who: Who) -> Client {
        Client::on(self.tls(who).await).await
    }

    pub async fn channel(&self, name: &str, organization: &str) -> Channel {
        let (certificate, key) = issue(&self.authority, name, organization);
        let tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(self.authority.pem()))
            .identity(Identity::from_pem(certificate.pem(), key.serialize_pem()))
            .domain_name("server-1");
        let endpoint = Endpoint::from_shared(format!("https://{}", self.address)).unwrap();
        endpoint.tls_config(tls).unwrap().connect().await.unwrap()
    }

    pub async fn post(&self, who: Who, path: &str, body: Value) -> (u16, Value) {
        let request = Request::post(path).header("content-type", "application/json");
        let mut client = self.http2(who).await;
        client.send(request, &body.to_string()).await
    }

    /// Adds a learner that never runs, and returns the certificate that it gets for its token.
    pub async fn join(&self, name: &str) -> PeerTls {
        let address = self.joiner.local_addr().unwrap().to_string();
        let member = json!({"name": name, "address": address});
        let (code, added) = self.post(ADMIN, "/reckon/v1/members", member).await;
        assert_eq!(code, 201, "{added}");
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let request = CertificateParams::default().serialize_request(&key);
        let request = request.unwrap().pem().unwrap();
        let body = json!({"token": added["token"], "certificateRequest": request});
        let (code, joined) = self.post(None, "/reckon/v1/join", body).await;
        assert_eq!(code, 200, "{joined}");
        PeerTls {
            ca: self.authority.pem(),
            certificate: joined["certificate"].as_str().unwrap().to_owned(),
            key: key.serialize_pem(),
        }
    }
}

pub fn issue(
    authority: &CertifiedIssuer<'static, KeyPair>,
    name: &str,
    organization: &str,
) -> (rcgen::Certificate, KeyPair) {
    let mut params = CertificateParams::new(["server-1".to_owned()]).unwrap();
    let subject = &mut params.distinguished_name;
    subject.push(DnType::CommonName, name);
    subject.push(DnType::OrganizationName, organization);
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    (params.signed_by(&key, authority).unwrap(), key)
}

type Body = UnsyncBoxBody<Bytes, Infallible>;

/// One HTTP/2 connection.
pub struct Client {
    sender: http2::SendRequest<Body>,
    /// Ends with the connection.
    pub closed: JoinHandle<()>,
}

impl Client {
    pub async fn on(stream: TlsStream<TcpStream>) -> Self {
        let (sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream))
            .await
            .unwrap();
        let closed = tokio::spawn(async { drop(connection.await) });
        Self { sender, closed }
    }

    async fn request(&mut self, request: Builder, body: Body) -> Response<Incoming> {
        let uri = format!("https://server-1{}", request.uri_ref().unwrap());
        let request = request.uri(uri).body(body).unwrap();
        let answer = timeout(Duration::from_secs(30), self.sender.send_request(request));
        answer.await.unwrap().unwrap()
    }

    pub async fn open(&mut self, request: Builder, body: &str) -> Response<Incoming> {
        let body = Full::new(Bytes::from(body.to_owned()));
        self.request(request, body.boxed_unsync()).await
    }

    pub async fn send(&mut self, request: Builder, body: &str) -> (u16, Value) {
        let (head, body) = self.open(request, body).await.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        let body = serde_json::from_slice(&body).unwrap_or_default();
        (head.status.as_u16(), body)
    }

    /// A POST whose body never comes.
    pub async fn stall(&mut self, path: &str) -> Response<Incoming> {
        let frames = futures::stream::pending::<Result<http_body::Frame<Bytes>, Infallible>>();
        let body = StreamBody::new(frames).boxed_unsync();
        self.request(Request::post(path), body).await
    }
}

pub async fn is_closed_within(stream: &mut (impl AsyncRead + Unpin), wait: Duration) -> bool {
    let mut rest = Vec::new();
    timeout(wait, stream.read_to_end(&mut rest)).await.is_ok()
}
