//! Runs one probe or lifecycle hook once: an HTTP request, a TCP connection, or a command in the container.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use types::pod::{Exec, Hook, HttpGet, Probe, TcpSocket};

use super::Target;
use crate::unverified_tls;

/// As much of a failed command's output as an event shows.
const MAX_OUTPUT_BYTES: usize = 1024;

/// One answer, with what was wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProbeResponse {
    pub ok: bool,
    pub message: String,
}

impl ProbeResponse {
    fn ok() -> Self {
        ProbeResponse {
            ok: true,
            message: String::new(),
        }
    }

    fn no(message: impl Into<String>) -> Self {
        ProbeResponse {
            ok: false,
            message: message.into(),
        }
    }

    pub(super) fn complaint(&self, word: &str) -> Option<String> {
        (!self.ok).then(|| format!("{word} probe failed: {}", self.message))
    }
}

pub(super) async fn ask(target: &Target, probe: &Probe) -> ProbeResponse {
    let patience = Duration::from_secs(u64::from(probe.timeout_seconds.unwrap_or(1).max(1)));
    if let Some(exec) = &probe.exec {
        return command(target, exec, patience).await;
    }
    let asked = async {
        match (&probe.http_get, &probe.tcp_socket) {
            (Some(get), _) => http_get(target, get).await,
            (None, Some(socket)) => tcp(target, socket).await,
            (None, None) => ProbeResponse::ok(),
        }
    };
    timeout(patience, asked).await.unwrap_or_else(|_| {
        ProbeResponse::no("context deadline exceeded (timeout while awaiting an answer)")
    })
}

/// Runs a postStart or preStop hook within `patience`.
pub async fn run_hook(target: &Target, hook: &Hook, patience: Duration) -> ProbeResponse {
    if let Some(exec) = &hook.exec {
        return command(target, exec, patience).await;
    }
    let asked = async {
        if let Some(get) = &hook.http_get {
            return http_get(target, get).await;
        }
        if let Some(sleep) = &hook.sleep {
            tokio::time::sleep(Duration::from_secs(sleep.seconds)).await;
        }
        ProbeResponse::ok()
    };
    timeout(patience, asked)
        .await
        .unwrap_or_else(|_| ProbeResponse::no(format!("timed out after {patience:?}")))
}

async fn command(target: &Target, exec: &Exec, patience: Duration) -> ProbeResponse {
    let run = target
        .runtime
        .exec(&target.container_id, &exec.command, patience);
    match timeout(patience + Duration::from_secs(1), run).await {
        Err(_) => ProbeResponse::no(format!("command timed out after {patience:?}")),
        Ok(Err(error)) => ProbeResponse::no(error.to_string()),
        Ok(Ok(output)) if output.exit_code == 0 => ProbeResponse::ok(),
        Ok(Ok(output)) => {
            let mut text = output.stdout;
            text.extend(output.stderr);
            text.truncate(MAX_OUTPUT_BYTES);
            ProbeResponse::no(String::from_utf8_lossy(&text).into_owned())
        }
    }
}

async fn connect(host: &str, port: Option<u16>) -> Result<TcpStream, String> {
    let port = port.ok_or_else(|| "the container has no port of that name".to_owned())?;
    TcpStream::connect((host, port))
        .await
        .map_err(|error| format!("dial tcp {host}:{port}: {error}"))
}

async fn tcp(target: &Target, socket: &TcpSocket) -> ProbeResponse {
    let host = if socket.host.is_empty() {
        &target.ip
    } else {
        &socket.host
    };
    match connect(host, socket.port.resolve(&target.spec)).await {
        Ok(_) => ProbeResponse::ok(),
        Err(message) => ProbeResponse::no(message),
    }
}

async fn http_get(target: &Target, get: &HttpGet) -> ProbeResponse {
    let host = if get.host.is_empty() {
        &target.ip
    } else {
        &get.host
    };
    let port = get.port.resolve(&target.spec);
    let stream = match connect(host, port).await {
        Ok(stream) => stream,
        Err(message) => return ProbeResponse::no(message),
    };
    let authority = format!("{host}:{}", port.unwrap_or_default());
    let asked = if get.scheme.eq_ignore_ascii_case("https") {
        match encrypted(stream, host).await {
            Ok(stream) => status_of(stream, get, &authority).await,
            Err(error) => Err(error.to_string()),
        }
    } else {
        status_of(stream, get, &authority).await
    };
    match asked {
        Ok(code) if (200..400).contains(&code) => ProbeResponse::ok(),
        Ok(code) => ProbeResponse::no(format!("HTTP probe failed with statuscode: {code}")),
        Err(message) => ProbeResponse::no(message),
    }
}

async fn status_of<S>(stream: S, get: &HttpGet, authority: &str) -> Result<u16, String>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let path = if get.path.starts_with('/') {
        get.path.clone()
    } else {
        format!("/{}", get.path)
    };
    let mut request = Request::get(path)
        .header("user-agent", "kube-probe/1.36")
        .header("accept", "*/*");
    if !get
        .http_headers
        .iter()
        .any(|header| header.name.eq_ignore_ascii_case("host"))
    {
        request = request.header("host", authority);
    }
    for header in &get.http_headers {
        request = request.header(&header.name, &header.value);
    }
    let request = request
        .body(Empty::<Bytes>::new())
        .map_err(|error| error.to_string())?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream))
        .await
        .map_err(|error| error.to_string())?;
    let asked = sender.send_request(request);
    tokio::pin!(connection, asked);
    let response = tokio::select! {
        response = &mut asked => response,
        // The connection's end without a response reaches the request as an error.
        _ = &mut connection => asked.await,
    };
    response
        .map(|response| response.status().as_u16())
        .map_err(|error| error.to_string())
}

/// TLS to a pod. As in Kubernetes, the pod's certificate is not verified.
pub(crate) async fn encrypted(
    stream: TcpStream,
    host: &str,
) -> io::Result<tokio_rustls::client::TlsStream<TcpStream>> {
    let config = unverified_tls::client_config().map_err(io::Error::other)?;
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    TlsConnector::from(Arc::new(config))
        .connect(name, stream)
        .await
}
