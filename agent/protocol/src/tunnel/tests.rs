//! Two pumps joined by channels.

use tokio::io::duplex;
use tokio::task::JoinHandle;

use super::*;

const PAUSE: Duration = Duration::from_secs(1);

fn frames(mut receiver: mpsc::Receiver<TunnelFrame>) -> Frames {
    futures::stream::poll_fn(move |context| receiver.poll_recv(context)).boxed()
}

/// Both ends of a tunnel, and a task that ends when both pumps have.
fn tunnel() -> (DuplexStream, DuplexStream, JoinHandle<()>) {
    let (to_right, from_left) = mpsc::channel(FRAME_QUEUE);
    let (to_left, from_right) = mpsc::channel(FRAME_QUEUE);
    let ((left, left_pump), (right, right_pump)) = (duplex(CHUNK_BYTES), duplex(CHUNK_BYTES));
    let pumps = tokio::spawn(async move {
        tokio::join!(
            pump(left_pump, frames(from_right), to_right, IDLE_TIMEOUT),
            pump(right_pump, frames(from_left), to_left, BACKEND_LINGER),
        );
    });
    (left, right, pumps)
}

fn pattern(length: usize) -> Vec<u8> {
    (0..length).map(|at| (at % 251) as u8).collect()
}

#[tokio::test(start_paused = true)]
async fn slow_reader_gets_everything_written_before_the_close() {
    let (mut left, mut right, pumps) = tunnel();
    let sent = pattern(3 * WINDOW_BYTES + 17);
    let writing = async {
        right.write_all(&sent).await.unwrap();
        drop(right);
    };
    let reading = async {
        let (mut received, mut chunk) = (Vec::new(), vec![0; CHUNK_BYTES]);
        while let length @ 1.. = left.read(&mut chunk).await.unwrap() {
            received.extend_from_slice(&chunk[..length]);
            tokio::time::sleep(2 * CLOSE_TIMEOUT).await;
        }
        received
    };
    let ((), received) = tokio::join!(writing, reading);
    assert!(received == sent);
    timeout(PAUSE, pumps).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn stalled_reader_stops_the_writer_but_not_the_frames() {
    let (mut left, mut right, _pumps) = tunnel();
    let mut written = 0;
    while let Ok(length) = timeout(PAUSE, left.write(&[1; 1024])).await {
        written += length.unwrap();
    }
    assert!((WINDOW_BYTES..=WINDOW_BYTES + 3 * CHUNK_BYTES).contains(&written));
    // The credit for this direction travels behind the stalled data.
    let sent = pattern(4 * WINDOW_BYTES);
    let mut received = vec![0; sent.len()];
    let exchange =
        async { tokio::try_join!(right.write_all(&sent), left.read_exact(&mut received)) };
    timeout(PAUSE, exchange).await.unwrap().unwrap();
    assert!(received == sent);
}

#[tokio::test(start_paused = true)]
async fn tunnel_ends_when_its_client_leaves_a_backend_that_does_not_read() {
    let (mut left, _right, pumps) = tunnel();
    left.write_all(&pattern(WINDOW_BYTES)).await.unwrap();
    drop(left);
    timeout(BACKEND_LINGER + PAUSE, pumps)
        .await
        .unwrap()
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn idle_tunnel_is_closed() {
    let (mut left, _right, _pumps) = tunnel();
    let started = tokio::time::Instant::now();
    assert_eq!(left.read(&mut [0]).await.unwrap(), 0);
    assert_eq!(started.elapsed().as_secs(), IDLE_TIMEOUT.as_secs());
}

#[tokio::test(start_paused = true)]
async fn splice_delivers_the_last_output_to_a_client_that_still_sends() {
    let ((mut client, client_end), (mut backend, backend_end)) = (duplex(64), duplex(1024));
    let spliced = tokio::spawn(splice(client_end, backend_end));
    backend.write_all(&pattern(1000)).await.unwrap();
    drop(backend);
    client.write_all(&pattern(100_000)).await.unwrap();
    let mut received = Vec::new();
    client.read_to_end(&mut received).await.unwrap();
    assert_eq!(received, pattern(1000));
    drop(client);
    timeout(PAUSE, spliced).await.unwrap().unwrap();
}
