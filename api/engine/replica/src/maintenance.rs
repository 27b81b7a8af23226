//! Starts the replica's background loops. They are spawned here so that they are compiled in this package.

use crate::membership::reconcile;
use crate::rebuild::{self, handover};
use crate::retention::budget;
use crate::{
    Replica, clock, compaction, controllers, disk_check, log_version, packing, peers, scrub,
};
use tokio::task::AbortHandle;

#[derive(Clone, Copy)]
pub struct Settings {
    /// Whether the format level waits for `reckon upgrade finish`.
    pub manual_upgrade: bool,
    /// In bytes a second.
    pub scrub_rate: u64,
    /// False only in tests.
    pub packs_history: bool,
}

pub fn spawn(replica: &Replica, settings: Settings) -> Vec<AbortHandle> {
    controllers::serve(replica);
    crate::promotion::serve(replica);
    let mut loops = vec![
        tasks::spawn("membership", reconcile::run(replica.clone())),
        tasks::spawn("clock", clock::run(replica.clone())),
        tasks::spawn(
            "log-level",
            log_version::run(replica.clone(), settings.manual_upgrade),
        ),
        tasks::spawn("retention", compaction::run(replica.clone())),
        tasks::spawn("namespace-budgets", budget::run(replica.clone())),
        tasks::spawn("pruning", compaction::prune(replica.clone())),
        tasks::spawn("peers", peers::run(replica.clone())),
        tasks::spawn("scrub", scrub::run(replica.clone(), settings.scrub_rate)),
        tasks::spawn("damage-handover", handover::run(replica.clone())),
        tasks::spawn("rebuild", rebuild::run(replica.clone())),
        tasks::spawn("disk-check", disk_check::run(replica.clone())),
    ];
    if settings.packs_history {
        loops.push(tasks::spawn("packing", packing::run(replica.clone())));
    }
    loops
}
