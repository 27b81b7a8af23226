//! Serves `pods/log` over a WebSocket, with the protocols `binary.k8s.io` and `base64.binary.k8s.io`.

use crate::node_streams::LogStream;
use crate::request::request_info::RequestInfo;
use crate::request::{RequestContext, Target};
use crate::response::{Body, Reply, full};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::{SinkExt, StreamExt};
use http::{HeaderMap, Request, Response, header};
use hyper_util::rt::TokioIo;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};
use tracing::Instrument;
use types::error::StatusError;

const BINARY: &str = "binary.k8s.io";
const BASE64: &str = "base64.binary.k8s.io";
/// The client's messages are discarded, and a larger one closes the connection.
const CLIENT_MESSAGE_BYTES_MAX: usize = 4096;
/// How long the client may take to read the end and confirm it.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn is_asked(info: &RequestInfo, headers: &HeaderMap) -> bool {
    let is_log = info.resource.as_ref().is_some_and(|path| {
        path.subresource == "log"
            && path.resource == "pods"
            && path.group.is_empty()
            && !path.too_long
    });
    let upgrade = headers.get(header::UPGRADE);
    is_log
        && info.verb == "get"
        && info.at.is_none()
        && upgrade.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

pub(crate) async fn serve(
    call: &RequestContext,
    mut request: Request<Body>,
) -> Result<Reply, StatusError> {
    let path = call
        .info
        .resource
        .as_ref()
        .ok_or_else(StatusError::no_such_path)?;
    let kind = call
        .catalog
        .by_plural(&path.group, &path.version, &path.resource);
    let target = Target {
        kind: kind.ok_or_else(StatusError::no_such_path)?.clone(),
        namespace: path.namespace.clone(),
        name: path.name.clone(),
    };
    let key = call.headers.get(header::SEC_WEBSOCKET_KEY);
    let key = key.ok_or_else(|| StatusError::bad_request("Sec-WebSocket-Key is missing"))?;
    let protocol = protocol(&call.headers)?;
    let mut response = Response::builder()
        .status(101)
        .header(header::CONNECTION, "Upgrade")
        .header(header::UPGRADE, "websocket")
        .header(
            header::SEC_WEBSOCKET_ACCEPT,
            derive_accept_key(key.as_bytes()),
        );
    if let Some(protocol) = protocol {
        response = response.header(header::SEC_WEBSOCKET_PROTOCOL, protocol);
    }
    let response = response.body(full(Bytes::new()));
    let response = response.map_err(|error| StatusError::internal(&error.to_string()))?;
    let log = super::open(call, &target, None).await?;
    let log = log.unwrap_or_else(|| Box::pin(futures::stream::empty()));
    let upgrade = hyper::upgrade::on(&mut request);
    let task = async move {
        if let Ok(client) = upgrade.await
            && let Err(error) = send(TokioIo::new(client), log, protocol == Some(BASE64)).await
        {
            tracing::debug!(%error, "failed to send a log over a WebSocket");
        }
    };
    tokio::spawn(task.in_current_span());
    Ok(Reply::relayed(response))
}

/// The client's first choice. A client that offers none gets binary messages.
fn protocol(headers: &HeaderMap) -> Result<Option<&'static str>, StatusError> {
    let offered = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).iter();
    let offered = offered.filter_map(|value| value.to_str().ok());
    let mut offered = offered
        .flat_map(|value| value.split(','))
        .map(str::trim)
        .peekable();
    if offered.peek().is_none() {
        return Ok(None);
    }
    let known = offered.find_map(|name| [BINARY, BASE64].into_iter().find(|known| *known == name));
    known.map(Some).ok_or_else(|| {
        StatusError::bad_request(format!(
            "the WebSocket protocol of a log must be {BINARY} or {BASE64}"
        ))
    })
}

async fn send(
    client: impl AsyncRead + AsyncWrite + Unpin,
    mut log: LogStream,
    base64: bool,
) -> Result<(), Error> {
    let config = WebSocketConfig::default()
        .read_buffer_size(CLIENT_MESSAGE_BYTES_MAX)
        .max_message_size(Some(CLIENT_MESSAGE_BYTES_MAX))
        .max_frame_size(Some(CLIENT_MESSAGE_BYTES_MAX));
    let mut socket = WebSocketStream::from_raw_socket(client, Role::Server, Some(config)).await;
    let message = |data: Bytes| {
        if base64 {
            Message::text(STANDARD.encode(data))
        } else {
            Message::Binary(data)
        }
    };
    // As in Kubernetes, an empty message shows that the stream is open.
    socket.send(message(Bytes::new())).await?;
    loop {
        tokio::select! {
            piece = log.next() => match piece {
                Some(Ok(data)) => socket.send(message(data)).await?,
                _ => break,
            },
            received = socket.next() => match received {
                Some(Ok(_)) => {}
                _ => return Ok(()),
            },
        }
    }
    socket.close(None).await?;
    let confirmed = async { while let Some(Ok(_)) = socket.next().await {} };
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, confirmed).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_known_protocol_is_chosen() {
        for (offered, expected) in [
            (None, Ok(None)),
            (
                Some("other, base64.binary.k8s.io, binary.k8s.io"),
                Ok(Some(BASE64)),
            ),
            (Some("other"), Err(400)),
        ] {
            let header =
                offered.map(|text| (header::SEC_WEBSOCKET_PROTOCOL, text.parse().unwrap()));
            let found = protocol(&HeaderMap::from_iter(header));
            assert_eq!(found.map_err(|error| error.code), expected);
        }
    }

    #[tokio::test]
    async fn a_log_is_an_empty_message_its_pieces_and_a_close() {
        for (base64, expected) in [
            (false, [Message::binary(""), Message::binary("hi\n")]),
            (true, [Message::text(""), Message::text("aGkK")]),
        ] {
            let (server, client) = tokio::io::duplex(1024);
            let log = Box::pin(futures::stream::iter([Ok(Bytes::from("hi\n"))]));
            let sending = tokio::spawn(send(server, log, base64));
            let mut client = WebSocketStream::from_raw_socket(client, Role::Client, None).await;
            for message in expected.into_iter().chain([Message::Close(None)]) {
                assert_eq!(client.next().await.unwrap().unwrap(), message);
            }
            drop(client);
            sending.await.unwrap().unwrap();
        }
    }
}
