//! Sends a client's request through a tunnel as HTTP/1.1, without its credentials, and joins the two connections after an upgrade.

use crate::aggregator::Connection;
use crate::filters::authentication::{IDENTITY_PREFIXES, TOKEN_PROTOCOL_PREFIX};
use crate::node_streams::Tunnel;
use crate::response::Body;
use agent_protocol::tunnel::splice;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, header};
use http_body_util::BodyExt;
use hyper_util::rt::TokioIo;
use shares::Share;
use std::sync::Arc;
use tracing::Instrument;
use types::error::StatusError;

/// Headers that concern only one connection (RFC 9110, 7.6.1).
const HOP_BY_HOP: [&str; 8] = [
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
];

/// The other end of a forwarded request.
pub(crate) struct Backend {
    /// For errors: "the pod".
    pub name: &'static str,
    pub io: Box<dyn Connection>,
    /// Held until an upgraded connection ends.
    pub permit: Option<Arc<Share>>,
    /// Set last, so that the client can neither replace nor remove them.
    pub headers: HeaderMap,
}

pub(super) fn is_upgrade(headers: &HeaderMap) -> bool {
    headers.contains_key(header::UPGRADE)
        && list(headers, &header::CONNECTION).any(|token| token.eq_ignore_ascii_case("upgrade"))
}

/// The host that the client addressed, over either version of HTTP.
pub(super) fn host(request: &Request<Body>) -> &str {
    let authority = request.uri().authority().map(http::uri::Authority::as_str);
    let header = || request.headers().get(header::HOST)?.to_str().ok();
    authority.or_else(header).unwrap_or("localhost")
}

/// `name` is the backend's in errors. `path` includes the query.
pub(super) async fn send(
    name: &'static str,
    tunnel: Tunnel,
    request: Request<Body>,
    path: &str,
) -> Result<Response<Body>, StatusError> {
    let backend = Backend {
        name,
        io: Box::new(tunnel.io),
        permit: Some(tunnel.permit),
        headers: HeaderMap::new(),
    };
    send_to(backend, request, path).await
}

pub(crate) async fn send_to(
    backend: Backend,
    mut request: Request<Body>,
    path: &str,
) -> Result<Response<Body>, StatusError> {
    let Backend {
        name,
        io,
        permit,
        headers: added,
    } = backend;
    let failed = |error: hyper::Error| {
        StatusError::service_unavailable(format!("error trying to reach {name}: {error}"))
    };
    let upgrading = is_upgrade(request.headers());
    let client = hyper::upgrade::on(&mut request);
    let mut headers = outgoing_headers(request.headers(), host(&request));
    headers.extend(added);
    let method = request.method().clone();
    let mut outgoing = Request::new(request.into_body());
    *outgoing.method_mut() = method;
    *outgoing.headers_mut() = headers;
    *outgoing.uri_mut() = path
        .parse()
        .map_err(|error| StatusError::bad_request(format!("invalid path {path:?}: {error}")))?;

    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(io));
    let (mut sender, connection) = handshake.await.map_err(failed)?;
    // Ends with the response's body, or when the client gives up.
    tokio::spawn(connection.with_upgrades());
    let mut response = sender.send_request(outgoing).await.map_err(failed)?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        remove_hop_by_hop(response.headers_mut());
    } else if upgrading {
        let backend = hyper::upgrade::on(&mut response).await.map_err(failed)?;
        let task = async move {
            if let Ok(client) = client.await {
                splice(TokioIo::new(client), TokioIo::new(backend)).await;
            }
            drop(permit);
        };
        tokio::spawn(task.in_current_span());
    } else {
        return Err(StatusError::service_unavailable(format!(
            "error trying to reach {name}: it switched protocols without being asked to"
        )));
    }
    let (parts, body) = response.into_parts();
    let mut relayed = Response::new(body.map_err(std::io::Error::other).boxed_unsync());
    *relayed.status_mut() = parts.status;
    *relayed.headers_mut() = parts.headers;
    Ok(relayed)
}

