//! Checks the node's firewall rules: has those written again that another program has changed, and removes those that this agent no
//! longer uses, which an earlier run has left or a saved ruleset has brought back.

use std::io;

use agent_network::family::Family;
use agent_network::policy::Guard;
use agent_network::rule_monitor::Cause;
use agent_network::tables::{self, ListedTable};

use super::NodeNetwork;
use super::cni::iptables;

impl NodeNetwork {
    pub async fn repair_rules(&self, cause: Cause) {
        self.checks.send_replace(());
        if let Some(routes) = &self.routes
            && !routes.is_intact().await.unwrap_or(true)
        {
            tracing::warn!("another program changed the pod network's rules; rewriting them");
            self.reattach.notify_one();
        }

        self.remove_unused_tables().await;

        if cause == Cause::Change
            && self.routes.is_some()
            && let Err(error) = self.repair_iptables().await
        {
            tracing::warn!(%error, "failed to check the iptables rules of pods");
        }
    }

    async fn remove_unused_tables(&self) {
        // A host without nftables has no table to remove.
        for table in tables::list().await.unwrap_or_default() {
            if !self.is_unused(&table) {
                continue;
            }
            match table.delete().await {
                Ok(()) => {
                    tracing::info!(%table, "removed an nftables table that is no longer used")
                }
                Err(error) => {
                    tracing::warn!(%table, %error, "failed to remove an nftables table that is no longer used")
                }
            }
        }
    }

    /// Whether it is a table of this agent that none of its tasks maintains.
    fn is_unused(&self, table: &ListedTable) -> bool {
        let names = &self.names;
        if table.name == names.services_table() {
            return !self.config.service_proxy;
        }
        if table.name == names.policy_table() {
            return self.policies.is_none();
        }
        if table.name == names.pods_table() {
            return self.routes.is_none();
        }
        Guard::is_copy(&names.bridge(), table)
    }

    async fn repair_iptables(&self) -> io::Result<()> {
        let (names, cni) = (self.names.clone(), self.cni.clone());
        let repair = move || {
            for subnet in cni.subnets() {
                let family = Family::of(subnet.addr());
                iptables::allow_forwarding(&names, family);
                iptables::remove_stale_host_ports(&names, &cni, family);
            }
        };
        Ok(tokio::task::spawn_blocking(repair).await?)
    }
}
