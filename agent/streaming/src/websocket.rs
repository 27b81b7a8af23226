//! The server's end of a WebSocket, as messages or as a byte stream.

use std::io;
use std::pin::Pin;

use bytes::Bytes;
use futures::future::ready;
use futures::{SinkExt, StreamExt, TryStreamExt};
use tokio::io::{AsyncRead, AsyncWrite, Join};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_util::io::{CopyToBytes, SinkWriter, StreamReader};

/// The largest message that a client may send; a message is held in memory whole. kubectl sends 32 KiB at a time.
const MESSAGE_BYTES_MAX: usize = 4 << 20;
const BUFFER_BYTES: usize = 32 << 10;

/// `io` has completed the HTTP handshake.
pub(crate) async fn accept<S: AsyncRead + AsyncWrite + Unpin>(io: S) -> WebSocketStream<S> {
    let config = WebSocketConfig::default()
        .read_buffer_size(BUFFER_BYTES)
        .write_buffer_size(BUFFER_BYTES)
        .max_message_size(Some(MESSAGE_BYTES_MAX))
        .max_frame_size(Some(MESSAGE_BYTES_MAX));
    WebSocketStream::from_raw_socket(io, Role::Server, Some(config)).await
}

type ByteStream = Join<Pin<Box<dyn AsyncRead + Send>>, Pin<Box<dyn AsyncWrite + Send>>>;

/// The contents of the binary messages, without their boundaries.
pub(crate) fn bytes<S>(socket: WebSocketStream<S>) -> ByteStream
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (sink, stream) = socket.split();
    let stream = stream.map_err(io::Error::other).try_filter_map(|message| {
        ready(Ok(match message {
            Message::Binary(data) => Some(data),
            _ => None,
        }))
    });
    let sink = sink.with(|data: Bytes| ready(Ok::<_, Error>(Message::Binary(data))));
    let sink = CopyToBytes::new(sink.sink_map_err(io::Error::other));
    let reader: Pin<Box<dyn AsyncRead + Send>> = Box::pin(StreamReader::new(stream));
    let writer: Pin<Box<dyn AsyncWrite + Send>> = Box::pin(SinkWriter::new(sink));
    tokio::io::join(reader, writer)
}
