//! What a node may do to pods: create mirror pods that it owns, and report on, evict and delete those that are bound to it.

use crate::dynamic::Request;
use crate::plugins::pod_references::{MIRROR_ANNOTATION, is_mirror, named_resource};
use crate::{Attributes, Overlay, Verb};
use eventstore::Key;
use kinds::kind::Checked;
use serde_json::Value;
use types::error::StatusError;
use types::json::{entries, items, text};

pub(super) fn check(
    node: &str,
    request: &Attributes,
    pod: &Value,
    cluster: &Overlay,
) -> Checked<()> {
    let old = request.old.unwrap_or(&Value::Null);
    let why = match (request.subresource, request.verb) {
        ("", Verb::Create) => return check_mirror(node, request, pod, cluster),
        ("", Verb::Delete) if is_on(node, old) => return Ok(()),
        ("", Verb::Delete) => {
            format!("node {node:?} can only delete pods with spec.nodeName set to itself")
        }
        ("", Verb::Update) => format!(
            "unexpected operation \"UPDATE\", node {node:?} can only create and delete mirror pods"
        ),
        ("status", _) => match status_refusal(node, old, pod) {
            Some(why) => format!("node {node:?} {why}"),
            None => return Ok(()),
        },
        (other, _) => format!(
            "unexpected pod subresource {other:?}, only 'status' and 'eviction' are allowed"
        ),
    };
    Err(request.forbidden(&why))
}

pub(super) fn check_eviction(node: &str, request: &Request, cluster: &Overlay) -> Checked<()> {
    let pod = cluster.get(&Key::new("pods", request.namespace, request.name));
    let pod = pod.ok_or_else(|| StatusError::not_found("", "pods", request.name))?;
    if is_on(node, &pod.to_value()) {
        Ok(())
    } else {
        Err(request.forbidden(&format!(
            "node {node} can only evict pods with spec.nodeName set to itself"
        )))
    }
}

fn is_on(node: &str, pod: &Value) -> bool {
    pod["spec"]["nodeName"] == node
}

fn check_mirror(node: &str, request: &Attributes, pod: &Value, cluster: &Overlay) -> Checked<()> {
    let refuse = |why: &str| Err(request.forbidden(&format!("node {node:?} {why}")));
    let requires = |what: &str| refuse(&format!("can only create pods with {what} set to itself"));
    if !is_mirror(pod) {
        return Err(request.forbidden(&format!(
            "pod does not have {MIRROR_ANNOTATION:?} annotation, node {node:?} can only create mirror pods"
        )));
    }
    if !is_on(node, pod) {
        return requires("spec.nodeName");
    }
    let owner = match items(&pod["metadata"]["ownerReferences"]) {
        [_, _, ..] => return requires("a single owner reference"),
        [one] if one["apiVersion"] == "v1" && one["kind"] == "Node" && one["name"] == node => one,
        _ => return requires("an owner reference"),
    };
    if owner["controller"] != true {
        return requires("a controller owner reference");
    }
    if owner["blockOwnerDeletion"] == true {
        return refuse("must not set blockOwnerDeletion on an owner reference");
    }
    let stored = cluster.get(&Key::node_object(node));
    let stored = stored.ok_or_else(|| StatusError::not_found("", "nodes", node))?;
    let (claimed, uid) = (text(&owner["uid"]), stored.uid().to_string());
    if claimed != uid {
        let why = format!("node {node} UID mismatch: expected {claimed} got {uid}");
        return Err(request.forbidden(&why));
    }
    match named_resource(pod) {
        Some(resource) => refuse(&format!("can not create pods that reference {resource}")),
        None => Ok(()),
    }
}

/// Labels decide which Services reach the pod, and the claim statuses which claims the node may read.
fn status_refusal(node: &str, old: &Value, new: &Value) -> Option<&'static str> {
    let (old_labels, labels) = (&old["metadata"]["labels"], &new["metadata"]["labels"]);
    let mut names = entries(old_labels).chain(entries(labels));
    let (before, after) = (&old["status"], &new["status"]);
    if !is_on(node, old) {
        Some("can only update pod status for pods with spec.nodeName set to itself")
    } else if names.any(|(name, _)| old_labels[name] != labels[name]) {
        Some("cannot update labels through pod status")
    } else if items(&before["resourceClaimStatuses"]) != items(&after["resourceClaimStatuses"]) {
        // The misspelling is Kubernetes'.
        Some("cannot update resource claim statues")
    } else if before["extendedResourceClaimStatus"] != after["extendedResourceClaimStatus"] {
        Some("cannot update extended resource claim status")
    } else {
        None
    }
}
