//! Keeps the EndpointSlices of the Service `default/kubernetes`: the leader lists the members that answer it.
//!
//! `addresses` turns advertised `host:port` strings into addresses that pods can reach, and `slices` says what has to be written.

mod addresses;
mod slices;

use crate::bootstrap;
use crate::config::Config;
use addresses::Resolver;
use eventstore::Key;
use raft::MemberStanding;
use replica::Replica;
use slices::Servers;
use std::time::Duration;
use tokio::time::sleep;

const CHECK_EVERY: Duration = Duration::from_millis(250);
/// A member this many entries behind makes reads wait. Far more than a healthy member lags under load.
const MOST_LAG: u64 = 20_000;

/// Never returns.
pub async fn run(replica: Replica, config: Config) {
    let mut resolver = Resolver::new(&config);
    loop {
        sleep(CHECK_EVERY).await;
        let Some(servers) = servers(&replica, &mut resolver).await else {
            continue;
        };
        let Some(draft) = slices::draft(&replica.view(), &servers) else {
            continue;
        };
        if let Err(error) = bootstrap::propose(&replica, draft).await {
            tracing::debug!(%error, "failed to update the endpoints of default/kubernetes; retrying");
        }
    }
}

/// None: this server does not lead a founded cluster with a majority, or has not looked up every name yet.
async fn servers(replica: &Replica, resolver: &mut Resolver) -> Option<Servers> {
    let standing = replica.node().settled_standing().await?;
    replica
        .view()
        .get(&Key::namespace_object(slices::NAMESPACE))?;
    if !standing.has_majority() || replica.fenced().is_some() {
        return None;
    }
    let diverged = replica.comparisons().read().differing_members;
    let serves = |member: &MemberStanding| {
        member.answers
            && member.lag(standing.last_log) <= MOST_LAG
            && !diverged.contains(&member.name)
    };
    let advertised = standing
        .members
        .iter()
        .map(|member| member.address.as_str());
    let resolved = resolver.resolve(advertised.collect())?;
    let mut servers = Servers::new();
    for member in &standing.members {
        if let Some((port, ip)) = resolved.get(&member.address) {
            let live = servers.entry(*port).or_default();
            live.extend(ip.filter(|_| member.voter && serves(member)));
        }
    }
    Some(servers)
}
