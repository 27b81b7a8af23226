//! Packs and indexes this server's history in small steps, on a thread of its own. Each server does so on its own schedule.

use crate::{Replica, store_worker};
use eventstore_disk::Packing;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The number of changes in one step, which then takes some milliseconds.
const STEP_CHANGES: usize = 512;
/// The pause after a step, as a multiple of its duration, so that packing takes at most a quarter of a core.
const PAUSE_FACTOR: u32 = 3;
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// The pause when there is nothing to do, and the longest pause between steps.
const PAUSE_MAX: Duration = Duration::from_secs(2);
const RETRY: Duration = Duration::from_secs(30);

/// Never returns.
pub async fn run(replica: Replica) {
    let mut worker = None;
    loop {
        let began = Instant::now();
        // Packing writes before anything is freed, and would take the space that pruning needs.
        let usage = replica.disk_monitor().own();
        let pause = if usage.is_some_and(|usage| usage.is_below_floor()) {
            PAUSE_MAX
        } else {
            let step = store_worker::step(&replica, "pack", &mut worker, |store| {
                store.pack(STEP_CHANGES)
            });
            match step.await {
                Ok(Packing { more: true, .. }) => {
                    (PAUSE_FACTOR * began.elapsed()).clamp(PAUSE_MIN, PAUSE_MAX)
                }
                Ok(_) => PAUSE_MAX,
                Err(error) => {
                    tracing::error!(%error, retry_s = RETRY.as_secs(), "failed to pack history; retrying");
                    RETRY
                }
            }
        };
        sleep(pause).await;
    }
}
