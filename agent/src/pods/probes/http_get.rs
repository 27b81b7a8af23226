//! Sends the HTTP request of a probe or hook, and follows redirects to the same host.

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, Version, header};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use types::pod::HttpGet;
use url::{Position, Url};

use crate::unverified_tls;

/// Requests of one probe, the first included.
const MAX_REQUESTS: usize = 10;
/// The rest of a body is not read.
const MAX_BODY_BYTES: usize = 10 << 10;

type Fallible<T> = Result<T, Box<dyn Error + Send + Sync>>;

pub(super) struct Reply {
    pub status: u16,
    pub body: String,
    location: Option<String>,
}

/// The last response. `product` names the client in `User-Agent`. `version` applies without TLS; with TLS it is always HTTP/1.1.
pub(super) async fn send(
    url: &Url,
    get: &HttpGet,
    version: Version,
    product: &str,
    limit: Duration,
) -> Result<Reply, String> {
    let cause = match timeout(limit, follow(url, get, version, product)).await {
        Ok(Ok(reply)) => return Ok(reply),
        Ok(Err(error)) => error.to_string(),
        Err(_) => {
            "context deadline exceeded (Client.Timeout exceeded while awaiting headers)".to_owned()
        }
    };
    Err(format!("Get \"{url}\": {cause}"))
}

/// `kube-probe/` and Kubernetes' major and minor version.
pub(super) fn user_agent(product: &str) -> String {
    let version = types::KUBERNETES_VERSION;
    let minor = version.rsplit_once('.').map_or(version, |(minor, _)| minor);
    format!("{product}/{minor}")
}

async fn follow(first: &Url, get: &HttpGet, version: Version, product: &str) -> Fallible<Reply> {
    let headers = headers(get, product)?;
    let mut url = first.clone();
    for _ in 0..MAX_REQUESTS {
        let reply = request(&url, version, headers.clone()).await?;
        let redirects = matches!(reply.status, 301 | 302 | 303 | 307 | 308);
        let Some(location) = reply.location.as_ref().filter(|_| redirects) else {
            return Ok(reply);
        };
        url = url.join(location)?;
        if url.host_str() != first.host_str() {
            return Ok(reply);
        }
    }
    Err(format!("stopped after {MAX_REQUESTS} redirects").into())
}

/// The spec's headers replace the defaults, and an empty value removes one.
fn headers(get: &HttpGet, product: &str) -> Fallible<HeaderMap> {
    let mut headers = HeaderMap::new();
    for one in &get.http_headers {
        headers.append(
            HeaderName::from_bytes(one.name.as_bytes())?,
            HeaderValue::from_bytes(one.value.as_bytes())?,
        );
    }
    for (name, default) in [
        (header::USER_AGENT, user_agent(product)),
        (header::ACCEPT, "*/*".to_owned()),
        (header::CONNECTION, "close".to_owned()),
    ] {
        match headers.get(&name).map(HeaderValue::is_empty) {
            None => headers.insert(name, HeaderValue::from_str(&default)?),
            Some(true) => headers.remove(name),
            Some(false) => None,
        };
    }
    Ok(headers)
}

async fn request(url: &Url, version: Version, mut headers: HeaderMap) -> Fallible<Reply> {
    let secure = match url.scheme() {
        "http" => false,
        "https" => true,
        other => return Err(format!("unsupported protocol scheme {other:?}").into()),
    };
    if !headers.contains_key(header::HOST) {
        let authority = &url[Position::BeforeHost..Position::AfterPort];
        headers.insert(header::HOST, HeaderValue::from_str(authority)?);
    }
    let path = &url[Position::BeforePath..Position::AfterQuery];
    let mut request = Request::get(path).body(Empty::<Bytes>::new())?;
    *request.headers_mut() = headers;
    let host = url.host_str().unwrap_or_default();
    let port = url.port_or_known_default().unwrap_or_default();
    let bare_host = host.trim_matches(['[', ']']);
    let stream = TcpStream::connect((bare_host, port)).await;
    let stream = stream.map_err(|error| format!("dial tcp {host}:{port}: {error}"))?;
    if secure {
        let stream = unverified_tls::connect(stream, bare_host, &[]).await?;
        exchange(stream, request).await
    } else if version == Version::HTTP_2 {
        exchange_h2c(stream, request).await
    } else {
        exchange(stream, request).await
    }
}

async fn exchange<S>(stream: S, request: Request<Empty<Bytes>>) -> Fallible<Reply>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let mut builder = http1::Builder::new();
    builder.title_case_headers(true);
    let (mut sender, connection) = builder.handshake(TokioIo::new(stream)).await?;
    let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
    read_reply(sender.send_request(request).await?).await
}

/// HTTP/2 has the host in its URI, and no header `Connection`.
async fn exchange_h2c(stream: TcpStream, mut request: Request<Empty<Bytes>>) -> Fallible<Reply> {
    request.headers_mut().remove(header::CONNECTION);
    if let Some(host) = request.headers_mut().remove(header::HOST) {
        *request.uri_mut() = format!("http://{}{}", host.to_str()?, request.uri()).parse()?;
    }

    let (mut sender, connection) =
        http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
    let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
    read_reply(sender.send_request(request).await?).await
}

async fn read_reply(response: Response<Incoming>) -> Fallible<Reply> {
    let (head, body) = response.into_parts();
    let location = head.headers.get(header::LOCATION);
    let location = location.and_then(|value| value.to_str().ok());
    Ok(Reply {
        status: head.status.as_u16(),
        location: location.map(str::to_owned),
        body: read_body(body).await,
    })
}

/// The status alone decides a probe, so a body that breaks off is no error.
async fn read_body(mut body: Incoming) -> String {
    let mut bytes = Vec::new();
    while bytes.len() < MAX_BODY_BYTES
        && let Some(Ok(frame)) = body.frame().await
    {
        bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
    }
    bytes.truncate(MAX_BODY_BYTES);
    String::from_utf8_lossy(&bytes).into_owned()
}
