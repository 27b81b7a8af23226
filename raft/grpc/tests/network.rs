//! The real network between two ends: mutual TLS over loopback, through one listener that mounts the peer service.

#![allow(clippy::unwrap_used, reason = "a test, helpers included")]

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use raft_grpc::{PEER_PATH_PREFIX, PeerTls, TonicNetwork};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair,
};
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use rustls::server::WebPkiClientVerifier;
use seams::{ByteStream, Handler, Network, NetworkError, Peer, PeerIdentity, Refusal, RefusalCode};
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};
use tokio_rustls::TlsAcceptor;

const TIMEOUT: Duration = Duration::from_secs(10);

/// A CA that issues server certificates.
struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(
            CertifiedIssuer::self_signed(
                params,
                KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
            )
            .unwrap(),
        )
    }

    fn sign(&self, name: &str) -> PeerTls {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params =
            CertificateParams::new(vec![name.to_owned(), "127.0.0.1".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let certificate = params.signed_by(&key, &self.0).unwrap();
        PeerTls {
            ca: self.0.pem(),
            certificate: certificate.pem(),
            key: key.serialize_pem(),
        }
    }
}

static HELD: AtomicUsize = AtomicUsize::new(0);

/// A guard that counts the running calls.
struct Held;

impl Held {
    fn new() -> Self {
        HELD.fetch_add(1, Ordering::Relaxed);
        Self
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        HELD.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A handler whose behaviour is selected by the method name.
struct TestHandler;

#[async_trait]
impl Handler for TestHandler {
    async fn call(&self, from: &PeerIdentity, method: &str, body: Bytes) -> Result<Bytes, Refusal> {
        match method {
            "echo" => Ok(body),
            "who" => Ok(Bytes::from(from.name.clone())),
            "busy" => Err(Refusal::new(RefusalCode::Busy, "too much")),
            "unavailable" => Err(Refusal::new(RefusalCode::Unavailable, "not now")),
            // Runs until it is cancelled.
            "held" => {
                let held = Held::new();
                tokio::time::sleep(TIMEOUT).await;
                drop(held);
                Ok(body)
            }
            "held-now" => Ok(HELD.load(Ordering::Relaxed).to_string().into()),
            "slow" => {
                tokio::time::sleep(TIMEOUT).await;
                Ok(body)
            }
            _ => Err(Refusal::new(RefusalCode::UnknownMethod, method)),
        }
    }

    async fn stream(
        &self,
        _: &PeerIdentity,
        method: &str,
        body: Bytes,
    ) -> Result<ByteStream, Refusal> {
        match method {
            "thrice" => Ok(Box::pin(futures::stream::iter(vec![Ok(body); 3]))),
            _ => Err(Refusal::new(RefusalCode::UnknownMethod, method)),
        }
    }

    async fn duplex(
        &self,
        from: &PeerIdentity,
        method: &str,
        incoming: ByteStream,
    ) -> Result<ByteStream, Refusal> {
        let name = futures::stream::iter([Ok(Bytes::from(from.name.clone()))]);
        match method {
            "echo-then-who" => Ok(Box::pin(incoming.chain(name))),
            _ => Err(Refusal::new(RefusalCode::UnknownMethod, method)),
        }
    }
}

fn certificates(pem: &str) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<_, _>>()
        .unwrap()
}

fn acceptor(tls: &PeerTls) -> TlsAcceptor {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates(&tls.ca));
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone())
        .build()
        .unwrap();
    let key = PrivateKeyDer::from_pem_slice(tls.key.as_bytes()).unwrap();
    let mut config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier)
        .with_single_cert(certificates(&tls.certificate), key)
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    TlsAcceptor::from(Arc::new(config))
}

