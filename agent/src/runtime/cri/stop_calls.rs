//! Keeps each `StopContainer` call open until the runtime has sent its signal.
//!
//! containerd signals a container only for the first call, even if that is cancelled before the signal goes out. The container would
//! then run until its grace period is over, and be killed without a warning.

use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

/// Before the signal, containerd waits up to 2 s for the container's state from a shim that does not answer.
const SIGNAL_DELAY_MAX: Duration = Duration::from_secs(3);

#[derive(Clone, Default)]
pub(super) struct StopCalls(TaskTracker);

enum Progress<T> {
    Answered(T),
    /// The signal is out, and the call waits for the container's end.
    Signalled(BoxFuture<'static, T>),
}

impl StopCalls {
    /// If this future is dropped, the call is cancelled only once [`SIGNAL_DELAY_MAX`] has passed.
    pub async fn run<T: Send + 'static>(&self, mut call: BoxFuture<'static, T>) -> T {
        let until_signalled = async move {
            match timeout(SIGNAL_DELAY_MAX, &mut call).await {
                Ok(answer) => Progress::Answered(answer),
                Err(_) => Progress::Signalled(call),
            }
        };

        match self.0.spawn(until_signalled).await {
            Ok(Progress::Answered(answer)) => answer,
            Ok(Progress::Signalled(call)) => call.await,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // Only the end of the process cancels the task.
            Err(_) => std::future::pending().await,
        }
    }

    pub async fn wait_for_signals(&self) {
        self.0.close();
        self.0.wait().await;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::sync::oneshot;
    use tokio::time::{Instant, sleep};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_dropped_call_stays_open_until_its_signal_is_out() {
        // Seconds until: the container ends; the caller gives up; the call is closed, and an exit of the agent can go on.
        for (ends, gives_up, closed) in
            [(60, 1, 3), (60, 10, 10), (2, 1, 2), (1, 10, 1), (5, 10, 5)]
        {
            let (calls, begin) = (StopCalls::default(), Instant::now());
            let (open, is_closed) = oneshot::channel::<()>();
            let call = async move {
                sleep(SECOND * ends).await;
                drop(open);
            };

            let answer = timeout(SECOND * gives_up, calls.run(call.boxed())).await;
            assert_eq!(answer.is_ok(), ends < gives_up);

            calls.wait_for_signals().await;
            assert_eq!(begin.elapsed(), SECOND * closed);
            assert!(is_closed.await.is_err());
            assert_eq!(begin.elapsed(), SECOND * closed);
        }
    }
}
