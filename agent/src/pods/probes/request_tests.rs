//! Tests single probes and hooks against servers on the loopback address and the fake runtime.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::request::probe;
use super::{Target, run_hook};
use crate::runtime::RuntimeError;
use crate::runtime::fake::FakeRuntime;

fn target(runtime: Arc<FakeRuntime>, port: u16) -> Target {
    let spec = json!({"env": [{"name": "A", "value": "x"}], "ports": [{"name": "web", "containerPort": port}]});
    Target {
        container_id: "c".into(),
        spec: serde_json::from_value(spec).unwrap(),
        ip: "127.0.0.1".into(),
        runtime,
    }
}

async fn check(target: &Target, mut spec: Value, expected: &str) {
    spec["timeoutSeconds"] = json!(10);
    let found = probe(target, &serde_json::from_value(spec.clone()).unwrap()).await;
    let found = format!("{found:?}").replace('\\', "");
    let matches = expected.split('…').all(|part| found.contains(part));
    assert!(matches, "{spec}: {found}");
}

async fn web(request: Request<Incoming>) -> Result<http::Response<Full<Bytes>>, Infallible> {
    let agents = request.headers().get_all("user-agent").iter();
    let agents: Vec<&str> = agents.map(|value| value.to_str().unwrap()).collect();
    let (status, location) = match request.uri().path() {
        "/default" if agents == ["kube-probe/1.38"] => (200, ""),
        "/custom" if agents == ["mine"] && !request.headers().contains_key("accept") => (200, ""),
        "/query" if request.uri().query() == Some("a=b") => (204, ""),
        "/authority" if request.uri().host() == Some("web.invalid") => (200, ""),
        "/to-good" => (302, "/default"),
        "/to-bad" => (302, "/bad"),
        "/to-other-host" => (302, "http://other.invalid/"),
        "/loop" => (307, "loop"),
        _ => (500, ""),
    };
    let response = http::Response::builder()
        .status(status)
        .header("location", location);
    Ok(response.body(Full::default()).unwrap())
}

/// The service "" is serving, `down` is not, and any other finds no health service.
async fn health(
    request: Request<Incoming>,
) -> Result<http::Response<tonic::body::Body>, Infallible> {
    assert_eq!(request.uri().path(), "/grpc.health.v1.Health/Check");
    let frame = request.into_body().collect().await.unwrap().to_bytes();
    let status = match &frame[5..] {
        b"" => 1,
        b"\n\x04down" => 2,
        _ => return Ok(tonic::Status::unimplemented("none").into_http()),
    };
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", HeaderValue::from_static("0"));
    let body = Full::new(Bytes::from(vec![0, 0, 0, 0, 2, 8, status]));
    let body = body.with_trailers(std::future::ready(Some(Ok(trailers))));
    let response = http::Response::builder().header("content-type", "application/grpc");
    Ok(response.body(tonic::body::Body::new(body)).unwrap())
}

#[derive(Clone, Copy)]
enum Server {
    Http1,
    H2c,
    Grpc,
    GrpcOverTls,
}

/// With a self-signed certificate for another name.
fn tls_acceptor() -> TlsAcceptor {
    let own = rcgen::generate_simple_self_signed(["other.invalid".to_owned()]).unwrap();
    let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![own.cert.der().clone()], key.into())
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Arc::new(config).into()
}

async fn answer(server: Server, stream: TcpStream) {
    let h2 = http2::Builder::new(TokioExecutor::new());
    let io = TokioIo::new(stream);
    let _ = match server {
        Server::Http1 => {
            http1::Builder::new()
                .serve_connection(io, service_fn(web))
                .await
        }
        Server::H2c => h2.serve_connection(io, service_fn(web)).await,
        Server::Grpc => h2.serve_connection(io, service_fn(health)).await,
        Server::GrpcOverTls => {
            let Ok(stream) = tls_acceptor().accept(io.into_inner()).await else {
                return;
            };
            // Go's gRPC servers insist on it.
            assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
            h2.serve_connection(TokioIo::new(stream), service_fn(health))
                .await
        }
    };
}

async fn serve(server: Server) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        loop {
            tokio::spawn(answer(server, listener.accept().await.unwrap().0));
        }
    });
    port
}

