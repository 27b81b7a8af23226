//! The leader's periodic check that the end of the archive can be restored.
//!
//! The archiver sees only the last file. A bucket's lifecycle rule or an operator may delete an older one, which makes all later files
//! unusable. The check logs such a gap and tells the archiver to fill it from the retained history.

use super::archiver::{ReplicaSource, is_archiver};
use super::chains::Heads;
use super::holes;
use super::opener::Opener;
use super::{ArchiveError, Chains};
use replica::Replica;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a server leads before it looks.
const FIRST_CHECK_DELAY: Duration = Duration::from_secs(60);
/// Between two looks, each of which reads the head of every file: buckets' rules are carried out once a day.
pub const INTERVAL: Duration = Duration::from_secs(6 * 3_600);
/// After each look in a row that failed it waits so many times as long, up to that: what can't be read may stay so, and all else is read anew.
const BACKOFF_FACTOR: u32 = 4;

/// Runs as long as the server; works while it leads. `has_gap` is set where something is missing.
pub async fn run(replica: &Replica, opener: Opener, has_gap: &AtomicBool) {
    run_every(FIRST_CHECK_DELAY, INTERVAL, replica, opener, has_gap).await;
}

pub async fn run_every(
    first: Duration,
    interval: Duration,
    replica: &Replica,
    mut opener: Opener,
    has_gap: &AtomicBool,
) {
    let (mut next, mut after_error) = (Instant::now(), first);
    loop {
        sleep(first).await;
        if !is_archiver(replica) {
            (next, after_error) = (Instant::now(), first);
            continue;
        }
        if Instant::now() < next {
            continue;
        }
        let wait = match find_defect(replica, &mut opener).await {
            Ok(defect) => {
                after_error = first;
                if let Some(defect) = defect {
                    tracing::warn!(%defect, "part of the archive cannot be restored; archiving it again from the retained history");
                    has_gap.store(true, Ordering::Relaxed);
                }
                interval
            }
            Err(error) => {
                let wait = after_error;
                after_error = interval.min(after_error * BACKOFF_FACTOR);
                tracing::warn!(%error, wait_s = wait.as_secs(), "failed to check the archive's integrity; retrying");
                wait
            }
        };
        next = Instant::now() + wait;
    }
}

/// Why the end of the archive can't be restored, if it can't. A hole before the newest base is filled here, because the archiver only appends.
async fn find_defect(
    replica: &Replica,
    opener: &mut Opener,
) -> Result<Option<String>, ArchiveError> {
    let (archive, cluster) = (opener.archive().await?, replica.view().cluster);
    let Some(chains) = Chains::find(&archive, cluster, &mut Heads::new()).await? else {
        return Ok(None);
    };
    if let Some(lost) = chains.lost() {
        return Ok(Some(lost.to_string()));
    }
    let horizon = replica.store().horizon();
    if let Some((after, _)) = holes::first(&chains, horizon) {
        tracing::warn!(
            after,
            "events before a base are missing from the archive; archiving them again"
        );
        holes::fill(&archive, &ReplicaSource::of(replica), horizon).await?;
    }
    Ok(None)
}
