//! Compares the host's routes with the cluster's address ranges, for the Node's condition `AddressRangeConflict`.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use agent_network::cluster::Cluster;
use agent_network::host_routes::Routes;
use ipnet::IpNet;

use super::NodeNetwork;

const INTERVAL: Duration = Duration::from_mins(1);
/// The most routes that the condition names.
const MAX_NAMED: usize = 5;

impl NodeNetwork {
    /// Never returns.
    pub(super) async fn watch_route_conflicts(self: Arc<Self>) {
        let mut cluster = self.cluster.subscribe();
        loop {
            let has_ranges =
                |it: &Option<Cluster>| it.as_ref().is_some_and(|it| it.service_range.is_some());
            let known = cluster
                .wait_for(has_ranges)
                .await
                .ok()
                .and_then(|it| it.clone());
            if let Some(known) = known
                && let Err(error) = self.find_route_conflicts(&known).await
            {
                tracing::warn!(%error, "failed to read the host's routes");
            }

            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Another network plugin or Service proxy has routes of its own, so its range is left out.
    async fn find_route_conflicts(&self, cluster: &Cluster) -> io::Result<()> {
        let routes = Routes::read().await?;
        let pods = cluster.pod_range.filter(|_| self.routes.is_some());
        let services = cluster.service_range.filter(|_| self.config.service_proxy);
        // An operator may route another node's pods by hand.
        let others = cluster
            .nodes
            .iter()
            .filter(|(name, _)| **name != self.node_name);
        let remote = BTreeSet::from_iter(others.flat_map(|(_, node)| &node.pod_cidrs));

        let mut found = BTreeSet::new();
        if let Some(range) = pods {
            let conflicts = routes
                .conflicts(range)
                .filter(|it| !(it.has_gateway && remote.contains(&IpNet::V4(it.destination))));
            found.extend(conflicts.map(|it| format!("{it} overlaps the pod range {range}")));
        }
        if let Some(range) = services {
            let conflicts = routes.service_conflicts(range);
            found.extend(conflicts.map(|it| format!("{it} overlaps the Service range {range}")));
        }

        self.route_conflicts
            .send_replace(found.into_iter().take(MAX_NAMED).collect());
        Ok(())
    }
}
