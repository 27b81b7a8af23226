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
    let sink = sink.with(|data: Bytes| ready(Ok::<_, WriteError>(Message::Binary(data))));
    let sink = CopyToBytes::new(sink);
    let reader: Pin<Box<dyn AsyncRead + Send>> = Box::pin(StreamReader::new(stream));
    let writer: Pin<Box<dyn AsyncWrite + Send>> = Box::pin(SinkWriter::new(sink));
    tokio::io::join(reader, writer)
}

/// `sink_map_err` would panic at a second error, such as that of the shutdown after a failed write.
struct WriteError(Error);

impl From<Error> for WriteError {
    fn from(error: Error) -> Self {
        Self(error)
    }
}

impl From<WriteError> for io::Error {
    fn from(error: WriteError) -> Self {
        Self::other(error.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncWriteExt;

    #[tokio::test]
    async fn a_broken_connection_fails_more_than_once() {
        let (near, _) = tokio::io::duplex(1);
        let mut stream = bytes(WebSocketStream::from_raw_socket(near, Role::Server, None).await);
        for _ in 0..2 {
            assert!(
                stream
                    .write_all(b"a")
                    .await
                    .and(stream.flush().await)
                    .is_err()
            );
        }
    }
}