#[tokio::test]
async fn a_probe_speaks_only_its_own_protocol() {
    let host = json!([{"name": "Host", "value": "web.invalid"}]);
    #[rustfmt::skip]
    let rows = [
        (Server::H2c, "httpGet", json!({"protocol": "HTTP2", "path": "/to-good"}), "Success"),
        (Server::H2c, "httpGet", json!({"protocol": "HTTP2", "path": "/query?a=b"}), "Success"),
        (Server::H2c, "httpGet", json!({"protocol": "HTTP2", "path": "/authority", "httpHeaders": host}), "Success"),
        (Server::H2c, "httpGet", json!({"protocol": "HTTP2", "path": "/bad"}), "Failure…statuscode: 500"),
        (Server::H2c, "httpGet", json!({"protocol": "HTTP1", "path": "/default"}), "Failure…Get"),
        (Server::Http1, "httpGet", json!({"protocol": "HTTP1", "path": "/default"}), "Success"),
        (Server::Http1, "httpGet", json!({"protocol": "HTTP2", "path": "/default"}), "Failure…Get"),
        (Server::GrpcOverTls, "grpc", json!({"mode": "TLS"}), "Success"),
        (Server::GrpcOverTls, "grpc", json!({"mode": "TLS", "service": "down"}), "Failure…NOT_SERVING"),
        (Server::GrpcOverTls, "grpc", json!({}), "Failure…error: "),
        (Server::Grpc, "grpc", json!({"mode": "Plaintext"}), "Success"),
        (Server::Grpc, "grpc", json!({"mode": "TLS"}), "Failure…failed to connect"),
    ];
    for (server, kind, mut handler, expected) in rows {
        let port = serve(server).await;
        handler["port"] = json!(port);
        check(
            &target(Arc::default(), port),
            json!({kind: handler}),
            expected,
        )
        .await;
    }
}

#[tokio::test]
async fn http_probes_follow_redirects_on_the_same_host() {
    let target = target(Arc::default(), serve(Server::Http1).await);
    for (path, expected) in [
        ("default", "Success"),
        ("/query?a=b", "Success"),
        ("/to-good", "Success"),
        ("/to-bad", "Failure…HTTP probe failed with statuscode: 500"),
        ("/to-other-host", "Warning…Probe terminated redirects"),
        ("/loop", "Failure…stopped after 10 redirects"),
    ] {
        check(
            &target,
            json!({"httpGet": {"port": "web", "path": path}}),
            expected,
        )
        .await;
    }
    let headers = json!([{"name": "User-Agent", "value": "mine"}, {"name": "Accept"}]);
    let custom = json!({"httpGet": {"port": "web", "path": "/custom", "httpHeaders": headers}});
    check(&target, custom, "Success").await;
    check(
        &target,
        json!({"httpGet": {"port": "other"}}),
        "Error…no port",
    )
    .await;
    check(&target, json!({"tcpSocket": {"port": "web"}}), "Success").await;
}

#[tokio::test]
async fn grpc_probes_call_the_health_service() {
    let port = serve(Server::Grpc).await;
    let target = target(Arc::default(), port);
    for (service, expected) in [
        ("", "Success"),
        ("down", "Failure…responded with \"NOT_SERVING\""),
        (
            "other",
            "Failure…does not implement the grpc health protocol",
        ),
    ] {
        check(
            &target,
            json!({"grpc": {"port": port, "service": service}}),
            expected,
        )
        .await;
    }
}

#[tokio::test]
async fn a_port_that_does_not_listen_fails() {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let port = socket.local_addr().unwrap().port();
    let target = target(Arc::default(), port);
    for kind in ["httpGet", "tcpSocket", "grpc"] {
        check(&target, json!({kind: {"port": port}}), "Failure").await;
    }
    let hook = serde_json::from_value(json!({"httpGet": {"port": port}})).unwrap();
    run_hook(&target, &hook, Duration::from_secs(10))
        .await
        .unwrap_err();
}

#[tokio::test]
async fn an_exec_probe_expands_variables_and_a_runtime_error_is_no_failure() {
    let runtime = Arc::new(FakeRuntime::default());
    let target = target(runtime.clone(), 1);
    let exec = json!({"exec": {"command": ["test", "$(A)", "$(B)"]}});
    check(&target, exec.clone(), "Success").await;
    runtime.answer_exec("test x $(B)", Ok(1));
    check(&target, exec.clone(), "Failure").await;
    runtime.answer_exec("test x $(B)", Err(RuntimeError::Unavailable("away".into())));
    check(&target, exec, "Error…away").await;
    assert_eq!(runtime.calls(), ["exec c test x $(B)"; 5]);
}

#[tokio::test]
async fn an_http_hook_uses_http_1_and_succeeds_with_any_status() {
    let target = target(Arc::default(), serve(Server::Http1).await);
    let mut get = json!({"httpGet": {"port": "web", "path": "/bad"}});
    check(&target, get.clone(), "Failure").await;
    get["httpGet"]["protocol"] = json!("HTTP2");
    let hook = serde_json::from_value(get).unwrap();
    assert_eq!(
        run_hook(&target, &hook, Duration::from_secs(10)).await,
        Ok(())
    );
}
