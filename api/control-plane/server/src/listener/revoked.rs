//! Tells the holder of a revoked certificate why it is refused, which a failed TLS handshake could not. No request reaches a service.

use super::Socket;
use apiserver::Api;
use apiserver::request::Caller;
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use std::convert::Infallible;
use std::time::Duration;
use tokio_rustls::server::TlsStream;
use types::error::StatusError;

const LIFETIME: Duration = Duration::from_secs(5);
const STREAMS_MAX: u32 = 32;
const WINDOW_BYTES: u32 = 64 << 10;

pub(super) async fn serve(stream: TlsStream<Socket>, api: Api, caller: Caller, message: String) {
    let service = service_fn(move |request: Request<Incoming>| {
        let (parts, _) = request.into_parts();
        std::future::ready(Ok::<_, Infallible>(refuse(&api, &parts, &caller, &message)))
    });
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http2()
        .max_concurrent_streams(STREAMS_MAX)
        .initial_connection_window_size(WINDOW_BYTES);
    let connection = builder.serve_connection(TokioIo::new(stream), service);
    // However it ends, the connection is closed.
    drop(tokio::time::timeout(LIFETIME, connection).await);
}

fn refuse(api: &Api, request: &Parts, caller: &Caller, message: &str) -> Response<Full<Bytes>> {
    let content_type = request.headers.get(header::CONTENT_TYPE);
    if content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc")) {
        return tonic::Status::unauthenticated(message).into_http();
    }
    let status = StatusError::new(401, "Unauthorized", message, serde_json::Value::Null);
    apiserver::filters::revoked::audit(api.state(), request, caller, &status);

    let mut response = Response::new(Full::from(status.to_value().to_string()));
    *response.status_mut() = StatusCode::UNAUTHORIZED;
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, json);
    response
}
