//! The part of a Node that its own agent admits pods by: labels, taints, capacity and allocatable.

use agent_protocol::proto::{Object as ObjectMessage, server_message::Kind};
use eventstore::{Folded, Object};
use serde_json::{Value, json};

pub(super) const NODES: &str = "nodes";

/// Most changes of a Node are to its conditions.
pub(super) fn has_changed(change: &Folded) -> bool {
    change.before.as_deref().map(part) != change.after.as_deref().map(part)
}

/// `revision` stands in for that of a Node that does not exist.
pub(super) fn message(name: &str, node: Option<&Object>, revision: u64) -> Kind {
    Kind::Object(ObjectMessage {
        resource: NODES.to_owned(),
        namespace: String::new(),
        name: name.to_owned(),
        json: node.map(|node| part(node).to_string().into_bytes()),
        revision: node.map_or(revision, Object::revision),
        tag: 0,
    })
}

fn part(node: &Object) -> Value {
    let node = node.to_value();
    let (metadata, status) = (&node["metadata"], &node["status"]);
    json!({
        "metadata": {"name": metadata["name"], "labels": metadata["labels"]},
        "spec": {"taints": node["spec"]["taints"]},
        "status": {"capacity": status["capacity"], "allocatable": status["allocatable"]},
    })
}
