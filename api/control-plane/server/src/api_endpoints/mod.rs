//! Keeps the EndpointSlices and the Endpoints of the Service `default/kubernetes`: the leader lists the members that answer it.
//!
//! `addresses` turns advertised `host:port` strings into addresses that pods can reach, and `slices` and `legacy` say what has to be written.

mod addresses;
mod legacy;
mod slices;

use crate::cluster_settings::InForce;
use crate::config::Config;
use addresses::Resolver;
use apiserver::control_loop::{ControlLoop, RunsOn, Schedule};
use apiserver::registry::{Plan, Registry};
use apiserver::server_write;
use async_trait::async_trait;
use eventstore::{Intent, Key, View};
use raft::MemberProgress;
use replica::Replica;
use slices::Servers;
use std::time::Duration;

/// A member that stops answering changes nothing in the log, so the leader has to look.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// A member this many entries behind makes reads wait. Far more than a healthy member lags under load.
const MOST_LAG: u64 = 20_000;

pub struct ApiEndpoints {
    registry: Registry,
    resolver: Resolver,
    in_force: InForce,
}

impl ApiEndpoints {
    pub fn new(registry: &Registry, config: &Config, in_force: &InForce) -> Self {
        Self {
            registry: registry.clone(),
            resolver: Resolver::new(config, &in_force.values().service_cidr()),
            in_force: in_force.clone(),
        }
    }
}

#[async_trait]
impl ControlLoop for ApiEndpoints {
    fn schedule(&self) -> Schedule {
        Schedule {
            name: "api-endpoints",
            runs_on: RunsOn::Leader,
            triggers: Vec::new(),
            min_interval: CHECK_EVERY,
        }
    }

    async fn pass(&mut self, _: View, _: bool) -> Duration {
        let (registry, ipv6) = (&self.registry, self.resolver.is_ipv6());
        let Some(servers) = servers(registry.replica(), &mut self.resolver, &self.in_force).await
        else {
            return CHECK_EVERY;
        };
        let mut planner = |view: &View| {
            let writes = slices::writes(view, &servers, ipv6).into_iter();
            let writes = writes.chain(legacy::write(view, &servers));
            let writes = writes.map(|(key, operation)| registry.resolve(key, operation));
            let intent = Intent::Reconcile {
                what: "publish the API servers".into(),
            };
            Ok(Plan::new(intent, writes.collect::<Result<_, _>>()?))
        };
        if let Err(error) = server_write::objects(registry, &mut planner).await {
            tracing::debug!(%error, "failed to update the endpoints of default/kubernetes; retrying");
        }
        CHECK_EVERY
    }
}

/// None: this server does not lead a founded cluster with a majority, or has not looked up every name yet.
async fn servers(
    replica: &Replica,
    resolver: &mut Resolver,
    in_force: &InForce,
) -> Option<Servers> {
    let replication_status = replica.node().settled_replication_status().await?;
    replica
        .view()
        .get(&Key::namespace_object(slices::NAMESPACE))?;
    if !replication_status.has_majority() || replica.fenced().is_some() {
        return None;
    }
    let diverged = replica.comparisons().read().differing_members;
    let serves = |member: &MemberProgress| {
        member.answers
            && member.lag(replication_status.last_log) <= MOST_LAG
            && !diverged.contains(&member.name)
            && !in_force.is_refusing(&member.name)
    };
    let advertised = replication_status
        .members
        .iter()
        .map(|member| member.address.as_str());
    let resolved = resolver.resolve(advertised.collect())?;
    let mut servers = Servers::new();
    for member in &replication_status.members {
        if let Some((port, ip)) = resolved.get(&member.address) {
            let live = servers.entry(*port).or_default();
            live.extend(ip.filter(|_| member.voter && serves(member)));
        }
    }
    Some(servers)
}
