//! A damaged server replaces its state with a copy from a healthy member, and serves what it can meanwhile.
//!
//! Its log and its vote stay. The steps are: write the marker, download and verify the copy, switch the pointer file, replace the
//! snapshot, clear the marker. A crash before the switch leaves the old state in use, and one after it leaves the new.

mod copy;
pub mod handover;
mod plan;

use crate::Replica;
use crate::damage::Marker;
use crate::health;
use crate::rebuild_status::Phase;
use backon::{BackoffBuilder, ExponentialBuilder};
use seams::Peer;
use std::time::Duration;
use tokio::time::sleep;

const CHECK_INTERVAL_MS: u64 = 1_000;
/// The back-off after a failed attempt. It doubles up to the maximum, because an attempt may read and copy everything.
const RETRY_BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_secs(2))
    .with_max_delay(Duration::from_secs(600))
    .without_max_times();
const CLEAN_UP_RETRY: Duration = Duration::from_secs(10);

/// Rebuilds this server whenever it is damaged. Never returns.
pub async fn run(replica: Replica) {
    let mut marker = Marker::read(&*replica.seams().directory);
    let mut failures = 0;
    loop {
        let database = replica.store().database();
        let mut pause = Duration::from_millis(CHECK_INTERVAL_MS);
        if replica.damage().is_some() {
            if marker.as_ref().is_none_or(|it| it.database != *database) {
                marker = replica.mark_damage().or(marker);
            }
            match attempt(&replica, failures).await {
                Outcome::Rebuilt => {
                    failures = 0;
                    // The marker may not have been written, but the clean-up is needed all the same.
                    marker.get_or_insert_with(|| Marker {
                        database: database.to_string(),
                        damage: String::new(),
                    });
                    continue;
                }
                Outcome::Blocked => {
                    // A random delay separates two servers that claimed at the same moment.
                    let delay_ms = replica.seams().entropy.next_u64() % CHECK_INTERVAL_MS;
                    pause += Duration::from_millis(delay_ms);
                }
                Outcome::Failed => {
                    pause = RETRY_BACKOFF
                        .build()
                        .nth(failures)
                        .expect("the back-off is endless");
                    failures += 1;
                }
            }
        } else if let Some(old) = &marker {
            failures = 0;
            replica.0.rebuild.set_phase(Phase::Idle);
            match clean_up(&replica, &old.database).await {
                Ok(()) => marker = None,
                Err(error) => {
                    tracing::warn!(%error, "failed to remove the damaged files; retrying");
                    pause = CLEAN_UP_RETRY;
                }
            }
        }
        sleep(pause).await;
    }
}

enum Outcome {
    Rebuilt,
    Blocked,
    Failed,
}

async fn attempt(replica: &Replica, failures: usize) -> Outcome {
    let rebuild = &replica.0.rebuild;
    let donor = match claim(replica, failures).await {
        Ok(donor) => donor,
        Err(why) => {
            let mut status = rebuild.lock();
            if !matches!(status.phase, Phase::Blocked(_)) {
                tracing::warn!(why, "the damaged state cannot be rebuilt yet");
            }
            (status.phase, status.claimed) = (Phase::Blocked(why), false);
            return Outcome::Blocked;
        }
    };
    tracing::warn!(from = donor.name, "rebuilding the damaged state");
    rebuild.set_phase(Phase::Copying {
        donor: donor.name.clone(),
        percent: 0,
    });
    let result = copy::rebuild_from(replica, &donor).await;
    let mut status = rebuild.lock();
    status.claimed = false;
    match result {
        Ok(()) => {
            tracing::info!(from = donor.name, "rebuilt the damaged state");
            status.succeeded += 1;
            status.phase = Phase::Idle;
            Outcome::Rebuilt
        }
        Err(error) => {
            tracing::warn!(from = donor.name, %error, "failed to rebuild the damaged state; retrying");
            status.failed += 1;
            status.phase = Phase::Failed {
                donor: donor.name,
                error: error.to_string(),
            };
            Outcome::Failed
        }
    }
}

/// Chooses a donor, and claims the turn to rebuild. The members are asked again after the claim, so of two servers that claim together,
/// at least one sees the other's claim and withdraws.
async fn claim(replica: &Replica, failures: usize) -> Result<Peer, String> {
    choose(replica, failures).await?;
    replica.0.rebuild.lock().claimed = true;
    choose(replica, failures).await
}

async fn choose(replica: &Replica, failures: usize) -> Result<Peer, String> {
    let others = health::ask_all(replica).await;
    let situation = plan::Situation {
        name: replica.name(),
        own: health::own(replica),
        leader: replica.node().status().leader.map(|leader| leader.id),
        spare_bytes: spare_bytes(replica),
        failures,
    };
    plan::choose(&situation, &others)
}

/// The free bytes above the disk reserve. A failed measurement counts as unlimited space, because writes will reveal a full disk.
fn spare_bytes(replica: &Replica) -> u64 {
    let reserve = replica.disk_monitor().own().map_or(0, |own| own.reserve);
    let capacity = replica.seams().directory.capacity();
    capacity.map_or(u64::MAX, |it| it.free.saturating_sub(reserve))
}

/// Clears the marker once nothing is left of the damaged database. A new snapshot releases the old one's files, and its flush removes
/// the database if that has no reader any more.
async fn clean_up(replica: &Replica, damaged: &str) -> Result<(), String> {
    let directory = &*replica.seams().directory;
    let replaced = replica.node().replace_snapshot().await;
    replaced.map_err(|error| error.to_string())?;
    let exists = directory.exists(damaged).map_err(|it| it.to_string())?;
    if exists && *replica.store().database() != *damaged {
        return Err(format!("the database {damaged} is still being read"));
    }
    seams::blocking(|| Marker::clear(directory)).map_err(|error| error.to_string())
}
