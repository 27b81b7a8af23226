//! Keeps the node attached to the pod network: its pod CIDRs, the CNI configuration, and the routes to the other nodes.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use agent_network::cluster::Cluster;
use agent_network::family::Family;
use agent_network::pods::plan::{Plan, plan};
use agent_network::pods::{self, Backend, PodRoutes};
use ipnet::IpNet;
use tokio::time::{Instant, sleep_until};

use super::{LINK_LOCAL_DNS, NodeNetwork, host};
use crate::network::cni::{self, Reservation};
use crate::network::pod_network::Attachment;

/// Everything is written again this often, which repairs links and routes.
const RESYNC: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_secs(2);

impl NodeNetwork {
    /// Never returns.
    pub(super) async fn keep_attached(&self) {
        let mut cluster = self.cluster.subscribe();
        let backend = self
            .routes
            .as_ref()
            .map_or(Backend::Cloud, PodRoutes::backend);
        let mut reported = Vec::new();
        loop {
            let known = cluster.borrow_and_update().clone();
            let plan = known
                .as_ref()
                .map(|known| plan(known, &self.node_name, self.node_ip, backend));
            let is_registered = known
                .as_ref()
                .is_some_and(|known| !known.is_saved && known.nodes.contains_key(&self.node_name));
            let outcome = self.attach(plan.as_ref(), is_registered).await;
            let due = Instant::now() + if outcome.is_ok() { RESYNC } else { RETRY };

            let planned = plan.filter(|_| self.routes.is_some());
            let mut problems = planned.map_or_default(|plan| plan.problems);
            let own = known
                .as_ref()
                .and_then(|known| known.nodes.get(&self.node_name));
            if own.is_some_and(|own| own.wireguard_key.as_deref() != self.wireguard_key()) {
                problems.push(
                    "the Node's WireGuard key is not this agent's; restart the agent".to_owned(),
                );
            }
            problems.extend(outcome.err().map(|error| error.to_string()));
            for problem in problems
                .iter()
                .filter(|problem| !reported.contains(*problem))
            {
                tracing::warn!(problem, "failed to set up part of the pod network");
            }
            reported = problems;

            // Most versions of the cluster differ only in their Services, and then share the map of nodes.
            let was_saved = known.as_ref().is_some_and(|known| known.is_saved);
            let nodes = known.map(|known| known.nodes);
            let differs = |now: &Option<Cluster>| {
                let is_saved = now.as_ref().is_some_and(|now| now.is_saved);
                is_saved != was_saved || now.as_ref().map(|now| &now.nodes) != nodes.as_ref()
            };
            tokio::select! {
                _ = cluster.wait_for(differs) => {}
                () = self.reattach.notified() => {}
                () = sleep_until(due) => {}
            }
        }
    }

    async fn allow_forwarding(&self, subnets: &[IpNet]) -> io::Result<()> {
        for family in subnets.iter().map(|subnet| Family::of(subnet.addr())) {
            let names = self.names.clone();
            tokio::task::spawn_blocking(move || cni::iptables::allow_forwarding(&names, family))
                .await?;
        }
        Ok(())
    }

    /// `is_registered`: the plan comes from a server, which has this node's Node.
    async fn attach(&self, plan: Option<&Plan>, is_registered: bool) -> io::Result<()> {
        let has_ipv6 = |subnets: &[IpNet]| subnets.iter().any(|cidr| cidr.addr().is_ipv6());
        let assigned = plan.map_or_default(|plan| plan.own.clone());
        let Some(routes) = &self.routes else {
            if self.config.cluster_dns.is_empty() {
                pods::set_loopback_address(LINK_LOCAL_DNS, true).await?;
            }
            self.publish(Attachment::Ready {
                dns: LINK_LOCAL_DNS,
            });
            return host::enable_forwarding(has_ipv6(&assigned)).await;
        };
        let held = self.cni.subnets();
        let subnets = match (held.is_empty(), assigned.is_empty()) {
            (false, false) if held != assigned && self.cni.has_pods() => held.clone(),
            (_, false) => assigned.clone(),
            (false, true) => held.clone(),
            (true, true) => return Ok(()),
        };

        // An agent on the same host that has taken a range shares the tunnel, and needs its address there.
        let is_siblings = |range: &IpNet| plan.is_some_and(|plan| plan.local.contains(range));
        let mut former = held;
        former.retain(|range| !subnets.contains(range) && !is_siblings(range));
        if !former.is_empty() {
            routes.release(&former).await?;
        }

        if let Err(error) = self.attach_local(routes, &subnets, plan).await {
            if self.attachment.borrow().dns_address().is_none() {
                self.publish(Attachment::Waiting(error.to_string()));
            }
            return Err(error);
        }
        let dns = pods::gateway(subnets[0]);

        let live_plan = plan.filter(|_| is_registered);
        let displaced = live_plan.map(|plan| displaced(plan, &subnets, self.cni.reservations()));
        let is_taken = live_plan.is_some_and(|plan| subnets.iter().any(|it| plan.is_taken(*it)));
        let reason = reason_to_hold_pods(&assigned, &subnets, is_taken);
        if let Some(reason) = reason {
            self.publish(Attachment::Draining {
                dns,
                reason: reason.clone(),
            });
            // Only now, so that no container starts again in a sandbox that is being stopped.
            self.displaced.send_replace(displaced.unwrap_or_default());
            return Err(io::Error::other(reason));
        }
        self.displaced.send_replace(displaced.unwrap_or_default());

        let remote = match plan {
            Some(plan) => routes.set_remote(&subnets, plan).await,
            None => Ok(()),
        };
        let forwarding = host::enable_forwarding(has_ipv6(&subnets)).await;
        self.publish(Attachment::Ready { dns });
        remote.and(forwarding)
    }

