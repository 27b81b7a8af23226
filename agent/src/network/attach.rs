//! Keeps the node attached to the pod network: its pod CIDR, the CNI configuration, and the routes to the other nodes.

use std::io;
use std::time::Duration;

use agent_network::pods::plan::{Plan, plan};
use agent_network::pods::{self, PodRoutes};
use ipnet::Ipv4Net;
use tokio::time::{Instant, sleep_until};

use super::{LINK_LOCAL_DNS, NodeNetwork, host};
use crate::network::cni;
use crate::network::pod_network::Attachment;

/// Everything is written again this often, which repairs what somebody removed.
const RESYNC: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_secs(2);

impl NodeNetwork {
    /// Never returns.
    pub(super) async fn keep_attached(&self) {
        let (mut cluster, mut unsupported) =
            (self.cluster.subscribe(), self.unsupported.subscribe());
        let mut reported = Vec::new();
        loop {
            let known = cluster.borrow_and_update().clone();
            let too_old = *unsupported.borrow_and_update();
            let plan = known
                .as_ref()
                .map(|known| plan(known, &self.node_name, self.node_ip));
            let outcome = self.attach(plan.as_ref(), too_old).await;
            let due = Instant::now() + if outcome.is_ok() { RESYNC } else { RETRY };

            let planned = plan.filter(|_| self.routes.is_some());
            let mut problems = planned.map(|plan| plan.problems).unwrap_or_default();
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
                () = sleep_until(due) => {}
            }
        }
    }

    async fn attach(&self, plan: Option<&Plan>, too_old: bool) -> io::Result<()> {
        let Some(routes) = &self.routes else {
            if self.config.cluster_dns.is_empty() {
                pods::set_loopback_address(LINK_LOCAL_DNS, true).await?;
            }
            self.publish(Attachment::Ready {
                dns: LINK_LOCAL_DNS,
            });
            return host::enable_forwarding().await;
        };
        let assigned = plan.and_then(|plan| plan.own);
        let subnet = match (self.cni.subnet(), assigned) {
            (Some(held), Some(assigned)) if held != assigned && self.cni.has_pods() => held,
            (_, Some(subnet)) | (Some(subnet), None) => subnet,
            // No server allocates one yet. This is the range that the agent of the servers' release chose.
            (None, None) if too_old => self.names.self_assigned_subnet()?,
            (None, None) => return Ok(()),
        };
        if let Err(error) = self.attach_local(routes, subnet, plan).await {
            if self.attachment.borrow().dns_address().is_none() {
                self.publish(Attachment::Waiting(error.to_string()));
            }
            return Err(error);
        }
        let dns = pods::gateway(subnet);
        if let Some(assigned) = assigned.filter(|assigned| *assigned != subnet) {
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
            Some(plan) => routes.set_remote(subnet, plan).await,
            None => Ok(()),
        };
        let forwarding = host::enable_forwarding().await;
        self.publish(Attachment::Ready { dns });
        remote.and(forwarding)
    }

    async fn attach_local(
        &self,
        routes: &PodRoutes,
        subnet: Ipv4Net,
        plan: Option<&Plan>,
    ) -> io::Result<()> {
        routes.set_local(subnet, plan).await?;
        self.cni.configure(&self.names, subnet, routes.mtu())?;
        let names = self.names.clone();
        let iptables = tokio::task::spawn_blocking(move || {
            cni::iptables::remove_pod_masquerading(&names);
            cni::iptables::allow_forwarding(&names);
        });
        iptables.await.map_err(io::Error::other)
    }

    fn publish(&self, attachment: Attachment) {
        self.attachment.send_if_modified(|held| {
            let changed = *held != attachment;
            *held = attachment;
            changed
        });
    }
}
