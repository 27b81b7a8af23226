//! Coalesces small writes to one client.
//!
//! h2 writes each data frame separately, and each write costs a TLS record, a system call and a wake-up of the client: fifty of
//! each for a change sent to fifty watches on one connection. So a busy connection yields to the other ready tasks once, and
//! sends their frames together. The first few writes after an idle period are sent at once, because yielding wakes another
//! thread, which costs a single response more than it saves.

use bytes::{Buf, BytesMut};
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

/// The buffer's limit. Beyond it, writes proceed only as fast as the client reads.
const WAITING_BYTES_MAX: usize = 64 << 10;
/// A connection is idle after this long without a write.
const REST: Duration = Duration::from_micros(500);
/// The number of writes that are sent at once after an idle period.
const AT_ONCE: u32 = 4;

/// A stream that buffers writes until `Sending` sends them.
pub(crate) struct Coalesced<T>(Arc<Mutex<Inner<T>>>);

struct Inner<T> {
    stream: T,
    waiting: BytesMut,
    /// The inner stream may hold bytes until it is flushed, as TLS does when the socket's buffer is full.
    unflushed: bool,
    /// `Sending` has finished, so a flush must send the buffer itself.
    alone: bool,
}

impl<T: AsyncRead + AsyncWrite + Unpin> Coalesced<T> {
    fn lock(&self) -> MutexGuard<'_, Inner<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> Inner<T> {
    /// Writes the buffer and flushes the inner stream.
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.waiting.has_remaining() {
            self.unflushed = true;
            let sent = ready!(Pin::new(&mut self.stream).poll_write(context, &self.waiting))?;
            if sent == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.waiting.advance(sent);
        }
        // Free the buffer, so that an idle connection holds no memory.
        self.waiting = BytesMut::new();
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        self.unflushed = false;
        Poll::Ready(Ok(()))
    }

    /// Whether nothing is left to be sent, here or in the stream.
    fn is_sent(&self) -> bool {
        self.waiting.is_empty() && !self.unflushed
    }

    fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.waiting.len() < WAITING_BYTES_MAX {
            return Poll::Ready(Ok(()));
        }
        self.poll_send(context)
    }
}

/// Wraps a stream. Returns the buffered stream for the connection, and the driver that runs the connection and sends the buffer.
pub(crate) fn coalesced<T>(stream: T) -> (Coalesced<T>, Sending<T>) {
    let inner = Arc::new(Mutex::new(Inner {
        stream,
        waiting: BytesMut::new(),
        unflushed: false,
        alone: false,
    }));
    (Coalesced(inner.clone()), Sending(Coalesced(inner)))
}

/// The driver that sends a `Coalesced` stream's buffer.
pub(crate) struct Sending<T>(Coalesced<T>);

