//! A group of futures that tokio schedules as one task.
//!
//! Raft's tasks (openraft's core, replication, connections, the proposal queue) pass each other work that takes microseconds. As separate
//! tokio tasks they would wake another thread for each piece, which costs more than the work. Members of a group never run in parallel,
//! so none may block or compute for long: it would delay heartbeats.

use std::any::Any;
use std::fmt;
use std::future::{Future, poll_fn};
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::sync::{mpsc, oneshot};
use tokio::task::coop;

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

tokio::task_local! {
    /// The current task's group. It is weak, so that a group ends when its handles are dropped and its tasks are done.
    static CURRENT: mpsc::WeakUnboundedSender<Task>;
}

/// A handle for spawning tasks into a group. Clones share the group.
#[derive(Clone)]
pub struct TaskGroup(mpsc::UnboundedSender<Task>);

impl fmt::Debug for TaskGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TaskGroup")
    }
}

impl TaskGroup {
    /// Creates a group on the current tokio runtime.
    #[expect(
        clippy::new_without_default,
        reason = "needs a tokio runtime, which `Default` should not"
    )]
    pub fn new() -> Self {
        let (sender, spawned) = mpsc::unbounded_channel();
        // Otherwise the members would share one cooperative budget, and all stall when it is spent. `FuturesUnordered` still yields to
        // other tasks after polling each member.
        let running = coop::unconstrained(run(spawned));
        tokio::spawn(CURRENT.scope(sender.downgrade(), running));
        Self(sender)
    }

    /// Spawns a task in this group. Dropping the handle detaches it.
    pub fn spawn<F>(&self, future: F) -> TaskHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let (task, joined) = with_handle(future);
        // This fails only while the runtime shuts down, which drops all tasks anyway.
        let _ = self.0.send(Box::pin(task));
        joined
    }

    /// Runs `future` so that its calls of [`spawn`] use this group.
    pub fn enter<F: Future>(&self, future: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self.0.downgrade(), future)
    }
}

/// Spawns a task in the caller's group, or as a plain tokio task if there is none.
pub fn spawn<F>(future: F) -> TaskHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    let current = CURRENT.try_with(mpsc::WeakUnboundedSender::upgrade);
    match current.ok().flatten() {
        Some(sender) => TaskGroup(sender).spawn(future),
        None => {
            let (task, joined) = with_handle(future);
            tokio::spawn(task);
            joined
        }
    }
}

async fn run(mut spawned: mpsc::UnboundedReceiver<Task>) {
    let mut running = FuturesUnordered::new();
    let mut closed = false;
    poll_fn(|context| {
        loop {
            while !closed {
                match spawned.poll_recv(context) {
                    Poll::Ready(Some(task)) => running.push(task),
                    Poll::Ready(None) => closed = true,
                    Poll::Pending => break,
                }
            }
            match running.poll_next_unpin(context) {
                Poll::Ready(Some(())) => {}
                Poll::Ready(None) if closed => return Poll::Ready(()),
                Poll::Ready(None) | Poll::Pending => return Poll::Pending,
            }
        }
    })
    .await;
}

/// A future for a spawned task's result.
pub struct TaskHandle<T>(oneshot::Receiver<Result<T, TaskError>>);

/// Why a task has no result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TaskError {
    #[error("the task panicked: {0}")]
    Panicked(String),
    /// The runtime has shut down.
    #[error("the task was dropped")]
    Dropped,
}

impl<T> Future for TaskHandle<T> {
    type Output = Result<T, TaskError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let result = self.0.poll_unpin(context);
        result.map(|result| result.unwrap_or(Err(TaskError::Dropped)))
    }
}

fn with_handle<F: Future>(future: F) -> (impl Future<Output = ()>, TaskHandle<F::Output>) {
    let (sender, receiver) = oneshot::channel();
    // As in tokio, a panic ends only its own task.
    let task = AssertUnwindSafe(future).catch_unwind().map(|result| {
        let result = result.map_err(|panic| TaskError::Panicked(message(&*panic)));
        // The handle may have been dropped.
        let _ = sender.send(result);
    });
    (task, TaskHandle(receiver))
}

