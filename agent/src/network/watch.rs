//! Keeps the node's copy of the cluster's Services, EndpointSlices, Nodes and NetworkPolicies up to date.
//!
//! The watch follows the session: it is opened on the session's server, and again with each new session. The last complete version stays
//! published meanwhile.

use std::sync::Arc;
use std::time::Duration;

use agent_network::cluster::{Cluster, ObjectName};
use agent_network::policy::{Policies, PolicyObjects};
use futures::TryStreamExt;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::proto::WatchClusterRequest;
use crate::session::Seen;
use crate::session::dial::{DialError, Dialer};

const RETRY: Duration = Duration::from_secs(1);

pub(super) struct Watcher {
    pub node_name: String,
    pub dialer: Arc<dyn Dialer>,
    pub cluster: watch::Sender<Option<Cluster>>,
    /// Set while the session's server is of a release without `WatchCluster`.
    pub unsupported: watch::Sender<bool>,
    /// `None` if the agent leaves NetworkPolicies to another program.
    pub policies: Option<Policies>,
}

enum Ended {
    Closed,
    Unsupported,
}

impl Watcher {
    /// `sessions` gets a value when a session opens. Runs until its sender is dropped.
    pub async fn run(self, mut sessions: watch::Receiver<Seen>) {
        if sessions.changed().await.is_err() {
            return;
        }
        loop {
            let session = sessions.borrow_and_update().clone();
            // Epochs can repeat in a restored cluster.
            let is_another =
                |next: &Seen| next.epoch != session.epoch || next.cluster_id != session.cluster_id;
            tokio::select! {
                () = self.follow_session(&session) => {}
                next = sessions.wait_for(is_another) => {
                    if next.is_err() {
                        return;
                    }
                }
            }
        }
    }

    async fn follow_session(&self, session: &Seen) {
        let mut revision = session.revision;
        loop {
            match self.follow(session, &mut revision).await {
                Ok(Ended::Closed) => {}
                Ok(Ended::Unsupported) => {
                    tracing::warn!(
                        "the server is too old to send Services and Nodes; routes, Service rules and DNS records are not updated until it is upgraded"
                    );
                    self.unsupported.send_replace(true);
                    if let Some(policies) = &self.policies {
                        policies.set_server_too_old();
                    }
                    // An upgrade restarts the server, which opens a new session.
                    return std::future::pending().await;
                }
                Err(error) => tracing::debug!(%error, "failed to watch the cluster; retrying"),
            }
            sleep(RETRY).await;
        }
    }

    /// One call, from its snapshot to its end.
    async fn follow(&self, session: &Seen, revision: &mut u64) -> Result<Ended, DialError> {
        let request = WatchClusterRequest {
            node_name: self.node_name.clone(),
            min_revision: *revision,
            cluster_id: session.cluster_id.clone(),
            network_policies: self.policies.is_some(),
        };
        let Some(mut updates) = self.dialer.watch_cluster(request).await? else {
            return Ok(Ended::Unsupported);
        };
        let (mut cluster, mut policy_objects) = (Cluster::default(), PolicyObjects::default());
        // Each is published only if it has changed. A snapshot replaces both, even if it is empty.
        let (mut cluster_changed, mut policies_changed) = (true, true);
        while let Some(update) = updates.try_next().await? {
            for object in update.objects {
                let name = ObjectName::new(&object.namespace, &object.name);
                let stored = if PolicyObjects::holds(&object.resource) {
                    policies_changed = true;
                    policy_objects.set(&object.resource, name, object.json.as_deref())
                } else {
                    cluster_changed = true;
                    cluster.set(&object.resource, name, object.json.as_deref())
                };
                if let Err(error) = stored {
                    let (resource, namespace, name) =
                        (object.resource, object.namespace, object.name);
                    tracing::warn!(resource, namespace, name, %error, "failed to parse an object; ignoring it");
                }
            }
            if !update.synced || update.partial {
                continue;
            }
            *revision = update.revision;
            if std::mem::take(&mut cluster_changed) {
                self.cluster.send_replace(Some(cluster.clone()));
            }
            self.unsupported
                .send_if_modified(|unsupported| std::mem::replace(unsupported, false));
            match &self.policies {
                Some(policies) if !update.network_policies => policies.set_server_too_old(),
                Some(policies) if policies_changed => policies.set_objects(policy_objects.clone()),
                _ => {}
            }
            policies_changed = false;
        }
        Ok(Ended::Closed)
    }
}