/// Starts a listener like a server's: mutual TLS in front of the peer service.
async fn listen(
    network: &TonicNetwork,
    tls: &PeerTls,
    at: SocketAddr,
    known: bool,
) -> (SocketAddr, JoinHandle<()>) {
    let acceptor = acceptor(tls);
    let listener = TcpListener::bind(at).await.unwrap();
    let address = listener.local_addr().unwrap();
    let service = network.service();
    let task = tokio::spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            let (socket, _) = listener.accept().await.unwrap();
            let (acceptor, service) = (acceptor.clone(), service.clone());
            connections.spawn(async move {
                let Ok(socket) = acceptor.accept(socket).await else {
                    return;
                };
                let answer = hyper::service::service_fn(
                    move |mut request: hyper::Request<hyper::body::Incoming>| {
                        assert!(request.uri().path().starts_with(PEER_PATH_PREFIX));
                        if known {
                            request.extensions_mut().insert(PeerIdentity {
                                name: "server-1".to_owned(),
                            });
                        }
                        tower::ServiceExt::oneshot(service.clone(), request)
                    },
                );
                // Some cases break the connection on purpose.
                let _ = auto::Builder::new(TokioExecutor::new())
                    .serve_connection(TokioIo::new(socket), answer)
                    .await;
            });
        }
    });
    (address, task)
}

fn any_port() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 0))
}

fn peer(name: &str, address: SocketAddr) -> Peer {
    Peer {
        id: 2,
        name: name.to_owned(),
        address: address.to_string(),
    }
}

fn refusal(result: Result<Bytes, NetworkError>) -> RefusalCode {
    match result {
        Err(NetworkError::Refused { code, .. }) => code,
        other => panic!("{other:?}"),
    }
}

fn network_with(tls: PeerTls) -> TonicNetwork {
    TonicNetwork::new(tls)
}

#[tokio::test]
async fn calls_and_streams_work_and_failures_are_typed() {
    let authority = Authority::new();
    let one = network_with(authority.sign("server-1"));
    let (tls, network) = (
        authority.sign("server-2"),
        network_with(authority.sign("server-2")),
    );
    let (address, _task) = listen(&network, &tls, any_port(), true).await;
    let two = peer("server-2", address);
    let call = async |method, body: Bytes| one.call(&two, method, body, TIMEOUT).await;

    // No handler is registered yet.
    assert_eq!(
        refusal(call("echo", Bytes::new()).await),
        RefusalCode::Unavailable
    );
    network.serve(Arc::new(TestHandler));

    assert_eq!(
        call("echo", Bytes::from_static(b"as it is")).await.unwrap(),
        "as it is"
    );
    assert_eq!(call("echo", Bytes::new()).await.unwrap(), "");
    assert_eq!(call("who", Bytes::new()).await.unwrap(), "server-1");
    // A message well above the largest log entry passes, and one above the limit does not.
    let large = Bytes::from(vec![7; 15 << 20]);
    assert_eq!(call("echo", large.clone()).await.unwrap(), large);
    assert_eq!(
        refusal(call("echo", Bytes::from(vec![7; 17 << 20])).await),
        RefusalCode::Invalid
    );
    assert_eq!(
        call("echo", large.slice(..9)).await.unwrap(),
        large.slice(..9),
        "the connection still works"
    );

    assert_eq!(refusal(call("busy", Bytes::new()).await), RefusalCode::Busy);
    assert_eq!(
        refusal(call("unavailable", Bytes::new()).await),
        RefusalCode::Unavailable
    );
    assert_eq!(
        refusal(call("unknown", Bytes::new()).await),
        RefusalCode::UnknownMethod
    );
    let late = one
        .call(&two, "slow", Bytes::new(), Duration::from_millis(50))
        .await;
    assert!(
        matches!(late, Err(NetworkError::TimedOut { .. })),
        "{late:?}"
    );

    let chunks = one
        .stream(&two, "thrice", Bytes::from_static(b"chunk"), TIMEOUT)
        .await
        .unwrap();
    let chunks: Vec<_> = chunks.collect().await;
    assert_eq!(chunks, vec![Ok(Bytes::from_static(b"chunk")); 3]);
    assert!(
        one.stream(&two, "unknown", Bytes::new(), TIMEOUT)
            .await
            .is_err()
    );

    // A duplex stream answers while it is written to, and goes on after the caller's direction has ended.
    let (sender, outgoing) = futures::channel::mpsc::unbounded();
    let opening = one.duplex(&two, "echo-then-who", outgoing.boxed(), TIMEOUT);
    let mut chunks = opening.await.unwrap();
    for chunk in [Bytes::from("first"), Bytes::from(vec![7; 3 << 20])] {
        sender.unbounded_send(chunk.clone()).unwrap();
        assert_eq!(chunks.next().await, Some(Ok(chunk)));
    }
    drop(sender);
    let rest: Vec<_> = chunks.collect().await;
    assert_eq!(rest, [Ok(Bytes::from("server-1"))]);
    let silent = futures::stream::pending().boxed();
    let unknown = one.duplex(&two, "unknown", silent, TIMEOUT).await;
    assert_eq!(
        refusal(unknown.map(|_| Bytes::new())),
        RefusalCode::UnknownMethod
    );
}

