//! Sends the frames of a connection's many responses in one write.
//!
//! h2 flushes each data frame, which costs a TLS record, a system call and a wake-up of the client: fifty of each for an event that
//! fifty watches share. So a busy connection buffers its frames, lets the other ready tasks add theirs, and then flushes once.

use bytes::{Buf, BytesMut};
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Beyond this, writes proceed only as fast as the client reads.
const BUFFER_BYTES_MAX: usize = 64 << 10;

/// A stream that buffers only within [`Flusher::drive`]. An upgraded connection leaves that, and writes directly.
pub(super) struct Coalesced<T>(Arc<Mutex<Buffered<T>>>);

pub(super) struct Flusher<T>(Coalesced<T>);

struct Buffered<T> {
    stream: T,
    buffer: BytesMut,
    is_corked: bool,
    /// A write or a flush was reported as done, and is not yet.
    owes_flush: bool,
}

pub(super) fn coalesced<T>(stream: T) -> (Coalesced<T>, Flusher<T>) {
    let shared = Arc::new(Mutex::new(Buffered {
        stream,
        buffer: BytesMut::new(),
        is_corked: false,
        owes_flush: false,
    }));
    (Coalesced(shared.clone()), Flusher(Coalesced(shared)))
}

impl<T> Coalesced<T> {
    fn lock(&self) -> MutexGuard<'_, Buffered<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: AsyncWrite + Unpin> Buffered<T> {
    fn poll_drain(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.buffer.has_remaining() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, &self.buffer))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                sent => self.buffer.advance(sent),
            }
        }
        // An idle connection holds no memory.
        self.buffer = BytesMut::new();
        Poll::Ready(Ok(()))
    }

    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(context))?;
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        self.owes_flush = false;
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> Flusher<T> {
    /// Runs the connection until it ends or a flush fails.
    pub async fn drive(
        self,
        connection: impl Future<Output = ()>,
        is_busy: impl Fn() -> bool,
    ) -> io::Result<()> {
        let mut connection = pin!(connection);
        let mut has_yielded = false;
        let driven = std::future::poll_fn(|context| {
            self.0.lock().is_corked = is_busy();
            let polled = connection.as_mut().poll(context);
            let mut buffered = self.0.lock();
            buffered.is_corked = false;
            if polled.is_pending() && buffered.owes_flush {
                if !has_yielded {
                    has_yielded = true;
                    context.waker().wake_by_ref();
                    return Poll::Pending;
                }
                ready!(buffered.poll_flush(context))?;
            }
            has_yielded = false;
            polled.map(Ok)
        });
        driven.await
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Coalesced<T> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.lock().stream).poll_read(context, into)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Coalesced<T> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut buffered = self.lock();
        let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        if !buffered.is_corked || buffered.buffer.len() + bytes > BUFFER_BYTES_MAX {
            ready!(buffered.poll_drain(context))?;
            return Pin::new(&mut buffered.stream).poll_write_vectored(context, slices);
        }
        for slice in slices {
            buffered.buffer.extend_from_slice(slice);
        }
        buffered.owes_flush = true;
        Poll::Ready(Ok(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        self.lock().stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut buffered = self.lock();
        match buffered.is_corked && buffered.owes_flush {
            true => Poll::Ready(Ok(())),
            false => buffered.poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut buffered = self.lock();
        ready!(buffered.poll_flush(context))?;
        Pin::new(&mut buffered.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter};
    use tokio::sync::mpsc;
    use tokio_util::io::InspectWriter;

    #[tokio::test]
    async fn a_busy_connection_sends_the_frames_of_all_ready_tasks_at_once() {
        for (is_busy, expected) in [(true, vec![5_000]), (false, vec![100; 50])] {
            let mut writes = Vec::new();
            let socket = InspectWriter::new(Vec::new(), |bytes: &[u8]| writes.push(bytes.len()));
            let (mut stream, flusher) = coalesced(socket);
            let (sender, mut frames) = mpsc::unbounded_channel();
            sender.send([0; 100]).unwrap();
            for sender in vec![sender; 49] {
                tokio::spawn(async move { sender.send([1; 100]) });
            }
            let connection = async move {
                while let Some(frame) = frames.recv().await {
                    stream.write_all(&frame).await.unwrap();
                    stream.flush().await.unwrap();
                }
                stream.shutdown().await.unwrap();
            };
            flusher.drive(connection, || is_busy).await.unwrap();
            assert_eq!(writes, expected);
        }
    }

    /// The socket keeps bytes until it is flushed, as TLS does.
    #[tokio::test(start_paused = true)]
    async fn a_slow_client_gets_every_byte_in_order_while_the_connection_stays_open() {
        let sent = Vec::from_iter((0..300_007_u32).map(|at| (at % 251) as u8));
        for frame_bytes in [10, 5_000, 2 * BUFFER_BYTES_MAX] {
            let (socket, mut client) = tokio::io::duplex(1_000);
            let (mut stream, flusher) = coalesced(BufWriter::new(socket));
            let bytes = sent.clone();
            let connection = async move {
                for frame in bytes.chunks(frame_bytes) {
                    stream.write_all(frame).await.unwrap();
                    stream.flush().await.unwrap();
                    assert!(stream.lock().buffer.len() <= BUFFER_BYTES_MAX);
                }
                std::future::pending().await
            };
            tokio::spawn(flusher.drive(connection, || true));
            let mut received = vec![0; sent.len()];
            let reading = client.read_exact(&mut received);
            let patience = std::time::Duration::from_secs(1);
            tokio::time::timeout(patience, reading)
                .await
                .unwrap()
                .unwrap();
            assert!(received == sent, "{frame_bytes}");
        }
    }
}
