//! The metric on which voters the cluster can lose.

use super::page::Page;
use replica::Replica;
use std::fmt;

pub(super) fn write(page: &mut Page, replica: &Replica) -> fmt::Result {
    let resilience = replica.resilience();
    let mut voters = Vec::new();
    // To a server that is cut off all others look down, while they may be well.
    if !replica.is_majority_lost() {
        voters.extend(resilience.can_lose.iter().map(|it| (it.as_str(), 1)));
        voters.extend(resilience.cannot_lose.iter().map(|it| (it.as_str(), 0)));
    }
    page.gauges(
        "reckon_raft_can_lose",
        "1 if the cluster would take writes without this voter, else 0; absent if this server cannot tell",
        "voter",
        &voters,
    )
}
