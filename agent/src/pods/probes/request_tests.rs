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
use serde_json::{Value, json};
use tokio::net::TcpListener;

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
        "/default" if agents == ["kube-probe/1.37"] => (200, ""),
        "/custom" if agents == ["mine"] && !request.headers().contains_key("accept") => (200, ""),
        "/query" if request.uri().query() == Some("a=b") => (204, ""),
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

async fn serve(grpc: bool) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        loop {
            let io = TokioIo::new(listener.accept().await.unwrap().0);
            if grpc {
                let server = http2::Builder::new(TokioExecutor::new());
                tokio::spawn(server.serve_connection(io, service_fn(health)));
            } else {
                tokio::spawn(http1::Builder::new().serve_connection(io, service_fn(web)));
            }
        }
    });
    port
}

#[tokio::test]
async fn http_probes_follow_redirects_on_the_same_host() {
    let target = target(Arc::default(), serve(false).await);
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
    let port = serve(true).await;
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
async fn an_http_hook_succeeds_with_any_status() {
    let target = target(Arc::default(), serve(false).await);
    let get = json!({"httpGet": {"port": "web", "path": "/bad"}});
    check(&target, get.clone(), "Failure").await;
    let hook = serde_json::from_value(get).unwrap();
    assert_eq!(
        run_hook(&target, &hook, Duration::from_secs(10)).await,
        Ok(())
    );
}
