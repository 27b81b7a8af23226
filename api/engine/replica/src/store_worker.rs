//! Runs steps of background work on the store, on a thread of their own.

use crate::Replica;
use eventstore_disk::{Store, StoreError};
use seams::Worker;

/// Runs one step on the worker thread `name`. If the thread has died, the next call starts a new one.
pub(crate) async fn step<T: Send + 'static>(
    replica: &Replica,
    name: &'static str,
    worker: &mut Option<Box<dyn Worker>>,
    work: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, String> {
    let thread = match worker.take() {
        Some(thread) => thread,
        None => {
            let started = replica.seams().runtime.worker(name);
            started.map_err(|error| error.to_string())?
        }
    };
    let store = replica.store().clone();
    let result = seams::run(&*thread, move || work(&store)).await;
    let result = result.map_err(|error| error.to_string())?;
    *worker = Some(thread);
    result.map_err(|error| error.to_string())
}
