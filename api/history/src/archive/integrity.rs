//! Whether all that is archived can be restored: the leader looks now and then, beside what it writes.
//!
//! Whoever writes sees the last file only. Older ones may go meanwhile, by a bucket's rule for old objects or by an operator who removes what
//! is damaged, and then nothing behind them is of use. What is found is said, and mended by whoever writes (`write`): history may still have it.

use super::archiver::looks_after;
use super::chains::Heads;
use super::opener::Opening;
use super::{ArchiveError, Chains};
use replica::Replica;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a server leads before it looks.
const FIRST: Duration = Duration::from_secs(60);
/// Between two looks, each of which reads the head of every file: buckets' rules are carried out once a day.
pub const INTERVAL: Duration = Duration::from_secs(6 * 3_600);
/// After each look in a row that failed it waits so many times as long, up to that: what can't be read may stay so, and all else is read anew.
const LONGER: u32 = 4;

/// Runs as long as the server; works while it leads. `severed` is set where something is missing.
pub async fn keep(replica: &Replica, opening: Opening, severed: &AtomicBool) {
    keep_every(FIRST, INTERVAL, replica, opening, severed).await;
}

pub async fn keep_every(
    first: Duration,
    interval: Duration,
    replica: &Replica,
    mut opening: Opening,
    severed: &AtomicBool,
) {
    let (mut next, mut after_error) = (Instant::now(), first);
    loop {
        sleep(first).await;
        if !looks_after(replica) {
            (next, after_error) = (Instant::now(), first);
            continue;
        }
        if Instant::now() < next {
            continue;
        }
        let wait = match missing(replica, &mut opening).await {
            Ok(missing) => {
                after_error = first;
                if let Some(missing) = missing {
                    tracing::warn!(%missing, "not all that is archived can be restored; what history still has of it is archived again");
                    severed.store(true, Ordering::Relaxed);
                }
                interval
            }
            Err(error) => {
                let wait = after_error;
                after_error = interval.min(after_error * LONGER);
                tracing::warn!(%error, wait_s = wait.as_secs(), "it could not be looked whether all that is archived can be restored; trying again");
                wait
            }
        };
        next = Instant::now() + wait;
    }
}

/// Why the end of the archive can't be restored, if it can't.
async fn missing(replica: &Replica, opening: &mut Opening) -> Result<Option<String>, ArchiveError> {
    let (archive, cluster) = (opening.archive().await?, replica.view().cluster);
    let chains = Chains::found(&archive, cluster, &mut Heads::new()).await?;
    Ok(chains.and_then(|chains| chains.lost().map(ToString::to_string)))
}
