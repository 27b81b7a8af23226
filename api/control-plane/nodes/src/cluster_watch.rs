//! Serves `WatchCluster`: the Services, EndpointSlices and Nodes that an agent computes its node's network from, and what `policies` chooses.
//!
//! Each call reads the event stream at its own pace, so a slow agent delays nobody and needs no queue here.

mod policies;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use agent_protocol::has_nodes_of;
use agent_protocol::proto::{self, AddressRanges, ClusterUpdate, WatchClusterRequest};
use eventstore::{Folded, Key, Object, VERSION_RANGE_CONFLICTS, View};
use eventstore_disk::Events;
use futures::StreamExt;
use futures::stream::BoxStream;
use serde_json::{Value, json};
use tokio::time::Instant;
use tonic::Status;

use super::{AgentIdentity, tags};
use policies::PolicyScope;
use replica::Replica;

const NODES: &str = "nodes";
const RESOURCES: [&str; 3] = [NODES, "services", "discovery.k8s.io/endpointslices"];
/// A message ends with the object that takes it past this size.
const MESSAGE_BYTES: usize = 512 << 10;
const EVENTS_PER_READ: usize = 256;
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn open(
    replica: &Replica,
    ranges: &AddressRanges,
    identity: &AgentIdentity,
    request: &WatchClusterRequest,
) -> Result<BoxStream<'static, Result<ClusterUpdate, Status>>, Status> {
    if !identity.may_be(&request.node_name, false) {
        let node = &request.node_name;
        let refusal = format!("the certificate does not belong to node {node:?}");
        return Err(Status::permission_denied(refusal));
    }
    let view = replica
        .not_older_than(request.min_revision, Instant::now() + CATCH_UP_TIMEOUT)
        .await
        .map_err(|behind| Status::unavailable(behind.to_string()))?;
    if !has_nodes_of(&view.cluster.to_string(), &request.cluster_id) {
        return Err(Status::failed_precondition(format!(
            "this is cluster {}, the agent belongs to {}",
            view.cluster, request.cluster_id
        )));
    }
    let events = replica.store().all_events(view.revision);
    let events = events.map_err(|error| Status::unavailable(error.to_string()))?;
    let mut feed = Feed {
        replica: replica.clone(),
        ranges: ranges.clone(),
        pending: snapshot(&view),
        revision: view.revision,
        synced: false,
        is_resumed: !request.held.is_empty(),
        held: request.held.iter().copied().collect(),
        events,
        policies: None,
        pending_policies: VecDeque::new(),
    };
    if request.network_policies {
        let node = request.node_name.clone();
        feed.choose(move || PolicyScope::new(&node, &view)).await?;
    }
    let updates = futures::stream::try_unfold(feed, |mut feed| async {
        let update = feed.next().await?;
        Ok(Some((update, feed)))
    });
    Ok(updates.boxed())
}

/// A key and its object, `None` if it was deleted.
type Change = (Key, Option<Arc<Object>>);

struct Feed {
    replica: Replica,
    ranges: AddressRanges,
    pending: VecDeque<Change>,
    /// The revision that the agent is at once it has all of `pending`.
    revision: u64,
    synced: bool,
    is_resumed: bool,
    /// The agent's tags that the snapshot has not met yet.
    held: BTreeSet<u64>,
    events: Events,
    /// `None` unless the agent enforces NetworkPolicies.
    policies: Option<PolicyScope>,
    pending_policies: VecDeque<proto::Object>,
}

impl Feed {
    async fn next(&mut self) -> Result<ClusterUpdate, Status> {
        while self.synced && self.is_drained() {
            self.read_events().await?;
        }
        let (mut objects, mut bytes) = (Vec::new(), 0);
        while bytes < MESSAGE_BYTES
            && let Some(object) = self.pop()
        {
            bytes += prost::Message::encoded_len(&object);
            if !self.held.remove(&object.tag) {
                objects.push(object);
            }
        }
        self.synced |= self.is_drained();
        let outdated = if self.synced {
            Vec::from_iter(std::mem::take(&mut self.held))
        } else {
            Vec::new()
        };
        let tells_ranges = self.replica.view().level >= VERSION_RANGE_CONFLICTS;
        Ok(ClusterUpdate {
            address_ranges: tells_ranges.then(|| self.ranges.clone()),
            is_resumed: self.is_resumed,
            outdated,
            objects,
            revision: self.revision,
            synced: self.synced,
            network_policies: self.policies.is_some(),
            partial: !self.is_drained(),
        })
    }

