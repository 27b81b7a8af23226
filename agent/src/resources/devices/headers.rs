//! Makes the requests of Go's device plugins acceptable to the HTTP/2 server.
//!
//! Most plugins send the socket's path as `:authority`, which the `h2` crate rejects. The socket has one method, so each request's headers
//! are replaced by those of that method, and need not be decoded.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::net::UnixStream;

const PREFACE_BYTES: usize = 24;
/// HTTP/2's default limit for a frame, which the server does not raise.
const FRAME_BYTES_MAX: usize = 16_384;
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
/// In HPACK, without Huffman codes or the dynamic table: POST, http, `:path`, `:authority`, `content-type` and `te`.
const REGISTER: &[u8] = b"\x83\x86\x04\x1e/v1beta1.Registration/Register\x01\x09localhost\x0f\x10\x10application/grpc\x00\x02te\x08trailers";

/// The server's end of a plugin's connection.
pub(super) fn adapt(mut plugin: UnixStream) -> DuplexStream {
    let (server, inner) = tokio::io::duplex(FRAME_BYTES_MAX);
    tokio::spawn(async move {
        let (from_plugin, mut to_plugin) = plugin.split();
        let (mut from_server, to_server) = tokio::io::split(inner);
        // The end of either direction is the end of the connection.
        tokio::select! {
            _ = rewrite(from_plugin, to_server) => {}
            _ = tokio::io::copy(&mut from_server, &mut to_plugin) => {}
        }
    });
    server
}

async fn rewrite(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let mut preface = [0; PREFACE_BYTES];
    from.read_exact(&mut preface).await?;
    to.write_all(&preface).await?;
    loop {
        // The payload's length in three bytes, the type, the flags and the stream.
        let mut head = [0; 9];
        from.read_exact(&mut head).await?;
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        if length > FRAME_BYTES_MAX {
            return Err(io::Error::other("an HTTP/2 frame is too large"));
        }
        let mut payload = vec![0; length];
        from.read_exact(&mut payload).await?;
        match head[3] {
            CONTINUATION => continue,
            HEADERS => {
                payload = REGISTER.to_vec();
                head[..3].copy_from_slice(&[0, 0, REGISTER.len() as u8]);
                head[4] = (head[4] & END_STREAM) | END_HEADERS;
            }
            _ => {}
        }
        to.write_all(&head).await?;
        to.write_all(&payload).await?;
    }
}
