//! Keeps the node's copy of the cluster's Services, EndpointSlices, Nodes and NetworkPolicies up to date.
//!
//! The watch follows the session: it is opened on the session's server, and resumes with each new session. The last complete version stays
//! published meanwhile. Each version is saved before it is published, and a restarted agent begins with the saved one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use agent_network::cluster::{Cluster, ObjectName};
use agent_network::policy::{Policies, PolicyObjects, Sandbox};
use futures::TryStreamExt;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::journal::Journal;
use crate::proto::{AddressRanges, Object, WatchClusterRequest};
use crate::session::dial::{DialError, Dialer};
use crate::session::{ObjectKey, Seen};

const RETRY: Duration = Duration::from_secs(1);
/// The resource of a record that is saved if the server has sent the NetworkPolicies.
const HAS_POLICIES: &str = "has-policies";
/// With more objects a call starts afresh, because their tags might not fit into a message.
const HELD_MAX: usize = 250_000;

pub(super) struct Watcher {
    pub node_name: String,
    pub dialer: Arc<dyn Dialer>,
    pub cluster: watch::Sender<Option<Cluster>>,
    /// `None` if the agent leaves NetworkPolicies to another program.
    pub policies: Option<Policies>,
    pub journal: Journal,
}

#[derive(Default)]
struct Version {
    cluster: Cluster,
    policies: PolicyObjects,
    /// The cluster that it came from.
    cluster_id: String,
    tags: BTreeMap<ObjectKey, u64>,
    is_cluster_published: bool,
    are_policies_published: bool,
}

impl Version {
    /// The tags to resume with; none to start afresh.
    fn held(&self, cluster_id: &str) -> Vec<u64> {
        let can_resume = self.cluster_id == cluster_id
            && self.tags.len() <= HELD_MAX
            && self.tags.values().all(|tag| *tag != 0);
        self.tags.values().copied().filter(|_| can_resume).collect()
    }

    /// The removals of the objects that still have these tags.
    fn removals(&self, outdated: Vec<u64>) -> Vec<Object> {
        let outdated = BTreeSet::from_iter(outdated);
        let gone = self.tags.iter().filter(|(_, tag)| outdated.contains(tag));
        Vec::from_iter(gone.map(|(key, _)| Object {
            resource: key.resource.clone(),
            namespace: key.namespace.clone(),
            name: key.name.clone(),
            ..Object::default()
        }))
    }

    fn set_ranges(&mut self, ranges: &AddressRanges) {
        let ipv4 = |list: &str| list.split(',').find_map(|range| range.parse().ok());
        let pods = ipv4(&ranges.pods);
        let services = ipv4(&ranges.services);

        if pods != self.cluster.pod_range || services != self.cluster.service_range {
            self.cluster.pod_range = pods;
            self.cluster.service_range = services;
            self.is_cluster_published = false;
        }
    }

    fn apply(&mut self, objects: &[Object]) {
        for Object {
            resource,
            namespace,
            name,
            json,
            tag,
            ..
        } in objects
        {
            let tagged = ObjectKey {
                resource: resource.clone(),
                namespace: namespace.clone(),
                name: name.clone(),
            };
            match json {
                Some(_) => self.tags.insert(tagged, *tag),
                None => self.tags.remove(&tagged),
            };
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

impl Watcher {
    /// `sessions` gets a value when a session opens. Runs until its sender is dropped.
    pub async fn run(mut self, mut sessions: watch::Receiver<Seen>, sandboxes: Sandboxes) {
        self.resume(sandboxes).await;
        if sessions.changed().await.is_err() {
            return;
        }
        let mut version = Version::default();
        loop {
            let session = sessions.borrow_and_update().clone();
            // Epochs can repeat in a restored cluster.
            let is_another =
                |next: &Seen| next.epoch != session.epoch || next.cluster_id != session.cluster_id;
            tokio::select! {
                () = self.follow_session(&session, &mut version) => {}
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

    async fn follow_session(&mut self, session: &Seen, version: &mut Version) {
        let mut revision = session.revision;
        loop {
            if let Err(error) = self.follow(session, &mut revision, version).await {
                tracing::debug!(%error, "failed to watch the cluster; retrying");
            }
            sleep(RETRY).await;
        }
    }

    /// One call, from its snapshot to its end.
    async fn follow(
        &mut self,
        session: &Seen,
        revision: &mut u64,
        version: &mut Version,
    ) -> Result<(), DialError> {
        let request = WatchClusterRequest {
            node_name: self.node_name.clone(),
            min_revision: *revision,
            cluster_id: session.cluster_id.clone(),
            network_policies: self.policies.is_some(),
            // Only a whole snapshot can start a failed journal over.
            held: if self.journal.is_open() {
                version.held(&session.cluster_id)
            } else {
                Vec::new()
            },
        };
        let mut updates = self.dialer.watch_cluster(request).await?;
        let mut is_first = true;
        while let Some(update) = updates.try_next().await? {
            // A whole snapshot replaces everything, even if it is empty.
            if std::mem::take(&mut is_first) && !update.is_resumed {
                *version = Version::default();
                version.cluster_id.clone_from(&session.cluster_id);
                self.journal.begin();
                if update.network_policies {
                    self.journal.append(&[Object {
                        resource: HAS_POLICIES.to_owned(),
                        json: Some(Vec::new()),
                        ..Object::default()
                    }]);
                }
            }
            self.journal.append(&update.objects);
            version.apply(&update.objects);
            if !update.outdated.is_empty() {
                let removals = version.removals(update.outdated);
                self.journal.append(&removals);
                version.apply(&removals);
            }
            version.set_ranges(&update.address_ranges.unwrap_or_default());
            if !update.synced || update.partial {
                continue;
            }
            self.journal.commit();
            *revision = update.revision;
            if !version.is_cluster_published {
                self.cluster.send_replace(Some(version.cluster.clone()));
            }
            if let Some(policies) = &self.policies
                && update.network_policies
                && !version.are_policies_published
            {
                policies.set_objects(version.policies.clone());
            }
            version.is_cluster_published = true;
            version.are_policies_published = true;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