impl<T: AsyncRead + AsyncWrite + Unpin> Sending<T> {
    /// Runs the connection, and sends what it writes.
    pub async fn run<C: Future>(self, connection: C) -> C::Output {
        let mut connection = pin!(connection);
        let mut waited = false;
        let (mut in_a_row, mut sent) = (0, Instant::now());
        let output = std::future::poll_fn(|context| {
            let polled = connection.as_mut().poll(context);
            let mut inner = self.0.lock();
            if polled.is_ready() {
                // The connection was shut down with everything sent, or was upgraded and now belongs to another task, which does
                // its own flushing.
                inner.alone = true;
                let _ = inner.poll_send(context);
            } else if inner.is_sent() {
                waited = false;
            } else if !waited && in_a_row >= AT_ONCE && sent.elapsed() < REST {
                waited = true;
                context.waker().wake_by_ref();
            } else if inner.poll_send(context).is_ready() {
                // An error is ignored here, because the connection sees it on its next read or write.
                waited = false;
                in_a_row = if sent.elapsed() < REST {
                    in_a_row + 1
                } else {
                    1
                };
                sent = Instant::now();
            }
            polled
        });
        output.await
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> AsyncRead for Coalesced<T> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.lock().stream).poll_read(context, into)
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Coalesced<T> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut inner = self.lock();
        ready!(inner.poll_room(context))?;
        inner.waiting.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut inner = self.lock();
        ready!(inner.poll_room(context))?;
        slices
            .iter()
            .for_each(|slice| inner.waiting.extend_from_slice(slice));
        Poll::Ready(Ok(slices.iter().map(|slice| slice.len()).sum()))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut inner = self.lock();
        match inner.alone {
            true => inner.poll_send(context),
            false => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut inner = self.lock();
        ready!(inner.poll_send(context))?;
        Pin::new(&mut inner.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter, DuplexStream, duplex};
    use tokio::task::yield_now;
    use tokio::time::timeout;

    /// The number of bytes that one read by the client returns.
    async fn read(end: &mut DuplexStream) -> usize {
        let mut into = vec![0; 1 << 20];
        end.read(&mut into).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_written_in_a_row_goes_together() {
        const WRITES: usize = 100;
        let (stream, mut end) = duplex(1 << 20);
        let (mut stream, sending) = coalesced(stream);
        let serving = tokio::spawn(sending.run(async move {
            for _ in 0..WRITES {
                stream.write_all(&[7; 10]).await.unwrap();
                stream.flush().await.unwrap();
                yield_now().await;
            }
            // Keep the connection open without further wake-ups.
            std::future::pending::<()>().await;
        }));
        let mut reads = Vec::new();
        while reads.iter().sum::<usize>() < 10 * WRITES {
            reads.push(read(&mut end).await);
        }
        serving.abort();
        let (first, rest) = reads.split_at(AT_ONCE as usize);
        assert!(first.iter().all(|read| *read == 10), "{first:?}");
        // Each write waits for one yield, during which one more write arrives.
        assert_eq!(rest.len(), (WRITES - first.len()) / 2, "{rest:?}");
    }

    #[tokio::test]
    async fn a_client_that_does_not_read_is_waited_for() {
        let (stream, mut end) = duplex(1 << 10);
        let (mut stream, sending) = coalesced(stream);
        let serving = tokio::spawn(sending.run(async move {
            for _ in 0..1_000 {
                stream.write_all(&[7; 1_000]).await.unwrap();
                yield_now().await;
            }
            stream.shutdown().await.unwrap();
        }));
        for _ in 0..10_000 {
            yield_now().await;
        }
        assert!(!serving.is_finished(), "a megabyte was taken for sent");
        let mut all = Vec::new();
        end.read_to_end(&mut all).await.unwrap();
        assert_eq!(all.len(), 1_000_000);
        serving.await.unwrap();
    }

    /// The end of a response must be sent even though no write follows. Like TLS, a `BufWriter` holds the bytes that the socket
    /// cannot take.
    #[tokio::test(start_paused = true)]
    async fn what_the_stream_keeps_is_sent_as_its_client_reads() {
        const ANSWER: usize = 5_000;
        let (stream, mut end) = duplex(1_000);
        let (mut stream, sending) = coalesced(BufWriter::new(stream));
        let serving = tokio::spawn(sending.run(async move {
            stream.write_all(&[7; ANSWER]).await.unwrap();
            stream.flush().await.unwrap();
            std::future::pending::<()>().await;
        }));
        let mut answer = vec![0; ANSWER];
        let whole = timeout(Duration::from_secs(1), end.read_exact(&mut answer)).await;
        let read = whole.expect("a part of it stays where it is").unwrap();
        assert_eq!(read, ANSWER);
        serving.abort();
    }

    #[tokio::test]
    async fn what_outlives_the_connection_flushes_itself() {
        let (stream, mut end) = duplex(1 << 20);
        let (mut stream, sending) = coalesced(stream);
        let upgrading = async {
            stream.write_all(b"101").await.unwrap();
            stream
        };
        let mut upgraded = sending.run(upgrading).await;
        assert_eq!(read(&mut end).await, 3);
        upgraded.write_all(b"more").await.unwrap();
        upgraded.flush().await.unwrap();
        assert_eq!(read(&mut end).await, 4);
    }

    #[tokio::test]
    async fn a_client_that_went_away_ends_it() {
        let (stream, end) = duplex(1 << 10);
        let (mut stream, sending) = coalesced(stream);
        drop(end);
        let read = sending.run(async {
            stream.write_all(b"hello").await.unwrap();
            yield_now().await;
            yield_now().await;
            stream.read_u8().await
        });
        assert!(read.await.is_err());
    }
}