    fn is_drained(&self) -> bool {
        self.pending.is_empty() && self.pending_policies.is_empty()
    }

    fn pop(&mut self) -> Option<proto::Object> {
        match self.pending.pop_front() {
            Some((key, object)) => Some(message(&key, object.as_deref(), self.revision)),
            None => self.pending_policies.pop_front(),
        }
    }

    async fn read_events(&mut self) -> Result<(), Status> {
        let events = self.events.next_batch(EVENTS_PER_READ).await;
        let events = events.map_err(|error| Status::unavailable(error.to_string()))?;
        let mut changed = BTreeSet::new();
        for change in events.iter().flat_map(|event| &event.objects) {
            if affects_network(change) {
                self.revision = change.revision;
                self.pending
                    .push_back((change.key.clone(), change.after.clone()));
            } else if self
                .policies
                .as_ref()
                .is_some_and(|scope| scope.concerns(change))
            {
                self.revision = change.revision;
                changed.insert(change.key.clone());
            }
        }
        let Some(mut scope) = self.policies.take_if(|_| !changed.is_empty()) else {
            return Ok(());
        };
        // The view includes the whole batch, so it also has the changes that only the new scope is concerned with.
        let last = events.iter().flat_map(|event| &event.objects).next_back();
        let revision = last.map_or(self.revision, |change| change.revision);
        let view = self
            .replica
            .not_older_than(revision, Instant::now() + CATCH_UP_TIMEOUT)
            .await;
        let view = view.map_err(|behind| Status::unavailable(behind.to_string()))?;
        let update = move || {
            let objects = scope.update(&view, changed);
            (scope, objects)
        };
        self.choose(update).await
    }

    /// Runs `work` off the executor, because it may read every pod.
    async fn choose(
        &mut self,
        work: impl FnOnce() -> (PolicyScope, Vec<proto::Object>) + Send + 'static,
    ) -> Result<(), Status> {
        let chosen = tokio::task::spawn_blocking(work).await;
        let (scope, objects) = chosen.map_err(|error| Status::internal(error.to_string()))?;
        self.policies = Some(scope);
        self.pending_policies.extend(objects);
        Ok(())
    }
}

fn snapshot(view: &View) -> VecDeque<Change> {
    let objects = RESOURCES
        .iter()
        .flat_map(|resource| view.list(resource, None));
    objects
        .map(|object| (object.key.clone(), Some(object.clone())))
        .collect()
}

/// Most changes of a Node are to its conditions, which no other node needs.
fn affects_network(change: &Folded) -> bool {
    match &*change.key.resource {
        NODES => change.before.as_deref().map(node) != change.after.as_deref().map(node),
        resource => RESOURCES.contains(&resource),
    }
}

fn node(object: &Object) -> Value {
    let whole = object.to_value();
    let mut part = json!({"metadata": {}, "spec": {}, "status": {}});
    for (section, field) in [
        ("metadata", "name"),
        ("metadata", "creationTimestamp"),
        ("metadata", "labels"),
        ("spec", "podCIDR"),
        ("spec", "podCIDRs"),
        ("status", "addresses"),
    ] {
        if !whole[section][field].is_null() {
            part[section][field] = whole[section][field].clone();
        }
    }
    if let Some(key) = whole["metadata"]["annotations"].get(types::WIREGUARD_KEY) {
        part["metadata"]["annotations"][types::WIREGUARD_KEY] = key.clone();
    }
    part
}

fn message(key: &Key, object: Option<&Object>, revision: u64) -> proto::Object {
    let message = proto::Object {
        resource: key.resource.to_string(),
        namespace: key.namespace.to_string(),
        name: key.name.to_string(),
        json: object.map(|object| match &*key.resource {
            NODES => node(object).to_string().into_bytes(),
            _ => object.bytes.to_vec(),
        }),
        revision: object.map_or(revision, Object::revision),
        tag: object.map_or(0, tags::of_stored),
    };
    match &*key.resource {
        NODES => tags::tagged(message),
        _ => message,
    }
}
