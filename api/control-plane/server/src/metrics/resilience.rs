//! The metrics on which voters the cluster can lose, and on those that do not count.

use super::page::Page;
use prometheus_client::metrics::MetricType;
use replica::Replica;
use std::fmt;

pub(super) fn write(page: &mut Page, replica: &Replica) -> fmt::Result {
    let resilience = replica.resilience();
    let mut voters = Vec::new();
    let mut not_counted = Vec::new();
    // To a server that is cut off all others look down, while they may be well.
    if !replica.is_majority_lost() {
        voters.extend(resilience.can_lose.iter().map(|it| (it.as_str(), 1)));
        voters.extend(resilience.cannot_lose.iter().map(|it| (it.as_str(), 0)));
        not_counted = resilience.not_counted;
    }
    page.gauges(
        "reckon_raft_can_lose",
        "1 if the cluster would take writes without this voter, else 0; absent if this server cannot tell",
        "voter",
        &voters,
    )?;

    let mut family = page.of(
        "reckon_raft_voter_not_counted",
        "1 for a running voter that would not store a new entry, with the reason",
        MetricType::Gauge,
    )?;
    for voter in &not_counted {
        let labels = [
            ("voter", voter.name.as_str()),
            ("reason", voter.obstacle.code()),
        ];
        family.encode_family(&labels)?.encode_gauge(&1_u64)?;
    }
    Ok(())
}