#[tokio::test]
async fn many_calls_run_concurrently() {
    let authority = Authority::new();
    let one = network_with(authority.sign("server-1"));
    let tls = authority.sign("server-2");
    let network = network_with(tls.clone());
    network.serve(Arc::new(TestHandler));
    let (address, _task) = listen(&network, &tls, any_port(), true).await;
    let two = peer("server-2", address);
    let call = async |method, body: Bytes, deadline| one.call(&two, method, body, deadline).await;

    // More calls than one stream allows, with sizes for both connections, alongside some that time out.
    let held = (0..5).map(|_| call("held", Bytes::new(), TIMEOUT / 2));
    let held = futures::future::join_all(held);
    let echoed = (0..2_000_usize).map(async |number| {
        let body = Bytes::from(vec![number as u8; number * number % 100_000]);
        let answer = call("echo", body.clone(), TIMEOUT).await;
        assert!(answer == Ok(body), "{number}");
    });
    // Behind the echoes, the count could arrive only after the held calls have timed out.
    let others = async {
        until_held(&call, "5").await;
        futures::future::join_all(echoed).await
    };
    let (late, _) = futures::future::join(held, others).await;
    for late in late {
        assert!(
            matches!(late, Err(NetworkError::TimedOut { .. })),
            "{late:?}"
        );
    }
    // The calls that timed out are cancelled on the peer.
    until_held(&call, "0").await;
}

