//! Passes the frames of exec and attach through, and answers the client's pings in the runtime's place.
//!
//! The runtime closes its socket when the command ends, with up to some megabytes of output unsent. The kernel would answer a ping with
//! a reset and discard that output, and clients take the missing status for success.

use std::io;

use agent_protocol::tunnel::{BACKEND_LINGER, both_directions};
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader,
    BufWriter, copy_buf, sink, split,
};
use tokio::sync::mpsc;
use tokio::time::timeout;

const BUFFER_BYTES: usize = 32 << 10;
/// Answers that wait for a client that does not read. Further pings get none.
const PONGS_MAX: usize = 8;
/// A whole header: the body is always an id of 4 bytes.
const SPDY_PING: [u8; 8] = [0x80, 3, 0, 6, 0, 0, 0, 4];
const WEBSOCKET_PING: u8 = 0x89;
const WEBSOCKET_PONG: u8 = 0x8a;
const WEBSOCKET_MASKED: u8 = 0x80;

#[derive(Clone, Copy)]
pub(crate) enum Framing {
    Spdy,
    WebSocket,
}

/// The part of a frame that was read, and the length of the rest. A frame is never held whole, so its size needs no limit.
struct Head {
    bytes: Vec<u8>,
    rest: u64,
}

impl Head {
    /// Appends `count` bytes, and returns the last eight of them as a big-endian number.
    async fn read(&mut self, from: &mut (impl AsyncRead + Unpin), count: usize) -> io::Result<u64> {
        let start = self.bytes.len();
        self.bytes.resize(start + count, 0);
        from.read_exact(&mut self.bytes[start..]).await?;
        let added = self.bytes[start..].iter();
        Ok(added.fold(0, |number, byte| (number << 8) | u64::from(*byte)))
    }

    async fn forward(
        self,
        from: &mut (impl AsyncBufRead + Unpin),
        to: &mut (impl AsyncWrite + Unpin),
    ) -> io::Result<()> {
        to.write_all(&self.bytes).await?;
        copy_buf(&mut from.take(self.rest), to).await.map(drop)
    }
}

impl Framing {
    /// Reads a frame's header, and the body too if the frame is a ping.
    async fn read_head(self, from: &mut (impl AsyncRead + Unpin)) -> io::Result<Head> {
        let mut head = Head {
            bytes: Vec::new(),
            rest: 0,
        };
        let is_ping = match self {
            Self::Spdy => {
                head.rest = head.read(from, 8).await? & 0xff_ffff;
                head.bytes == SPDY_PING
            }
            Self::WebSocket => {
                head.rest = match head.read(from, 2).await? & 0x7f {
                    126 => head.read(from, 2).await?,
                    127 => head.read(from, 8).await?,
                    length => length,
                };
                if head.bytes[1] & WEBSOCKET_MASKED != 0 {
                    head.read(from, 4).await?;
                }
                head.bytes[0] == WEBSOCKET_PING && head.rest < 126
            }
        };
        if is_ping {
            let length = std::mem::take(&mut head.rest);
            head.read(from, length as usize).await?;
        }
        Ok(head)
    }

    /// The answer, if the frame is a client's ping.
    fn pong(self, frame: &[u8]) -> Option<Vec<u8>> {
        match (self, frame) {
            // An even id answers a ping of the runtime.
            (Self::Spdy, [.., id]) if frame.starts_with(&SPDY_PING) && id % 2 == 1 => {
                Some(frame.to_vec())
            }
            (Self::WebSocket, [WEBSOCKET_PING, WEBSOCKET_MASKED..=0xfd, rest @ ..]) => {
                let (mask, body) = rest.split_at_checked(4)?;
                let mut pong = vec![WEBSOCKET_PONG, body.len() as u8];
                pong.extend(
                    body.iter()
                        .zip(mask.iter().cycle())
                        .map(|(byte, mask)| byte ^ mask),
                );
                Some(pong)
            }
            _ => None,
        }
    }
}

/// Runs until the runtime or the client closes.
pub(crate) async fn relay(
    framing: Framing,
    client: impl AsyncRead + AsyncWrite,
    runtime: impl AsyncRead + AsyncWrite,
) {
    let (from_client, to_client) = split(client);
    let (from_runtime, to_runtime) = split(runtime);
    let (pongs, mut due) = mpsc::channel(PONGS_MAX);
    let input = async {
        let mut from = BufReader::with_capacity(BUFFER_BYTES, from_client);
        let mut to = BufWriter::new(to_runtime);
        while let Ok(head) = framing.read_head(&mut from).await {
            if let Some(pong) = framing.pong(&head.bytes) {
                let _ = pongs.try_send(pong);
            } else if head.forward(&mut from, &mut to).await.is_err() {
                let _ = copy_buf(&mut from, &mut sink()).await;
                break;
            }
        }
        let _ = timeout(BACKEND_LINGER, to.shutdown()).await;
    };
    let output = async {
        let mut from = BufReader::with_capacity(BUFFER_BYTES, from_runtime);
        let mut to = BufWriter::new(to_client);
        loop {
            let pong = tokio::select! {
                pong = due.recv() => pong,
                _ = from.fill_buf() => None,
            };
            if let Some(pong) = pong {
                to.write_all(&pong).await?;
                to.flush().await?;
                continue;
            }
            let Ok(head) = framing.read_head(&mut from).await else {
                break;
            };
            if head.forward(&mut from, &mut to).await.is_err() {
                break;
            }
        }
        to.shutdown().await
    };
    both_directions(input, output).await;
}
