//! The cluster takes users' writes without a server that a status has called dispensable.

use crate::process::Endpoint;
use crate::world::World;
use fakes::SimRng;
use seed_runner::Violation;
use std::time::Duration;
use tokio::time::Instant;

const INVARIANT: &str = "the cluster can lose what its status says";
/// Enough for an election, and for a new leader with a full disk or a broken link to hand over.
const PATIENCE: Duration = Duration::from_secs(45);

/// Asks a random server, and stops one of those that it names. Returns whether it has named any that runs.
pub async fn check(world: &mut World, rng: &SimRng) -> Result<bool, Violation> {
    let endpoints = world.cluster.endpoints();
    let mut with_majority = endpoints.clone();
    with_majority.retain(|it| !it.replica.is_majority_lost());
    let Some(asked) = rng.pick(&with_majority) else {
        return Ok(false);
    };
    let verdict = asked.replica.resilience();
    let is_dispensable = |it: &&Endpoint| {
        verdict
            .can_lose
            .iter()
            .any(|name| name == it.replica.name())
    };
    let dispensable = Vec::from_iter(endpoints.iter().filter(is_dispensable));
    let Some(lost) = rng.pick(&dispensable) else {
        return Ok(false);
    };

    let (asked, name) = (asked.replica.name(), lost.replica.name());
    world.trace.note(format_args!("{asked} says {verdict:?}"));
    world.crash(lost.id.machine)?;
    let deadline = Instant::now() + PATIENCE;
    while Instant::now() < deadline {
        // A leader needs a moment to notice the loss, and what that means for its disk limits.
        world.wait_ms(5_000).await?;
        if takes_user_write(world).await? {
            return Ok(true);
        }
    }
    let detail = format!(
        "{asked} said that the cluster can lose {name}, but no server takes a write without it"
    );
    Err(Violation::new(INVARIANT, detail))
}

async fn takes_user_write(world: &mut World) -> Result<bool, Violation> {
    let clients = world.clients.clone();
    let endpoints = world.cluster.endpoints();
    let writes = endpoints.iter().map(|it| clients.write_as_user(it));
    let results = world.during(futures::future::join_all(writes)).await?;
    Ok(results.contains(&true))
}