/// Waits until `wanted` calls are running on the peer.
async fn until_held<C>(call: &C, wanted: &str)
where
    C: AsyncFn(&'static str, Bytes, Duration) -> Result<Bytes, NetworkError>,
{
    for _ in 0..400 {
        if call("held-now", Bytes::new(), TIMEOUT).await.unwrap() == wanted {
            return;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    panic!("{wanted} calls never ran");
}

#[tokio::test]
async fn a_server_that_comes_back_is_reached_again() {
    let authority = Authority::new();
    let one = network_with(authority.sign("server-1"));
    let tls = authority.sign("server-2");
    let network = network_with(tls.clone());
    network.serve(Arc::new(TestHandler));
    let (address, task) = listen(&network, &tls, any_port(), true).await;
    let two = peer("server-2", address);
    one.call(&two, "echo", Bytes::new(), TIMEOUT).await.unwrap();

    task.abort();
    assert!(task.await.unwrap_err().is_cancelled());
    let gone = one.call(&two, "echo", Bytes::new(), TIMEOUT).await;
    assert!(
        matches!(gone, Err(NetworkError::Unreachable { .. })),
        "{gone:?}"
    );

    let (_, _again) = listen(&network, &tls, address, true).await;
    assert_eq!(
        one.call(&two, "echo", Bytes::from_static(b"again"), TIMEOUT)
            .await
            .unwrap(),
        "again"
    );
}

#[tokio::test]
async fn only_servers_of_the_cluster_talk_to_each_other() {
    let authority = Authority::new();
    let tls = authority.sign("server-2");
    let network = network_with(tls.clone());
    network.serve(Arc::new(TestHandler));
    let (address, _known) = listen(&network, &tls, any_port(), true).await;
    let (unknown_address, _unknown) = listen(&network, &tls, any_port(), false).await;

    let one = network_with(authority.sign("server-1"));
    let stranger = network_with(PeerTls {
        ca: authority.0.pem(),
        ..Authority::new().sign("server-1")
    });
    let wrong_ca = network_with(PeerTls {
        ca: Authority::new().0.pem(),
        ..authority.sign("server-1")
    });
    let check = async |network: &TonicNetwork, to: Peer, reached: bool| {
        let answer = network.call(&to, "echo", Bytes::new(), TIMEOUT).await;
        match (reached, &answer) {
            (true, Ok(_)) | (false, Err(NetworkError::Unreachable { .. })) => {}
            _ => panic!("{to}: {answer:?}"),
        }
    };
    check(&one, peer("server-2", address), true).await;
    // The server at this address has another name.
    check(&one, peer("server-3", address), false).await;
    // The server does not trust the client's CA, and then the reverse.
    check(&stranger, peer("server-2", address), false).await;
    check(&wrong_ca, peer("server-2", address), false).await;
    // The listener did not identify the caller as a server.
    let refused = one
        .call(
            &peer("server-2", unknown_address),
            "echo",
            Bytes::new(),
            TIMEOUT,
        )
        .await;
    assert_eq!(refusal(refused), RefusalCode::Forbidden);
}

/// Sends each body to the test, and echoes it.
struct Recorder(tokio::sync::mpsc::UnboundedSender<Bytes>);

#[async_trait]
impl Handler for Recorder {
    async fn call(&self, _: &PeerIdentity, _: &str, body: Bytes) -> Result<Bytes, Refusal> {
        self.0.send(body.clone()).unwrap();
        Ok(body)
    }

    async fn stream(
        &self,
        _: &PeerIdentity,
        method: &str,
        _: Bytes,
    ) -> Result<ByteStream, Refusal> {
        Err(Refusal::new(RefusalCode::UnknownMethod, method))
    }
}

#[tokio::test]
async fn a_notification_needs_an_open_stream_and_answers_no_call() {
    let authority = Authority::new();
    let one = network_with(authority.sign("server-1"));
    let network = network_with(authority.sign("server-2"));
    let (sender, mut received) = tokio::sync::mpsc::unbounded_channel();
    network.serve(Arc::new(Recorder(sender)));
    let tls = authority.sign("server-2");
    let (address, _task) = listen(&network, &tls, any_port(), true).await;
    let two = peer("server-2", address);
    for is_open in [false, true] {
        assert_eq!(one.notify(&two, "hear", "notice".into()), is_open);
        let answer = one.call(&two, "hear", "call".into(), TIMEOUT).await;
        assert_eq!(answer.unwrap(), "call");
    }
    let heard = Vec::from_iter(std::iter::from_fn(|| received.try_recv().ok()));
    assert_eq!(heard, ["call", "notice", "call"]);
}

#[tokio::test]
async fn calls_arrive_once_and_get_their_own_answers() {
    // The first call opens the stream, and the rest overflow its queue.
    let count = 3_000_u32;
    let authority = Authority::new();
    let one = network_with(authority.sign("server-1"));
    let network = network_with(authority.sign("server-2"));
    let (sender, mut received) = tokio::sync::mpsc::unbounded_channel();
    network.serve(Arc::new(Recorder(sender)));
    let tls = authority.sign("server-2");
    let (address, _task) = listen(&network, &tls, any_port(), true).await;
    let two = peer("server-2", address);
    let body = |number: u32| Bytes::copy_from_slice(&number.to_be_bytes());
    let calls = (0..count).map(async |number| {
        assert_eq!(
            one.call(&two, "hear", body(number), TIMEOUT).await.unwrap(),
            body(number)
        )
    });
    futures::future::join_all(calls).await;
    let answer = one.call(&two, "hear", body(count), TIMEOUT).await;
    assert_eq!(answer.unwrap(), body(count));
    let mut all = Vec::new();
    for _ in 0..=count {
        all.extend(
            tokio::time::timeout(TIMEOUT, received.recv())
                .await
                .unwrap(),
        );
    }
    all.sort();
    assert!(all.into_iter().eq((0..=count).map(body)));
}
