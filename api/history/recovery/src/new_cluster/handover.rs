//! The records by which a recovered cluster takes its nodes over without running a pod beside its predecessor.
//!
//! A recovery writes one for each node that may run a removed pod. It goes once the node has said that it runs only what is assigned to it.

pub mod warnings;

use std::collections::{BTreeMap, BTreeSet};

use eventstore::{Change, Hidden, Key, Object, PODS, Text, View};
use replica::membership::stored;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use types::conditions;
use types::json::text;
use types::pod::references::{self, CLAIMS};
use types::pod::storage::{is_stateful, nfs_claims_of};

const DEFAULT_GRACE_S: i64 = 30;

/// Written by the new cluster's leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Handover {
    /// The end of the node grace after the cluster's first start, in Unix milliseconds.
    pub deadline_ms: i64,
    /// An agent of a replaced cluster has connected.
    pub has_old_agent: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NodeHandover {
    /// The pods that run there without being assigned: as the node has reported, or else as the backup shows.
    pub pods: Vec<ExclusivePod>,
    pub is_reported: bool,
    /// When a node that cannot report was first heard, and so began to stop those pods.
    pub heard_ms: Option<i64>,
    /// The recovered state has the Node, so its deletion is an operator's word that the machine is gone.
    pub had_node: bool,
}

/// A pod that must not run twice.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ExclusivePod {
    pub namespace: String,
    pub name: String,
    pub claims: Vec<String>,
    pub grace_s: i64,
}

impl ExclusivePod {
    /// `None` unless it has a claim, a writable NFS volume or a StatefulSet's identity, and has not ended.
    pub fn of(key: &Key, pod: &Value) -> Option<Self> {
        let references = references::sent_to_agent(pod, &key.name).into_iter();
        let mut claims = Vec::from_iter(
            references
                .filter(|it| it.resource == CLAIMS)
                .map(|it| it.name.to_string()),
        );
        claims.extend(nfs_claims_of(pod));

        let has_ended = matches!(text(&pod["status"]["phase"]), "Succeeded" | "Failed");
        (!has_ended && (!claims.is_empty() || is_stateful(pod))).then(|| Self {
            namespace: key.namespace.to_string(),
            name: key.name.to_string(),
            claims,
            grace_s: pod["spec"]["terminationGracePeriodSeconds"]
                .as_i64()
                .unwrap_or(DEFAULT_GRACE_S),
        })
    }
}

impl Handover {
    pub fn key() -> Key {
        Key::new(Hidden::Handover.name(), "", "cluster")
    }

    pub fn read(view: &View) -> Option<Self> {
        stored::spec(view.get(&Self::key())?)
    }

    pub fn change(&self) -> Change {
        stored::put(Self::key(), "Handover", self)
    }
}

impl NodeHandover {
    pub const RESOURCE: &str = Hidden::NodeHandovers.name();

    pub fn key(node: &str) -> Key {
        Key::new(Self::RESOURCE, "", node)
    }

    pub fn read(view: &View, node: &str) -> Option<Self> {
        stored::spec(view.get(&Self::key(node))?)
    }

    pub fn all(view: &View) -> impl Iterator<Item = (Text, Self)> {
        let records = view.list(Self::RESOURCE, None);
        records.filter_map(|record| Some((record.key.name.clone(), stored::spec(record)?)))
    }

    pub fn change(&self, node: &str) -> Change {
        stored::put(Self::key(node), "NodeHandover", self)
    }
}

/// The records of a cluster whose last state `end` was recovered as `now`. `are_nodes_lost`: the operator has said so, and no pod
/// waits for one without a limit.
pub(crate) fn records(end: &View, now: &View, are_nodes_lost: bool) -> Vec<Change> {
    // An earlier recovery may still be waiting.
    let mut nodes = BTreeMap::from_iter(
        NodeHandover::all(now).map(|(node, it)| (node, BTreeSet::from_iter(it.pods))),
    );
    for node in end
        .list("nodes", None)
        .chain(now.list("nodes", None))
        .filter(|it| !is_simulated(it))
    {
        nodes.entry(node.key.name.clone()).or_default();
    }
    for pod in end.list(PODS, None) {
        let stays = now
            .get(&pod.key)
            .is_some_and(|it| it.uid() == pod.uid() && it.node == pod.node);
        if let Some(pods) = nodes.get_mut(&pod.node).filter(|_| !stays) {
            pods.extend(ExclusivePod::of(&pod.key, &pod.to_value()));
        }
    }

    let mut changes = Vec::new();
    for (node, pods) in nodes {
        if pods.is_empty() && is_lost(end, &node) {
            let key = NodeHandover::key(&node);
            if now.get(&key).is_some() {
                changes.push(stored::remove(key));
            }
            continue;
        }

        let mut record = NodeHandover {
            had_node: now.get(&Key::node_object(node.clone())).is_some(),
            ..NodeHandover::default()
        };
        if !are_nodes_lost {
            record.pods = pods.into_iter().collect();
        }
        changes.push(record.change(&node));
    }
    changes
}

/// The nodes that have a record, and have not said what they run.
pub(crate) fn awaited_nodes(view: &View) -> Vec<String> {
    let unreported = NodeHandover::all(view).filter(|(_, record)| !record.is_reported);
    unreported.map(|(node, _)| node.to_string()).collect()
}

/// Whether the old cluster had deleted the node or taken it for lost, and so has sent it no pod that the backup lacks.
fn is_lost(end: &View, node: &Text) -> bool {
    let Some(object) = end.get(&Key::node_object(node.clone())) else {
        return true;
    };
    if end.session(node).is_some_and(|it| it.lost.is_some()) {
        return true;
    }

    // A stock kubelet has no session, and a recovery opens one for every agent.
    let value = object.to_value();
    conditions::find(&value["status"], "Ready").is_some_and(|it| it["status"] == "Unknown")
}

fn is_simulated(node: &Object) -> bool {
    node.to_value()["metadata"]["labels"]["reckon.dev/simulated"] == "true"
}
