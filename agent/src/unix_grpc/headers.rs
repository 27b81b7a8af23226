//! Makes the requests of Go's gRPC clients acceptable to the HTTP/2 server.
//!
//! Most send the socket's path as `:authority`, which the `h2` crate rejects. So each request's headers are written anew, with only its method kept.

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
const PADDED: u8 = 8;
const PRIORITY: u8 = 0x20;
/// In HPACK, without Huffman codes or the dynamic table: POST, http and the name `:path`; then `:authority`, `content-type` and `te`.
const BEFORE_PATH: &[u8] = b"\x83\x86\x04";
const AFTER_PATH: &[u8] = b"\x01\x09localhost\x0f\x10\x10application/grpc\x00\x02te\x08trailers";
/// Its length must fit HPACK's prefix of seven bits.
const PATH_BYTES_MAX: usize = 126;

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
    let invalid = || io::Error::other("invalid HTTP/2 frame");
    let mut preface = [0; PREFACE_BYTES];
    from.read_exact(&mut preface).await?;
    to.write_all(&preface).await?;
    let (mut decoder, mut block, mut ends_stream) = (loona_hpack::Decoder::new(), Vec::new(), 0);
    decoder.set_max_allowed_table_size(FRAME_BYTES_MAX);
    loop {
        let mut head = [0; 9];
        from.read_exact(&mut head).await?;
        let (length, kind, flags) = (
            u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize,
            head[3],
            head[4],
        );
        if block.len() + length > FRAME_BYTES_MAX {
            return Err(invalid());
        }
        let mut payload = vec![0; length];
        from.read_exact(&mut payload).await?;
        if kind == HEADERS {
            ends_stream = flags & END_STREAM;
            block = fragment(&payload, flags).ok_or_else(invalid)?.to_vec();
        } else if kind == CONTINUATION {
            block.append(&mut payload);
        }
        if kind == HEADERS || kind == CONTINUATION {
            if flags & END_HEADERS == 0 {
                continue;
            }
            let mut path = b"/".to_vec();
            let decoded = decoder.decode_with_cb(&std::mem::take(&mut block), |name, value| {
                if *name == *b":path" && value.len() <= PATH_BYTES_MAX {
                    path = value.into_owned();
                }
            });
            decoded.map_err(|_| invalid())?;
            payload = [BEFORE_PATH, &[path.len() as u8], &path, AFTER_PATH].concat();
            head[..5].copy_from_slice(&[
                0,
                0,
                payload.len() as u8,
                HEADERS,
                ends_stream | END_HEADERS,
            ]);
        }
        to.write_all(&[&head[..], &payload].concat()).await?;
    }
}

/// The header block in a HEADERS frame (RFC 9113, 6.2).
fn fragment(mut payload: &[u8], flags: u8) -> Option<&[u8]> {
    if flags & PADDED != 0 {
        let (padding, rest) = payload.split_first()?;
        payload = &rest[..rest.len().checked_sub(usize::from(*padding))?];
    }
    payload.get(if flags & PRIORITY == 0 { 0 } else { 5 }..)
}
