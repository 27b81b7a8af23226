//! The last part of a run: amid lasting faults, the promises of the manual and of the status are put to the test.

mod can_lose;
mod catches_up;

use crate::faults::lasting;
use crate::world::World;
use fakes::SimRng;
use seed_runner::Violation;

/// The manual gives a fault this long to show in the status.
const DETECTION_MS: u64 = 20_000;

/// Returns whether a status has called a running server dispensable.
pub async fn check(world: &mut World, rng: &SimRng) -> Result<bool, Violation> {
    let Some(leader) = world.cluster.leader() else {
        return Ok(false);
    };
    let term = leader.replica.node().status().term;
    world.step += 1;
    world.clients.set_paused(rng.below(4) == 0);
    let faults = lasting::begin(world, rng).await?;
    catches_up::check(world, &faults, &leader, term).await?;

    world.wait_ms(DETECTION_MS).await?;
    can_lose::check(world, rng).await
}