fn message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
    use std::sync::{Arc, Mutex};
    use std::time::Duration;
    use tokio::runtime::Handle;
    use tokio::task::yield_now;
    use tokio::time::timeout;

    /// Two tasks that pass a number back and forth `times` times.
    fn ping_pong(
        times: u32,
    ) -> (
        impl Future<Output = ()> + Send,
        impl Future<Output = ()> + Send,
    ) {
        let (to, mut taken) = mpsc::channel(1);
        let (fro, mut given) = mpsc::channel(1);
        let one = async move {
            for number in 0..times {
                to.send(number).await.unwrap();
                assert_eq!(given.recv().await, Some(number));
            }
        };
        let other = async move {
            while let Some(number) = taken.recv().await {
                fro.send(number).await.unwrap();
            }
        };
        (one, other)
    }

    #[test]
    fn none_of_many_wakes_from_other_threads_is_lost() {
        const NUMBERS: u64 = 100_000;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .build()
            .unwrap();
        let sum = runtime.block_on(async {
            let task_group = TaskGroup::new();
            let (sender, mut receiver) = mpsc::unbounded_channel();
            for first in 0..2 {
                let sender = sender.clone();
                std::thread::spawn(move || {
                    (first..NUMBERS)
                        .step_by(2)
                        .for_each(|number| sender.send(number).unwrap());
                });
            }
            drop(sender);
            let sum = task_group.spawn(async move {
                let mut sum = 0;
                while let Some(number) = receiver.recv().await {
                    sum += number;
                }
                sum
            });
            sum.await
        });
        assert_eq!(sum, Ok(NUMBERS * (NUMBERS - 1) / 2));
    }

    #[tokio::test]
    async fn busy_group_yields_to_other_tasks() {
        let task_group = TaskGroup::new();
        let (one, other) = ping_pong(u32::MAX);
        task_group.spawn(one);
        task_group.spawn(other);
        for _ in 0..100 {
            yield_now().await;
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn nested_tasks_join_the_group_and_never_run_in_parallel() {
        let task_group = TaskGroup::new();
        let (busy, overlaps) = (Arc::<AtomicBool>::default(), Arc::<AtomicUsize>::default());
        let piece = {
            let (busy, overlaps) = (busy.clone(), overlaps.clone());
            move || {
                overlaps.fetch_add(
                    usize::from(busy.swap(true, Ordering::SeqCst)),
                    Ordering::SeqCst,
                );
                std::thread::sleep(Duration::from_micros(50));
                busy.store(false, Ordering::SeqCst);
            }
        };
        let spawned = task_group.enter(async {
            let mut tasks = Vec::new();
            for _ in 0..4 {
                let piece = piece.clone();
                tasks.push(spawn(async move {
                    let inner = spawn({
                        let piece = piece.clone();
                        async move { piece() }
                    });
                    for _ in 0..50 {
                        piece();
                        yield_now().await;
                    }
                    inner.await.unwrap();
                }));
            }
            tasks
        });
        for task in spawned.await {
            task.await.unwrap();
        }
        assert_eq!(overlaps.load(Ordering::SeqCst), 0);
    }

    #[tokio::test]
    async fn panic_ends_only_its_task_and_is_reported() {
        let task_group = TaskGroup::new();
        let panics = task_group.spawn(async { panic!("injected panic") });
        let number = 7;
        let other = task_group.spawn(async move { number });
        let error: Result<(), _> = panics.await;
        assert_eq!(error, Err(TaskError::Panicked("injected panic".to_owned())));
        assert_eq!(other.await, Ok(7));
    }

    #[tokio::test]
    async fn dropped_group_runs_until_its_tasks_finish() {
        let task_group = TaskGroup::new();
        let weak = task_group.0.downgrade();
        let (sender, receiver) = oneshot::channel();
        let seen = Arc::<Mutex<Option<bool>>>::default();
        let sees = seen.clone();
        let task = task_group.spawn(async move {
            let number: u32 = receiver.await.unwrap();
            // The group's last handle is gone, so this spawns a plain tokio task.
            spawn(async move {
                let task_group = CURRENT.try_with(|_| ()).is_ok();
                *sees.lock().unwrap() = Some(task_group);
            })
            .await
            .unwrap();
            number
        });
        drop(task_group);
        yield_now().await;
        assert!(weak.upgrade().is_none());
        sender.send(7).unwrap();
        let joined = timeout(Duration::from_secs(10), task).await;
        assert_eq!(joined.unwrap(), Ok(7));
        assert_eq!(*seen.lock().unwrap(), Some(false));
        yield_now().await;
        let tasks = Handle::current().metrics().num_alive_tasks();
        assert_eq!(tasks, 0, "the group's own task has ended");
    }
}