fn outgoing_headers(incoming: &HeaderMap, host: &str) -> HeaderMap {
    let mut headers = incoming.clone();
    remove_hop_by_hop(&mut headers);
    for name in incoming.keys() {
        let is_prefix = |prefix: &&str| name.as_str().starts_with(prefix);
        if IDENTITY_PREFIXES.iter().any(is_prefix) {
            headers.remove(name);
        }
    }
    // This server answers `Expect: 100-continue` itself.
    headers.remove(header::EXPECT);
    let protocols = list(incoming, &header::SEC_WEBSOCKET_PROTOCOL);
    let protocols = protocols.filter(|protocol| !protocol.starts_with(TOKEN_PROTOCOL_PREFIX));
    let protocols = protocols.collect::<Vec<_>>().join(", ");
    set(&mut headers, header::SEC_WEBSOCKET_PROTOCOL, protocols);
    // HTTP/2 may split this header; HTTP/1.1 must not.
    let cookies = incoming.get_all(header::COOKIE).iter();
    let cookies: Vec<&[u8]> = cookies.map(HeaderValue::as_bytes).collect();
    set(&mut headers, header::COOKIE, cookies.join(&b"; "[..]));
    set(&mut headers, header::HOST, host);
    match incoming.get(header::UPGRADE) {
        Some(protocol) if is_upgrade(incoming) => {
            set(&mut headers, header::CONNECTION, "Upgrade");
            set(&mut headers, header::UPGRADE, protocol);
        }
        _ => set(&mut headers, header::CONNECTION, "close"),
    }
    headers
}

fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let named: Vec<String> = list(headers, &header::CONNECTION)
        .map(str::to_owned)
        .collect();
    for name in named {
        headers.remove(name);
    }
    for name in HOP_BY_HOP {
        headers.remove(name);
    }
}

/// Replaces a header. An empty value removes it.
pub(super) fn set(headers: &mut HeaderMap, name: HeaderName, value: impl AsRef<[u8]>) {
    match HeaderValue::from_bytes(value.as_ref()) {
        Ok(value) if !value.is_empty() => headers.insert(name, value),
        _ => headers.remove(name),
    };
}

/// The items of a comma-separated header.
pub(super) fn list<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> impl Iterator<Item = &'a str> + use<'a> {
    let values = headers.get_all(name).into_iter();
    let values = values.filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn forwarded(lines: &[&str]) -> Vec<String> {
        let mut incoming = HeaderMap::new();
        for (name, value) in lines.iter().map(|line| line.split_once(": ").unwrap()) {
            incoming.append(name.parse::<HeaderName>().unwrap(), value.parse().unwrap());
        }
        let outgoing = outgoing_headers(&incoming, "api:6443");
        let lines = outgoing.iter();
        let lines = lines.map(|(name, value)| format!("{name}: {}", value.to_str().unwrap()));
        let mut lines: Vec<String> = lines.collect();
        lines.sort();
        lines
    }

    #[test]
    fn credentials_and_hop_by_hop_headers_are_removed() {
        assert_eq!(
            forwarded(&[
                "Authorization: Bearer secret",
                "Proxy-Authorization: Basic secret",
                "Impersonate-User: jane",
                "Impersonate-Extra-Scope: all",
                "X-Remote-User: jane",
                "Connection: keep-alive, X-Hop",
                "X-Hop: 1",
                "Upgrade: not-asked-for",
                "Cookie: a=1",
                "Cookie: b=2",
                "Accept: text/html",
            ]),
            [
                "accept: text/html",
                "connection: close",
                "cookie: a=1; b=2",
                "host: api:6443"
            ]
        );
        assert_eq!(
            forwarded(&[
                "Connection: keep-alive, Upgrade",
                "Upgrade: websocket",
                "Sec-WebSocket-Protocol: base64url.bearer.authorization.k8s.io.c2VjcmV0, chat",
            ]),
            [
                "connection: Upgrade",
                "host: api:6443",
                "sec-websocket-protocol: chat",
                "upgrade: websocket"
            ]
        );
    }
}
