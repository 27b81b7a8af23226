//! Keeps the node's copy of the cluster's Services, EndpointSlices, Nodes and NetworkPolicies up to date.
//!
//! The watch follows the session: it is opened on the session's server, and again with each new session. The last complete version stays
//! published meanwhile. Each version is saved before it is published, and a restarted agent begins with the saved one.

use std::sync::Arc;
use std::time::Duration;

use agent_network::cluster::{Cluster, ObjectName};
use agent_network::policy::{Policies, PolicyObjects, Sandbox};
use futures::TryStreamExt;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::journal::Journal;
use crate::proto::{Object, WatchClusterRequest};
use crate::session::Seen;
use crate::session::dial::{DialError, Dialer};

const RETRY: Duration = Duration::from_secs(1);
/// The resource of a record that is saved if the server has sent the NetworkPolicies.
const HAS_POLICIES: &str = "has-policies";

pub(super) struct Watcher {
    pub node_name: String,
    pub dialer: Arc<dyn Dialer>,
    pub cluster: watch::Sender<Option<Cluster>>,
    /// Set while the session's server is of a release without `WatchCluster`.
    pub unsupported: watch::Sender<bool>,
    /// `None` if the agent leaves NetworkPolicies to another program.
    pub policies: Option<Policies>,
    pub journal: Journal,
}

#[derive(Default)]
struct Version {
    cluster: Cluster,
    policies: PolicyObjects,
    is_cluster_published: bool,
    are_policies_published: bool,
}

impl Version {
    fn apply(&mut self, objects: &[Object]) {
        for Object {
            resource,
            namespace,
            name,
            json,
            ..
        } in objects
        {
            let key = ObjectName::new(namespace, name);
            let stored = if PolicyObjects::holds(resource) {
                self.are_policies_published = false;
                self.policies.set(resource, key, json.as_deref())
            } else {
                self.is_cluster_published = false;
                self.cluster.set(resource, key, json.as_deref())
            };
            if let Err(error) = stored {
                tracing::warn!(resource, namespace, name, %error, "failed to parse an object; ignoring it");
            }
        }
    }
}

/// Lists the ready sandboxes, which may be newer than any status in the saved view.
pub(super) type Sandboxes =
    futures::future::BoxFuture<'static, std::io::Result<Vec<(ObjectName, Sandbox)>>>;

enum Ended {
    Closed,
    Unsupported,
}

impl Watcher {
    /// `sessions` gets a value when a session opens. Runs until its sender is dropped.
    pub async fn run(mut self, mut sessions: watch::Receiver<Seen>, sandboxes: Sandboxes) {
        self.resume(sandboxes).await;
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

    async fn resume(&self, sandboxes: Sandboxes) {
        let Some(objects) = self.journal.read() else {
            return;
        };
        let mut saved = Version::default();
        saved.apply(&objects);
        saved.cluster.is_saved = true;
        self.cluster.send_replace(Some(saved.cluster));
        if let Some(policies) = &self.policies
            && objects.iter().any(|it| it.resource == HAS_POLICIES)
        {
            match sandboxes.await {
                Ok(sandboxes) => {
                    for (name, sandbox) in sandboxes {
                        policies.register(name, &sandbox);
                    }
                    policies.set_objects(saved.policies);
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to list the sandboxes; the NetworkPolicy rules stay until a server answers")
                }
            }
        }
    }

    async fn follow_session(&mut self, session: &Seen) {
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
    async fn follow(&mut self, session: &Seen, revision: &mut u64) -> Result<Ended, DialError> {
        let request = WatchClusterRequest {
            node_name: self.node_name.clone(),
            min_revision: *revision,
            cluster_id: session.cluster_id.clone(),
            network_policies: self.policies.is_some(),
        };
        let Some(mut updates) = self.dialer.watch_cluster(request).await? else {
            return Ok(Ended::Unsupported);
        };
        // A snapshot replaces everything, even if it is empty.
        let mut version = Version::default();
        let mut is_first = true;
        self.journal.begin();
        while let Some(update) = updates.try_next().await? {
            if std::mem::take(&mut is_first) && update.network_policies {
                self.journal.append(&[Object {
                    resource: HAS_POLICIES.to_owned(),
                    json: Some(Vec::new()),
                    ..Object::default()
                }]);
            }
            self.journal.append(&update.objects);
            version.apply(&update.objects);
            if !update.synced || update.partial {
                continue;
            }
            self.journal.commit();
            *revision = update.revision;
            if !version.is_cluster_published {
                self.cluster.send_replace(Some(version.cluster.clone()));
            }
            self.unsupported
                .send_if_modified(|unsupported| std::mem::replace(unsupported, false));
            match &self.policies {
                Some(policies) if !update.network_policies => policies.set_server_too_old(),
                Some(policies) if !version.are_policies_published => {
                    policies.set_objects(version.policies.clone())
                }
                _ => {}
            }
            version.is_cluster_published = true;
            version.are_policies_published = true;
        }
        Ok(Ended::Closed)
    }
}
