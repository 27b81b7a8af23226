//! Named background tasks whose failure ends the process.
//!
//! A server that has lost its controllers or its archiver still answers health checks, so it must exit and be restarted. Wrap a task
//! in [`endless`] or [`finite`] before spawning it; the binary runs its work in [`supervise`]. Aborting a task is no failure.
//! Tasks that serve one request or connection are not wrapped, so that no client can end the process.

mod crash_marks;
pub mod inject;
pub mod process;

pub use crash_marks::{CrashMarks, Mark};

use futures::FutureExt;
use std::panic::AssertUnwindSafe;
use std::sync::LazyLock;
use tokio::sync::watch;
use tokio::task::AbortHandle;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    #[error("the background task {0} panicked")]
    Panicked(&'static str),
    #[error("the background task {0} ended unexpectedly")]
    Ended(&'static str),
}

/// The first failure in this process.
static FAILURE: LazyLock<watch::Sender<Option<Failure>>> = LazyLock::new(watch::Sender::default);

/// For a task that must run until it is aborted: a panic and a return are both failures.
pub fn endless(
    name: &'static str,
    task: impl Future<Output = ()> + Send + 'static,
) -> impl Future<Output = ()> + Send {
    run(name, task.boxed(), false)
}

/// For a task that returns when its work is done or its owner is gone: only a panic is a failure.
pub fn finite(
    name: &'static str,
    task: impl Future<Output = ()> + Send + 'static,
) -> impl Future<Output = ()> + Send {
    run(name, task.boxed(), true)
}

/// Spawns an [`endless`] task on the current runtime.
pub fn spawn(name: &'static str, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
    tokio::spawn(endless(name, task)).abort_handle()
}

async fn run(name: &'static str, task: futures::future::BoxFuture<'static, ()>, may_end: bool) {
    let failure = match AssertUnwindSafe(inject::into(name, task))
        .catch_unwind()
        .await
    {
        Ok(()) if may_end => return,
        Ok(()) => Failure::Ended(name),
        Err(_) => Failure::Panicked(name),
    };
    tracing::error!(task = name, "{failure}");
    FAILURE.send_modify(|first| *first = first.or(Some(failure)));
}

/// Runs `work`, and drops it as soon as a task of this process fails.
pub async fn supervise<T>(work: impl Future<Output = T>) -> Result<T, Failure> {
    let (mut failure, mut work) = (FAILURE.subscribe(), Box::pin(work));
    loop {
        if let Some(failure) = *failure.borrow_and_update() {
            return Err(failure);
        }
        tokio::select! {
            _ = failure.changed() => {}
            // The work may have ended because a task failed.
            output = &mut work => return FAILURE.borrow().map_or(Ok(output), Err),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::pending;
    use std::time::Duration;

    /// One test, because the failure belongs to the process.
    #[tokio::test(start_paused = true)]
    async fn only_a_panic_or_an_unexpected_return_ends_the_work() {
        let panics = || async { panic!("expected by the test") };
        for (task, expected) in [
            (finite("a", async {}).boxed(), Ok(())),
            (async { spawn("b", pending()).abort() }.boxed(), Ok(())),
            (finite("c", panics()).boxed(), Err(Failure::Panicked("c"))),
            (endless("d", panics()).boxed(), Err(Failure::Panicked("d"))),
            (endless("e", async {}).boxed(), Err(Failure::Ended("e"))),
        ] {
            FAILURE.send_replace(None);
            tokio::spawn(task);
            assert_eq!(
                supervise(tokio::time::sleep(Duration::from_secs(1))).await,
                expected
            );
        }
    }
}
