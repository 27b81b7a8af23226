//! gRPC over the Unix sockets of plugins. A socket is reached through its open directory, so its path may be of any length.

mod headers;

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::{Stream, StreamExt};
use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::io::DuplexStream;
use tokio::net::{UnixListener, UnixStream};
use tokio_stream::wrappers::UnixListenerStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};
use tower::service_fn;

/// The short path is valid while the file is open.
fn shorten(socket: &Path) -> io::Result<(File, PathBuf)> {
    let parts = socket.parent().zip(socket.file_name());
    let (dir, name) = parts.ok_or_else(|| io::Error::other("not the path of a socket"))?;
    let dir = File::open(dir)?;
    let short = Path::new("/proc/self/fd").join(dir.as_raw_fd().to_string());
    Ok((dir, short.join(name)))
}

pub fn bind(socket: &Path) -> io::Result<UnixListener> {
    let (_dir, short) = shorten(socket)?;
    UnixListener::bind(short)
}

/// The connections for a tonic server.
pub fn incoming(listener: UnixListener) -> impl Stream<Item = io::Result<DuplexStream>> {
    UnixListenerStream::new(listener).map(|stream| stream.map(headers::adapt))
}

pub async fn connect(socket: &Path) -> io::Result<UnixStream> {
    let (_dir, short) = shorten(socket)?;
    UnixStream::connect(short).await
}

/// Connects at the first call.
pub fn channel(socket: &Path) -> Channel {
    let socket = socket.to_owned();
    let connector = service_fn(move |_: Uri| {
        let socket = socket.clone();
        async move {
            let named = |error: io::Error| {
                io::Error::new(error.kind(), format!("{}: {error}", socket.display()))
            };
            connect(&socket).await.map(TokioIo::new).map_err(named)
        }
    });
    Endpoint::from_static("http://localhost").connect_with_connector_lazy(connector)
}

pub fn within<T>(message: T, limit: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(limit);
    request
}

/// In the words of Go's gRPC, which users know from the kubelet's Events.
pub fn describe(status: &Status) -> String {
    let (code, message) = (status.code(), status.message());
    format!("rpc error: code = {code:?} desc = {message}")
}

/// Whether the plugin has answered that the call failed. After any other error the call may have taken effect, or may still do so.
pub fn is_final(status: &Status) -> bool {
    let is_pending = matches!(
        status.code(),
        Code::Cancelled
            | Code::DeadlineExceeded
            | Code::Unavailable
            | Code::ResourceExhausted
            | Code::Aborted
    );
    !is_pending && std::error::Error::source(status).is_none()
}
