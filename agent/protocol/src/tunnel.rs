//! A byte stream over the frames of a `Tunnel` call, for both of its ends.
//!
//! Tunnels share an HTTP/2 connection with the agent's session, and a few unread streams would use up that connection's window and
//! stop the heartbeats. So each side always reads its frames, and limits the sender by credit instead.

use std::net::IpAddr;
use std::pin::pin;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::io::{
    AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, copy, sink, split,
};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

use crate::proto::{TunnelFrame, tunnel_frame::Kind};

/// Bytes that a side may send before they are consumed. Part of the protocol.
const WINDOW_BYTES: usize = 256 << 10;
/// The most data in one frame.
pub const CHUNK_BYTES: usize = 32 << 10;
/// Frames that wait to be sent.
pub const FRAME_QUEUE: usize = 8;
/// A tunnel without traffic is closed after this time (the kubelet's `streamingConnectionIdleTimeout`).
pub const IDLE_TIMEOUT: Duration = Duration::from_hours(4);
/// How long the side that closes waits for the other to confirm. Dropping the call earlier could discard data still on its way.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a backend may go on after its client has left.
pub const BACKEND_LINGER: Duration = Duration::from_secs(5);
/// How long a client may take to read the last output. Closing its socket earlier would answer its next ping with a reset, which
/// discards what the kernel has not sent yet.
const CLIENT_LINGER: Duration = Duration::from_secs(300);

/// One direction of a tunnel. It ends when the call ends or breaks.
pub type Frames = BoxStream<'static, TunnelFrame>;

/// False for the addresses that mean the machine itself or its link, such as a cloud's metadata service. No tunnel leads there.
pub fn is_global_unicast(address: IpAddr) -> bool {
    let address = address.to_canonical();
    let is_link_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    !(is_link_local || address.is_loopback() || address.is_unspecified() || address.is_multicast())
}

/// The frames of a call up to its first error.
pub fn until_error<E: Send + 'static>(
    frames: impl futures::Stream<Item = Result<TunnelFrame, E>> + Send + 'static,
) -> Frames {
    let frames = frames.scan((), |(), frame| std::future::ready(frame.ok()));
    frames.boxed()
}

/// Carries bytes between `local` and the tunnel until either closes. Data that has arrived by then is still written to `local`, for at
/// most `flush_timeout`.
pub async fn pump(
    local: impl AsyncRead + AsyncWrite,
    incoming: Frames,
    outgoing: mpsc::Sender<TunnelFrame>,
    flush_timeout: Duration,
) {
    let (mut reader, writer) = split(local);
    let (buffer, buffered) = tokio::io::duplex(WINDOW_BYTES);
    let credit = Semaphore::new(WINDOW_BYTES);
    let delivering = deliver(buffered, writer, outgoing.downgrade());
    let exchanging = async {
        {
            let mut receiving = pin!(receive(incoming, buffer, &credit));
            tokio::select! {
                () = &mut receiving => {}
                () = send(&mut reader, outgoing, &credit) => {
                    let _ = timeout(CLOSE_TIMEOUT, receiving).await;
                }
            }
        }
        // `local` may have to get rid of its output before it reads on.
        let discarding = async {
            let _ = copy(&mut reader, &mut sink()).await;
            std::future::pending::<()>().await;
        };
        let _ = timeout(flush_timeout, discarding).await;
    };
    tokio::select! {
        () = delivering => {}
        () = exchanging => {}
    }
}

/// Never waits for `buffer` while the other side keeps to its credit.
async fn receive(mut incoming: Frames, mut buffer: DuplexStream, credit: &Semaphore) {
    while let Ok(Some(frame)) = timeout(IDLE_TIMEOUT, incoming.next()).await {
        match frame.kind {
            Some(Kind::Data(data)) => {
                if buffer.write_all(&data).await.is_err() {
                    return;
                }
            }
            Some(Kind::Credit(bytes)) => {
                let used = WINDOW_BYTES.saturating_sub(credit.available_permits());
                credit.add_permits(used.min(bytes as usize));
            }
            Some(Kind::Accept(_)) | None => {}
        }
    }
}

async fn send(
    reader: &mut (impl AsyncRead + Unpin),
    outgoing: mpsc::Sender<TunnelFrame>,
    credit: &Semaphore,
) {
    let mut chunk = vec![0; CHUNK_BYTES];
    while let Ok(length @ 1..) = reader.read(&mut chunk).await {
        let Ok(permits) = credit.acquire_many(length as u32).await else {
            return;
        };
        permits.forget();
        let kind = Some(Kind::Data(chunk[..length].to_vec()));
        if outgoing.send(TunnelFrame { kind }).await.is_err() {
            return;
        }
    }
}

/// After a failed write the data is discarded and still credited, so that the other side can finish.
async fn deliver(
    mut buffered: DuplexStream,
    mut writer: impl AsyncWrite + Unpin,
    outgoing: mpsc::WeakSender<TunnelFrame>,
) {
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut writable = true;
    while let Ok(length @ 1..) = buffered.read(&mut chunk).await {
        writable = writable
            && writer.write_all(&chunk[..length]).await.is_ok()
            && writer.flush().await.is_ok();
        if let Some(outgoing) = outgoing.upgrade() {
            let kind = Some(Kind::Credit(length as u32));
            // A call that has ended needs no credit.
            let _ = outgoing.send(TunnelFrame { kind }).await;
        }
    }
    let _ = writer.shutdown().await;
}

/// Joins two upgraded connections until one closes. The backend's last output reaches the client even if the client is still sending.
pub async fn splice(client: impl AsyncRead + AsyncWrite, backend: impl AsyncRead + AsyncWrite) {
    let (mut from_client, mut to_client) = split(client);
    let (mut from_backend, mut to_backend) = split(backend);
    let input = async {
        if copy(&mut from_client, &mut to_backend).await.is_err() {
            let _ = copy(&mut from_client, &mut sink()).await;
        }
        let _ = timeout(BACKEND_LINGER, to_backend.shutdown()).await;
    };
    let output = async {
        let _ = copy(&mut from_backend, &mut to_client).await;
        to_client.shutdown().await
    };
    both_directions(input, output).await;
}

/// Runs the two directions of a connection until one ends, and then gives the other time to finish.
pub async fn both_directions(
    input: impl Future<Output = ()>,
    output: impl Future<Output = std::io::Result<()>>,
) {
    let (mut input, mut output) = (pin!(input), pin!(output));
    tokio::select! {
        () = &mut input => {
            let _ = timeout(BACKEND_LINGER, output).await;
        }
        ended = &mut output => {
            if ended.is_ok() {
                let _ = timeout(CLIENT_LINGER, input).await;
            }
        }
    }
}

#[cfg(test)]
mod tests;
