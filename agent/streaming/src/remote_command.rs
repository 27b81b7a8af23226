//! Translates `v5.channel.k8s.io` over WebSocket to `v4.channel.k8s.io` over SPDY.
//!
//! A WebSocket message is a channel's number and its data; SPDY has a stream for each channel. v5 adds a message that closes a
//! channel, which is how a command learns that its input has ended.

use std::io;
use std::time::Duration;

use futures::stream::{SplitSink, SplitStream};
use futures::{SinkExt, StreamExt};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::time::{Instant, MissedTickBehavior, interval_at, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_util::codec::FramedRead;

use crate::Channels;
use crate::spdy::{self, Frame};

const STDIN: u8 = 0;
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
/// Carries one `Status`, with the exit code.
const STATUS: u8 = 3;
const RESIZE: u8 = 4;
const CLOSE: u8 = 255;

const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// kubectl gives up after a minute without a pong. Its pings wait behind input that the command does not read, so pongs are also sent
/// unasked.
const PONG_INTERVAL: Duration = Duration::from_secs(15);
const STATUS_BYTES_MAX: usize = 64 << 10;

type FromRuntime<R> = FramedRead<ReadHalf<R>, spdy::Frames>;

fn stream_of(channel: u8) -> u32 {
    2 * u32::from(channel) + 1
}

/// Runs until the command has ended or the client has left.
pub(crate) async fn translate<C, R>(client: WebSocketStream<C>, runtime: R, channels: Channels)
where
    C: AsyncRead + AsyncWrite + Unpin,
    R: AsyncRead + AsyncWrite,
{
    let (mut to_client, from_client) = client.split();
    let (from_runtime, mut to_runtime) = tokio::io::split(runtime);
    let mut from_runtime = FramedRead::new(from_runtime, spdy::Frames);
    let opening = open_streams(&mut from_runtime, &mut to_runtime, channels);
    let opened = timeout(OPEN_TIMEOUT, opening).await;
    let status = match opened.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Err(error) => failure(&format!("failed to open the runtime's streams: {error}")),
        Ok(()) => tokio::select! {
            () = copy_input(from_client, to_runtime, channels) => {
                // Answers the client's Close.
                let _ = to_client.close().await;
                return;
            }
            status = copy_output(from_runtime, &mut to_client, channels) => match status {
                Ok(status) => status,
                Err(_) => return,
            },
        },
    };
    let close = Message::Close(Some(CloseFrame {
        code: CloseCode::Normal,
        reason: "".into(),
    }));
    if to_client.send(message(STATUS, &status)).await.is_ok() {
        let _ = to_client.send(close).await;
    }
}

/// The runtime drops data for a stream that it has not yet confirmed, and starts the command once it has all streams.
async fn open_streams<R: AsyncRead + AsyncWrite>(
    from_runtime: &mut FromRuntime<R>,
    to_runtime: &mut WriteHalf<R>,
    channels: Channels,
) -> io::Result<()> {
    let mut opener = spdy::Opener::new();
    for (channel, name, wanted) in [
        (STDIN, "stdin", channels.stdin),
        (STDOUT, "stdout", channels.stdout),
        (STDERR, "stderr", channels.stderr),
        (STATUS, "error", true),
        (RESIZE, "resize", channels.tty),
    ] {
        if !wanted {
            continue;
        }
        let stream = stream_of(channel);
        let frame = opener.open(stream, "streamtype", name)?;
        to_runtime.write_all(&frame).await?;
        if from_runtime.next().await.transpose()? != Some(Frame::Reply { stream }) {
            return Err(io::Error::other(format!("the {name} stream was refused")));
        }
    }
    Ok(())
}

/// Ends when the client has left.
async fn copy_input<C: AsyncRead + AsyncWrite + Unpin, R: AsyncWrite>(
    mut from_client: SplitStream<WebSocketStream<C>>,
    mut to_runtime: WriteHalf<R>,
    channels: Channels,
) {
    let is_input =
        |channel| (channel == STDIN && channels.stdin) || (channel == RESIZE && channels.tty);
    while let Some(Ok(message)) = from_client.next().await {
        let data = match message {
            Message::Binary(_) | Message::Text(_) => message.into_data(),
            Message::Close(_) => return,
            Message::Ping(_) | Message::Pong(_) | Message::Frame(_) => continue,
        };
        let frame = match &data[..] {
            [CLOSE, channel] if is_input(*channel) => spdy::fin(stream_of(*channel)),
            [channel, data @ ..] if is_input(*channel) && !data.is_empty() => {
                spdy::data(stream_of(*channel), data)
            }
            _ => continue,
        };
        // If the command has ended, its output and status are still to be read.
        let _ = to_runtime.write_all(&frame).await;
    }
}

/// Returns the command's status. An error means that the client has left.
async fn copy_output<C: AsyncRead + AsyncWrite + Unpin, R: AsyncRead>(
    mut from_runtime: FromRuntime<R>,
    to_client: &mut SplitSink<WebSocketStream<C>, Message>,
    channels: Channels,
) -> Result<Vec<u8>, Error> {
    // An empty message on the first output channel tells the client that the streams are open.
    let first = match (channels.stdout, channels.stderr) {
        (true, _) => STDOUT,
        (false, true) => STDERR,
        (false, false) => STATUS,
    };
    to_client.send(message(first, &[])).await?;
    let mut pongs = interval_at(Instant::now() + PONG_INTERVAL, PONG_INTERVAL);
    pongs.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut status = Vec::new();
    loop {
        let frame = tokio::select! {
            frame = from_runtime.next() => frame,
            _ = pongs.tick() => {
                to_client.send(Message::Pong(Default::default())).await?;
                continue;
            }
        };
        match frame {
            Some(Ok(Frame::Data { stream, data, fin })) if stream == stream_of(STATUS) => {
                status.extend_from_slice(&data);
                if fin || status.len() > STATUS_BYTES_MAX {
                    break;
                }
            }
            Some(Ok(Frame::Data { stream, data, .. })) => {
                let channel = [STDOUT, STDERR]
                    .into_iter()
                    .find(|one| stream_of(*one) == stream);
                if let Some(channel) = channel.filter(|_| !data.is_empty()) {
                    to_client.send(message(channel, &data)).await?;
                }
            }
            Some(Ok(Frame::Reset { stream })) if stream == stream_of(STATUS) => break,
            Some(Ok(Frame::Reset { .. } | Frame::Reply { .. })) => {}
            Some(Ok(Frame::GoAway) | Err(_)) | None => break,
        }
    }
    if status.is_empty() {
        // Clients take a missing status for success.
        status = failure("the runtime closed the connection before the command ended");
    }
    Ok(status)
}

fn message(channel: u8, data: &[u8]) -> Message {
    Message::Binary([&[channel], data].concat().into())
}

fn failure(message: &str) -> Vec<u8> {
    let status = serde_json::json!({
        "metadata": {},
        "status": "Failure",
        "reason": "InternalError",
        "code": 500,
        "message": message,
    });
    status.to_string().into_bytes()
}
