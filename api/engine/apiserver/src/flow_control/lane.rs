//! Runs heavy work in turns, on half of the cores at most, and never on a thread that other tasks wait for.

use crate::response::Body;
use futures::future::poll_fn;
use http_body_util::{BodyExt, StreamBody};
use seams::blocking;
use std::sync::Arc;
use std::task::Poll;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};

#[derive(Clone)]
pub(super) struct Lane(Arc<Semaphore>);

impl Lane {
    pub fn new() -> Self {
        let workers = Handle::current().metrics().num_workers();
        Self(Arc::new(Semaphore::new((workers / 2).max(1))))
    }

    /// Produces a body one frame per turn, so that many large responses queue here, and not in front of other requests' tasks.
    /// `sent` is dropped with the body.
    pub fn pace(&self, body: Body, sent: oneshot::Sender<()>) -> Body {
        let state = (self.clone(), body, sent);
        let frames = futures::stream::unfold(state, |(lane, mut body, sent)| async move {
            let frame = lane.in_turns(body.frame()).await?;
            Some((frame, (lane, body, sent)))
        });
        StreamBody::new(frames).boxed_unsync()
    }

    /// Each poll takes a turn. While the work waits for something else, such as a commit or a webhook, the lane is free.
    pub async fn in_turns<T>(&self, mut work: impl Future<Output = T> + Unpin) -> T {
        loop {
            let turn = self.0.acquire().await;
            let polled = poll_fn(|context| {
                Poll::Ready(blocking(|| std::pin::Pin::new(&mut work).poll(context)))
            })
            .await;
            drop(turn);
            if let Poll::Ready(output) = polled {
                return output;
            }
            // The work has registered this task's waker.
            let mut is_woken = false;
            poll_fn(|_| {
                if std::mem::replace(&mut is_woken, true) {
                    Poll::Ready(())
                } else {
                    Poll::Pending
                }
            })
            .await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
    use std::sync::mpsc;
    use std::time::Duration;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn heavy_work_takes_turns_and_does_not_hold_up_other_tasks() {
        let (lane, running) = (Lane::new(), Arc::new(AtomicUsize::new(0)));
        let heavy = Vec::from_iter((0..8).map(|_| {
            let (lane, running) = (lane.clone(), running.clone());
            let work = Box::pin(async move {
                tokio::time::sleep(Duration::from_millis(1)).await;
                let others = running.fetch_add(1, SeqCst);
                // A task that this one spawns would wait for this very thread.
                let (ran, has_run) = mpsc::channel();
                tokio::spawn(async move { ran.send(()) });
                has_run.recv_timeout(Duration::from_secs(10)).unwrap();
                std::thread::sleep(Duration::from_millis(5));
                running.fetch_sub(1, SeqCst);
                others
            });
            tokio::spawn(async move { lane.in_turns(work).await })
        }));
        for task in heavy {
            assert_eq!(task.await.unwrap(), 0);
        }
    }

    #[tokio::test]
    async fn waiting_work_leaves_the_lane_free() {
        let (lane, (send, receive)) = (Lane::new(), oneshot::channel());
        let sending = Box::pin(async { send.send(7) });
        let (received, _) = tokio::join!(lane.in_turns(receive), lane.in_turns(sending));
        assert_eq!(received, Ok(7));
    }
}
