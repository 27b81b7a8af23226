//! Over links of the supported bandwidth, every member gets a large entry, and the leader keeps its place meanwhile.

use crate::faults::lasting::{Lasting, SUPPORTED_BITS_PER_S};
use crate::process::Endpoint;
use crate::world::World;
use seed_runner::Violation;
use std::time::Duration;
use tokio::time::Instant;

const INVARIANT: &str = "replication follows the link";
/// Several times what the entry and a snapshot take.
const PATIENCE: Duration = Duration::from_secs(60);

/// `leader` led in `term` before the faults. Other faults than slow links excuse it.
pub async fn check(
    world: &mut World,
    faults: &[Lasting],
    leader: &Endpoint,
    term: u64,
) -> Result<(), Violation> {
    let is_supported = |fault: &Lasting| matches!(fault, Lasting::SlowLink { bits_per_s } if *bits_per_s >= SUPPORTED_BITS_PER_S);
    if !faults.iter().all(is_supported) {
        return Ok(());
    }

    let node = leader.replica.node();
    let last_log = node.status().last_log;
    let deadline = Instant::now() + PATIENCE;
    loop {
        let replication = node.replication_status();
        let Some(replication) = replication.filter(|_| node.status().term == term) else {
            let detail = format!("{} has lost the leadership", leader.replica.name());
            return Err(Violation::new(INVARIANT, detail));
        };
        let mut members = replication.members.iter();
        let Some(behind) = members.find(|it| it.answers && it.matched < last_log) else {
            return Ok(());
        };
        if Instant::now() >= deadline {
            let detail = format!("{} has not caught up within {PATIENCE:?}", behind.name);
            return Err(Violation::new(INVARIANT, detail));
        }
        world.wait_ms(1_000).await?;
    }
}
