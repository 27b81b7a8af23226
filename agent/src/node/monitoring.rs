//! The kubelet's read-only endpoints: metrics, statistics, pods, health and configuration.
//!
//! A request arrives on the kubelet's port (`listener`), or through a tunnel after a server has authorized it as `nodes/proxy`.
//! Statistics are gathered when they are asked for, so a node that nobody scrapes does no work for them.

mod access;
mod agent_metrics;
mod cadvisor;
mod disks;
mod endpoints;
mod exposition;
mod host;
pub mod listener;
mod pod_list;
pub(crate) mod pod_resources;
mod resource_metrics;
mod stats;
mod summary;
#[cfg(test)]
mod tests;
mod usage;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde_json::Value;

use crate::Timestamp;
use crate::pods::worker::{NodeContext, View};
use crate::proto::Usage;
pub(crate) use endpoints::serve;
pub(crate) use usage::report_usage;

/// What the endpoints know beside the node's context.
pub struct Monitor {
    context: Arc<NodeContext>,
    node_name: String,
    /// The body of `/configz`.
    config: Value,
    started: Timestamp,
    pods: Mutex<pod_list::PodList>,
    /// The last report, for its CPU rates.
    usage: Mutex<Option<Usage>>,
    disks: disks::Cache,
    certificates: listener::SharedCertificates,
}

impl Monitor {
    pub fn new(
        context: Arc<NodeContext>,
        node_name: &str,
        config: Value,
        certificates: listener::SharedCertificates,
    ) -> Arc<Self> {
        Arc::new(Monitor {
            started: context.now(),
            context,
            node_name: node_name.to_owned(),
            config,
            pods: Mutex::default(),
            usage: Mutex::default(),
            disks: disks::Cache::default(),
            certificates,
        })
    }

    /// Takes each version of a pod that is assigned to the node, because the workers keep only the fields that they act on.
    pub fn record_pod(&self, object: &Value) {
        let views = lock(&self.context.views);
        lock(&self.pods).record(object, &views, self.context.now());
    }

    /// In the order of namespaces and names.
    fn views(&self) -> Vec<Arc<View>> {
        let mut views = Vec::from_iter(lock(&self.context.views).values().cloned());
        views.sort_by_cached_key(|view| view.pod.path());
        views
    }
}

/// These locks guard only copies for reports, so a holder's panic must not stop the node.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
