//! The client's upgrade request: chooses the protocol, upgrades the connection to the runtime, and then the client's.

use std::time::Duration;

use agent_protocol::tunnel::splice;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_util::task::AbortOnDropHandle;

use crate::relay::{Framing, relay};
use crate::{Channels, Service, remote_command, websocket};

const CHANNEL_V5: &str = "v5.channel.k8s.io";
const TUNNELLED_PORT_FORWARD: &str = "SPDY/3.1+portforward.k8s.io";
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// As much of the runtime's refusal as is passed on.
const REFUSAL_BYTES_MAX: usize = 4096;

type Answer = Response<Full<Bytes>>;
type Error = Box<dyn std::error::Error + Send + Sync>;

#[derive(Clone, Copy)]
enum Mode {
    PassThrough,
    Relay(Framing),
    ChannelV5(Channels),
    TunnelledSpdy,
}

impl Mode {
    fn of(service: Service, headers: &HeaderMap) -> Self {
        let offered = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).iter();
        let offered = offered.filter_map(|value| value.to_str().ok());
        let offered: Vec<&str> = offered.flat_map(|v| v.split(',')).map(str::trim).collect();
        match service {
            Service::RemoteCommand(channels) if offered.contains(&CHANNEL_V5) => {
                Self::ChannelV5(channels)
            }
            Service::PortForward if offered.contains(&TUNNELLED_PORT_FORWARD) => {
                Self::TunnelledSpdy
            }
            Service::RemoteCommand(_) if headers.contains_key(header::SEC_WEBSOCKET_KEY) => {
                Self::Relay(Framing::WebSocket)
            }
            Service::RemoteCommand(_) => Self::Relay(Framing::Spdy),
            Service::PortForward => Self::PassThrough,
        }
    }

    /// The WebSocket protocol with the client, and the SPDY protocol with the runtime.
    fn translation(self) -> Option<(&'static str, &'static str)> {
        match self {
            Self::PassThrough | Self::Relay(_) => None,
            Self::ChannelV5(_) => Some((CHANNEL_V5, "v4.channel.k8s.io")),
            Self::TunnelledSpdy => Some((TUNNELLED_PORT_FORWARD, "portforward.k8s.io")),
        }
    }
}

/// Answers one HTTP/1.1 request on `client` by means of `runtime`, a connection to the server of `url`. Ends when either closes.
pub async fn serve(
    service: Service,
    client: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    url: Uri,
    runtime: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) {
    let (requests, mut received) = mpsc::channel(1);
    let hand_over = hyper::service::service_fn(move |request: Request<Incoming>| {
        let (respond, response) = oneshot::channel::<Answer>();
        // A second request finds no receiver, and its error closes the connection.
        let _ = requests.try_send((request, respond));
        response
    });
    let connection = hyper::server::conn::http1::Builder::new()
        .serve_connection(TokioIo::new(client), hand_over)
        .with_upgrades();
    let connection = AbortOnDropHandle::new(tokio::spawn(connection));
    let Some((request, respond)) = received.recv().await else {
        return;
    };
    drop(received);

    let mode = Mode::of(service, request.headers());
    let upgrading = upgrade_runtime(mode, request.method(), request.headers(), &url, runtime);
    let (answer, runtime) = match timeout(HANDSHAKE_TIMEOUT, upgrading).await {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(error)) => (runtime_failed(&error), None),
        Err(elapsed) => (runtime_failed(&elapsed), None),
    };
    let _ = respond.send(answer);
    let _ = connection.await;
    let (Some(runtime), Ok(client)) = (runtime, hyper::upgrade::on(request).await) else {
        return;
    };
    let (client, runtime) = (TokioIo::new(client), TokioIo::new(runtime));
    match mode {
        Mode::PassThrough => splice(client, runtime).await,
        Mode::Relay(framing) => relay(framing, client, runtime).await,
        Mode::TunnelledSpdy => {
            splice(websocket::bytes(websocket::accept(client).await), runtime).await
        }
        Mode::ChannelV5(channels) => {
            remote_command::translate(websocket::accept(client).await, runtime, channels).await;
        }
    }
}

/// The answer for the client, and the runtime's connection if it was upgraded.
async fn upgrade_runtime(
    mode: Mode,
    method: &Method,
    headers: &HeaderMap,
    url: &Uri,
    runtime: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Result<(Answer, Option<Upgraded>), Error> {
    let mut request = Request::new(Full::<Bytes>::default());
    *request.uri_mut() = url
        .path_and_query()
        .ok_or("its URL has no path")?
        .clone()
        .into();
    let mut own_headers = None;
    match mode.translation() {
        None => {
            *request.method_mut() = method.clone();
            *request.headers_mut() = headers.clone();
            request.headers_mut().remove(header::CONTENT_LENGTH);
        }
        Some((websocket, spdy)) => {
            let Some(key) = headers.get(header::SEC_WEBSOCKET_KEY) else {
                let text = "the WebSocket handshake has no Sec-WebSocket-Key";
                return Ok((answer(StatusCode::BAD_REQUEST, text.into()), None));
            };
            let mut accepting = upgrade_headers("websocket");
            let accept = derive_accept_key(key.as_bytes()).parse()?;
            accepting.insert(header::SEC_WEBSOCKET_ACCEPT, accept);
            let protocol = HeaderValue::from_static(websocket);
            accepting.insert(header::SEC_WEBSOCKET_PROTOCOL, protocol);
            own_headers = Some(accepting);

            let mut asking = upgrade_headers("SPDY/3.1");
            asking.insert("x-stream-protocol-version", HeaderValue::from_static(spdy));
            *request.method_mut() = Method::POST;
            *request.headers_mut() = asking;
        }
    }
    let host = url.authority().ok_or("its URL has no host")?.as_str();
    request.headers_mut().insert(header::HOST, host.parse()?);

    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(runtime)).await?;
    let _connection = AbortOnDropHandle::new(tokio::spawn(connection.with_upgrades()));
    let mut response = sender.send_request(request).await?;
    let status = response.status();
    if status != StatusCode::SWITCHING_PROTOCOLS {
        let text = Limited::new(response.into_body(), REFUSAL_BYTES_MAX).collect();
        let text = text.await.map_or_default(|text| text.to_bytes());
        let text = String::from_utf8_lossy(&text);
        let text = format!("the runtime refused the upgrade ({status}) {}", text.trim());
        return Ok((answer(status, text), None));
    }
    let upgraded = hyper::upgrade::on(&mut response).await?;
    let mut accepted = answer(status, String::new());
    *accepted.headers_mut() = own_headers.unwrap_or_else(|| response.headers().clone());
    Ok((accepted, Some(upgraded)))
}

fn upgrade_headers(protocol: &'static str) -> HeaderMap {
    HeaderMap::from_iter([
        (header::CONNECTION, HeaderValue::from_static("Upgrade")),
        (header::UPGRADE, HeaderValue::from_static(protocol)),
    ])
}

fn runtime_failed(error: &dyn std::fmt::Display) -> Answer {
    let text = format!("failed to reach the runtime's streaming server: {error}");
    answer(StatusCode::INTERNAL_SERVER_ERROR, text)
}

fn answer(status: StatusCode, text: String) -> Answer {
    let mut response = Response::new(Full::from(text));
    *response.status_mut() = status;
    response
}
