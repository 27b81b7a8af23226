//! Keeps the node attached to the pod network: its pod CIDRs, the CNI configuration, and the routes to the other nodes.

use std::io;
use std::time::Duration;

use agent_network::family::Family;
use agent_network::pods::plan::{Plan, plan};
use agent_network::pods::{self, Backend, PodRoutes};
use agent_network::rule_monitor::Cause;
use ipnet::IpNet;
use tokio::time::{Instant, sleep_until};

use super::{LINK_LOCAL_DNS, NodeNetwork, host};
use crate::network::cni;
use crate::network::pod_network::Attachment;

/// Everything is written again this often, which repairs links and routes.
const RESYNC: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_secs(2);

impl NodeNetwork {
    /// Never returns.
    pub(super) async fn keep_attached(&self) {
        let (mut cluster, mut unsupported) =
            (self.cluster.subscribe(), self.unsupported.subscribe());
        let backend = self
            .routes
            .as_ref()
            .map_or(Backend::Cloud, PodRoutes::backend);
        let mut reported = Vec::new();
        loop {
            let known = cluster.borrow_and_update().clone();
            let too_old = *unsupported.borrow_and_update();
            let plan = known
                .as_ref()
                .map(|known| plan(known, &self.node_name, self.node_ip, backend));
            let outcome = self.attach(plan.as_ref(), too_old).await;
            let due = Instant::now() + if outcome.is_ok() { RESYNC } else { RETRY };

            let planned = plan.filter(|_| self.routes.is_some());
            let mut problems = planned.map(|plan| plan.problems).unwrap_or_default();
            let own = known
                .as_ref()
                .and_then(|known| known.nodes.get(&self.node_name));
            if own.is_some_and(|own| own.wireguard_key.as_deref() != self.wireguard_key()) {
                problems.push("the Node's WireGuard key is not this agent's; upgrade every server, and restart the agent".to_owned());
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
            let nodes = known.map(|known| known.nodes);
            tokio::select! {
                _ = cluster.wait_for(|now| now.as_ref().map(|now| &now.nodes) != nodes.as_ref()) => {}
                _ = unsupported.changed() => {}
                () = self.reattach.notified() => {}
                () = sleep_until(due) => {}
            }
        }
    }

    /// Has each table checked, and written again if rules are missing.
    pub async fn repair_rules(&self, cause: Cause) {
        self.checks.send_replace(());
        let Some(routes) = &self.routes else { return };
        let subnets = self.cni.subnets();
        if !routes.is_intact(&subnets).await.unwrap_or(true) {
            tracing::warn!("another program changed the pod network's rules; rewriting them");
            self.reattach.notify_one();
        } else if cause == Cause::Change
            && let Err(error) = self.allow_forwarding(&subnets).await
        {
            tracing::warn!(%error, "failed to check the firewall's exceptions for pods");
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

    async fn attach(&self, plan: Option<&Plan>, too_old: bool) -> io::Result<()> {
        let has_ipv6 = |subnets: &[IpNet]| subnets.iter().any(|cidr| cidr.addr().is_ipv6());
        let assigned = plan.map(|plan| plan.own.clone()).unwrap_or_default();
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
            (false, false) if held != assigned && self.cni.has_pods() => held,
            (_, false) => assigned.clone(),
            (false, true) => held,
            // No server allocates one yet. This is the range that the agent of the servers' release chose.
            (true, true) if too_old => vec![IpNet::V4(self.names.self_assigned_subnet()?)],
            (true, true) => return Ok(()),
        };
        if let Err(error) = self.attach_local(routes, &subnets, plan).await {
            if self.attachment.borrow().dns_address().is_none() {
                self.publish(Attachment::Waiting(error.to_string()));
            }
            return Err(error);
        }
        let dns = pods::gateway(subnets[0]);
        if !assigned.is_empty() && assigned != subnets {
            let (assigned, subnet) = (cni::joined(&assigned), cni::joined(&subnets));
            let reason = format!(
                "the node's pod CIDR is {assigned}, but pods still have addresses in {subnet}; drain the node"
            );
            self.publish(Attachment::Draining {
                dns,
                reason: reason.clone(),
            });
            return Err(io::Error::other(reason));
        }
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
