//! Decides what becomes of a Node that is deleted while its agent runs.
//!
//! An autoscaler cordons or empties a node before it deletes the Node, so such a Node stays away until its agent restarts. Any other
//! deletion would cut running pods off from the network, so that Node returns as it was.

use super::super::{ReportError, Writer};
use crate::pods::PODS;
use agent_protocol::proto::Hello;
use eventstore::{Intent, Key, Object, View};
use eventstore_disk::{ReadError, Store};
use serde_json::{Value, json};
use std::ops::Bound;
use std::sync::Arc;
use types::conditions::{self, Condition};
use types::deletion::DeleteOptions;
use types::json::{items, text};
use types::pod::MIRROR_ANNOTATION;
use types::write::Operation;

/// The node controller derives these taints from the Node's status.
const DERIVED_TAINTS: [&str; 2] = [
    "node.kubernetes.io/not-ready",
    "node.kubernetes.io/unreachable",
];
/// The pods in one read of the past.
const PAGE_PODS: usize = 1_000;

/// What a session does about its Node.
pub(crate) enum Registration {
    /// Updates the stored Node, or creates a new one.
    Ordinary,
    /// Updates the stored Node, and creates none if it is deleted meanwhile.
    Update,
    /// Creates this deleted Node again.
    Return(Value),
    /// Leaves the deleted Node away. This is its last version, unless that has been pruned.
    StayAway(Option<Value>),
}

impl Registration {
    /// `view` must be from before the session's opening, and of the cluster that the agent last had a session with.
    pub fn decide(store: &Store, view: &View, hello: &Hello) -> Result<Self, ReadError> {
        let key = Key::node_object(hello.node_name.as_str());
        let is_reconnect = hello.is_reconnect || hello.held.is_some();
        if !is_reconnect {
            return Ok(Self::Ordinary);
        }
        if view.get(&key).is_some() {
            return Ok(Self::Update);
        }

        let last = match last_version(store, &key, view.revision) {
            Ok(Some(last)) => last,
            Ok(None) | Err(ReadError::Compacted { .. }) => return Ok(Self::StayAway(None)),
            Err(error) => return Err(error),
        };
        let node = last.object.to_value();
        if node["spec"]["unschedulable"] == true || !had_workload(store, view, &last)? {
            return Ok(Self::StayAway(Some(node)));
        }
        Ok(Self::Return(node))
    }

    pub fn deleted_node(&self) -> Option<&Value> {
        match self {
            Self::Ordinary | Self::Update => None,
            Self::Return(node) => Some(node),
            Self::StayAway(node) => node.as_ref(),
        }
    }
}

struct LastVersion {
    object: Arc<Object>,
    /// The last revision at which it existed.
    revision: u64,
}

fn last_version(store: &Store, key: &Key, now: u64) -> Result<Option<LastVersion>, ReadError> {
    let Some(deletion) = store.last_change(key, now)? else {
        return Ok(None);
    };
    let Some(event) = store.event_at(deletion)? else {
        return Ok(None);
    };

    let revision = event.envelope.first - 1;
    let object = store.object_at(key, revision)?;
    Ok(object.map(|object| LastVersion { object, revision }))
}

fn had_workload(store: &Store, view: &View, node: &LastVersion) -> Result<bool, ReadError> {
    let name = &node.object.key.name;
    let mut pods = view.pods_on(name.clone(), Default::default());
    if pods.any(|pod| is_workload(pod)) {
        return Ok(true);
    }

    // Only the pods of a lost session are collected without the agent.
    if view.session(name).is_some_and(|it| it.lost.is_none()) {
        return Ok(false);
    }
    let mut from = Bound::Unbounded;
    loop {
        let range = (from, Bound::Unbounded);
        let page = store.list_at(PODS, None, node.revision, range, PAGE_PODS)?;
        let mut pods = page.objects.iter();
        if pods.any(|pod| pod.node == *name && is_workload(pod)) {
            return Ok(true);
        }

        let Some(last) = page.objects.last().filter(|_| page.more) else {
            return Ok(false);
        };
        from = Bound::Excluded((last.key.namespace.clone(), last.key.name.clone()));
    }
}

/// Whether the pod has not finished, and is neither a DaemonSet's nor a static pod.
fn is_workload(pod: &Object) -> bool {
    let pod = pod.to_value();
    let metadata = &pod["metadata"];
    let is_daemon = items(&metadata["ownerReferences"])
        .iter()
        .any(|owner| owner["kind"] == "DaemonSet" && owner["controller"] == true);
    let is_static = metadata["annotations"][MIRROR_ANNOTATION].is_string();
    let has_finished = matches!(text(&pod["status"]["phase"]), "Succeeded" | "Failed");
    !(is_daemon || is_static || has_finished)
}

/// The deleted Node without what belongs to its old identity or to its loss.
pub(super) fn to_create(deleted: &Value) -> Value {
    let metadata = &deleted["metadata"];
    let mut node = json!({
        "kind": "Node", "apiVersion": "v1", "spec": deleted["spec"], "status": deleted["status"],
        "metadata": {"name": metadata["name"], "labels": metadata["labels"], "annotations": metadata["annotations"]},
    });
    types::json::drop_nulls(&mut node);

    if let Some(Value::Array(taints)) = node.pointer_mut("/spec/taints") {
        taints.retain(|taint| !DERIVED_TAINTS.contains(&text(&taint["key"])));
    }
    node
}

pub(super) fn return_message(node: &str) -> String {
    format!(
        "Node {node} was deleted while its agent ran pods, so it is registered again. To remove it for good, run \
'kubectl drain {node} --ignore-daemonsets' or stop its agent, and then delete it."
    )
}

impl Writer {
    /// The pods that are bound to the node and not yet being deleted.
    pub(crate) fn pods_to_collect(&self) -> Vec<Key> {
        let view = self.replica.view();
        let pods = view.pods_on(self.node.as_str().into(), Default::default());
        let pods = pods.filter(|pod| !pod.is_terminating());
        pods.map(|pod| pod.key.clone()).collect()
    }

    /// Deletes the pods of a Node that stays away. They have their grace periods, so each has stopped before a StatefulSet replaces it.
    pub(in crate::report) async fn collect_pods(&self) -> Result<(), ReportError> {
        let message = "PodGC: node no longer exists";
        let disrupted = Condition::new("DisruptionTarget", "True", "DeletionByPodGC", message);
        let decide = |current: Option<&Object>| {
            let pod = current.filter(|pod| pod.node == self.node && !pod.is_terminating())?;
            if self.replica.view().get(&self.node_key()).is_some() {
                return None;
            }

            let mut pod = pod.to_value();
            let extra = json!({"lastProbeTime": null});
            conditions::set(&mut pod["status"], &disrupted, &extra, self.replica.now());
            let reason = format!("its node {} was deleted", self.node).into();
            let delete = Operation::Delete(DeleteOptions::default());
            Some((
                Intent::Remove { reason },
                vec![Operation::Status(pod), delete],
            ))
        };

        let mut result = Ok(());
        for key in self.pods_to_collect() {
            // One pod that a webhook protects must not keep the others.
            result = result.and(self.change(&key, &decide).await);
        }
        result
    }
}