    async fn attach_local(
        &self,
        routes: &PodRoutes,
        subnets: &[IpNet],
        plan: Option<&Plan>,
    ) -> io::Result<()> {
        routes.set_local(subnets, plan).await?;
        self.cni.configure(&self.names, subnets, routes.mtu())?;
        let names = self.names.clone();
        tokio::task::spawn_blocking(move || cni::iptables::remove_pod_masquerading(&names)).await?;
        self.allow_forwarding(subnets).await
    }

    fn publish(&self, attachment: Attachment) {
        let dns = attachment
            .dns_address()
            .filter(|own| self.config.cluster_dns.is_empty() || self.earlier_pods.still_ask(*own));
        self.dns.send_replace(dns);
        if let Some(policies) = &self.policies {
            policies.set_dns(dns);
        }
        self.attachment.send_if_modified(|held| {
            let changed = *held != attachment;
            *held = attachment;
            changed
        });
    }
}

/// Why no pod may start while the bridge has the ranges `held`. `is_taken`: one of them belongs to another node.
fn reason_to_hold_pods(assigned: &[IpNet], held: &[IpNet], is_taken: bool) -> Option<String> {
    let (new, old) = (cni::joined(assigned), cni::joined(held));
    if assigned.is_empty() {
        return is_taken.then(|| {
            format!("another node has taken the pod CIDR {old}, and this node has no new one yet")
        });
    }
    if assigned == held {
        return None;
    }

    let remedy = if is_taken {
        "another node has taken it, so they are being restarted"
    } else {
        "drain the node"
    };
    Some(format!(
        "the node's pod CIDR is {new}, but pods still have addresses in {old}; {remedy}"
    ))
}

/// The sandboxes with an address outside the node's pod CIDRs, if another node has taken that address or one of the ranges `held`.
fn displaced(plan: &Plan, held: &[IpNet], reservations: Vec<Reservation>) -> BTreeSet<String> {
    if plan.own.is_empty() {
        return BTreeSet::new();
    }

    let is_taken = held.iter().any(|range| plan.is_taken(*range));
    reservations
        .into_iter()
        .filter(|it| !plan.own.iter().any(|own| own.contains(&it.address)))
        .filter(|it| is_taken || plan.is_taken(it.address.into()))
        .filter_map(|it| it.sandbox().ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ranges(list: &str) -> Vec<IpNet> {
        list.split(',').flat_map(str::parse).collect()
    }

    #[test]
    fn pods_are_restarted_only_if_another_node_has_their_range() {
        const OLD: &str = "10.44.1.0/24";
        const NEW: &str = "10.44.2.0/24";
        const BOTH: &str = "10.44.1.0/24,fd00:1::/64";
        let dir = tempfile::tempdir().unwrap();
        let reservation = Reservation {
            address: "10.44.1.5".parse().unwrap(),
            file: dir.path().join("10.44.1.5"),
        };
        std::fs::write(&reservation.file, "sandbox\r\neth0").unwrap();

        // The Node's ranges, the bridge's, another node's, whether the pod is restarted, and the end of the reason to hold new pods.
        for (assigned, held, other, is_restarted, reason) in [
            (OLD, OLD, NEW, false, None),
            ("", OLD, NEW, false, None),
            (NEW, OLD, "10.44.3.0/24", false, Some("drain the node")),
            (BOTH, OLD, NEW, false, Some("drain the node")),
            ("", OLD, OLD, false, Some("no new one yet")),
            (NEW, OLD, OLD, true, Some("being restarted")),
            (NEW, OLD, "10.44.1.128/25", true, Some("being restarted")),
            (NEW, BOTH, "fd00:1::/64", true, Some("being restarted")),
            // The sandbox was created while the node switched.
            (NEW, NEW, OLD, true, None),
        ] {
            let row = format!("{assigned} {held} {other}");
            let plan = Plan {
                own: ranges(assigned),
                local: ranges(other),
                ..Plan::default()
            };
            let held = ranges(held);

            let found = displaced(&plan, &held, vec![reservation.clone()]);
            assert_eq!(found.contains("sandbox"), is_restarted, "{row}");

            let is_taken = held.iter().any(|range| plan.is_taken(*range));
            match (reason_to_hold_pods(&plan.own, &held, is_taken), reason) {
                (Some(found), Some(reason)) => assert!(found.ends_with(reason), "{row}: {found}"),
                (found, reason) => assert_eq!(found.as_deref(), reason, "{row}"),
            }
        }
    }
}
