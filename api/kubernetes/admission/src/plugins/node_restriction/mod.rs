//! NodeRestriction: a client with a node's credentials, such as a kubelet, may write only its own Node and what belongs to that.
//!
//! The Node authorizer decides by names, and this plugin by contents. Agents do not pass it, because their reports have rules of their own.
//! The API server's TokenRequest handler has the rules for service account tokens.

mod labels;
pub mod pod_certificates;
mod pods;

pub use labels::{is_in_domain, node_may_set};

use crate::dynamic::Request;
use crate::node_access::node_name;
use crate::{Attributes, Effects, Origin, Overlay, Plugin, Verb};
use kinds::kind::Checked;
use kinds::resources::certificates::request::{self as signing_request, pem};
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{entries, items, text};

const LEASE_NAMESPACE: &str = "kube-node-lease";
const KUBELET_SIGNERS: [&str; 2] = [
    "kubernetes.io/kubelet-serving",
    "kubernetes.io/kube-apiserver-client-kubelet",
];
/// What a node reports when it expands a volume.
const EXPANSION_FIELDS: [&str; 4] = [
    "capacity",
    "conditions",
    "allocatedResources",
    "allocatedResourceStatuses",
];

pub(super) struct NodeRestriction;

impl Plugin for NodeRestriction {
    fn handles(&self, request: &Attributes) -> bool {
        let requester = request.requester;
        requester.is_some_and(|requester| node_name(requester.user()).is_some())
    }

    /// Checked in this phase, which sees the object as the node sent it.
    fn mutate(&self, request: &Attributes, object: &mut Value, cluster: &Overlay) -> Checked<()> {
        check(request, object, cluster)
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        cluster: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        if request.verb == Verb::Delete || request.origin == Origin::Restore {
            check(request, object, cluster)
        } else {
            Ok(())
        }
    }

    fn validate_unstored(&self, request: &Request, cluster: &Overlay) -> Checked<()> {
        match node_name(request.requester.user()) {
            Some(node) if request.subresource == "eviction" => {
                pods::check_eviction(node, request, cluster)
            }
            _ => Ok(()),
        }
    }
}

fn check(request: &Attributes, object: &Value, cluster: &Overlay) -> Checked<()> {
    let Some(node) = request.requester.and_then(|by| node_name(by.user())) else {
        return Ok(());
    };
    let is_own = request.key.name == node;
    let refusal = match &*request.key.resource {
        _ if node.is_empty() => Some(r#"could not determine node from user "system:node:""#.into()),
        "pods" => return pods::check(node, request, object, cluster),
        "nodes" if !is_own => Some(format!(
            "node {node:?} is not allowed to modify node {:?}",
            request.key.name.as_str()
        )),
        "nodes" if request.verb != Verb::Delete => node_refusal(node, request.old, object),
        "persistentvolumeclaims" => claim_refusal(node, request, object),
        "coordination.k8s.io/leases" if request.key.namespace != LEASE_NAMESPACE => Some(format!(
            "can only access leases in the {LEASE_NAMESPACE:?} system namespace"
        )),
        "coordination.k8s.io/leases" if !is_own => {
            Some("can only access node lease with the same name as the requesting node".into())
        }
        "storage.k8s.io/csinodes" if !is_own => {
            Some("can only access CSINode with the same name as the requesting node".into())
        }
        "resource.k8s.io/resourceslices" => slice_refusal(node, request, object),
        types::certificates::POD_REQUESTS => {
            pod_certificates::check(node, &request.key.namespace, &object["spec"], &|key| {
                cluster.get(key).map_or_default(|it| it.to_value())
            })
            .err()
        }
        signing_request::RESOURCE if request.verb == Verb::Create => {
            signing_refusal(node, &object["spec"])
        }
        _ => None,
    };
    refusal.map_or(Ok(()), |why| Err(request.forbidden(&why)))
}

fn node_refusal(node: &str, old: Option<&Value>, new: &Value) -> Option<String> {
    let before = old.unwrap_or(&Value::Null);
    let (old_labels, labels) = (&before["metadata"]["labels"], &new["metadata"]["labels"]);
    let names = entries(old_labels).chain(entries(labels));
    let names = names.map(|(name, _)| name.as_str());
    let forbidden = names.filter(|name| old_labels[name] != labels[name] && !node_may_set(name));
    let forbidden = Vec::from_iter(BTreeSet::from_iter(forbidden)).join(", ");
    let source = &new["spec"]["configSource"];
    let sets_source = !source.is_null() && *source != before["spec"]["configSource"];
    let changes = |part: &str, list: &str| items(&before[part][list]) != items(&new[part][list]);
    let what = match old {
        None if sets_source => "create pods with a non-nil configSource".to_owned(),
        None if !forbidden.is_empty() => format!("set the following labels: {forbidden}"),
        None => return None,
        Some(_) if sets_source => "update configSource to a new non-nil configSource".to_owned(),
        Some(_) if changes("spec", "taints") => "modify taints".to_owned(),
        Some(_) if changes("metadata", "ownerReferences") => "modify ownerReferences".to_owned(),
        Some(_) if forbidden.is_empty() => return None,
        Some(_) => return Some(format!("is not allowed to modify labels: {forbidden}")),
    };
    Some(format!("node {node:?} is not allowed to {what}"))
}

fn claim_refusal(node: &str, request: &Attributes, claim: &Value) -> Option<String> {
    let Some(old) = request.old.filter(|_| request.subresource == "status") else {
        return Some("may only update PVC status".to_owned());
    };
    let mut changed = BTreeSet::new();
    for (part, free) in [
        ("metadata", &["resourceVersion", "managedFields"][..]),
        ("spec", &[]),
        ("status", &EXPANSION_FIELDS),
    ] {
        let (old, new) = (&old[part], &claim[part]);
        for (field, _) in entries(old).chain(entries(new)) {
            if old[field] != new[field] && !free.contains(&field.as_str()) {
                changed.insert(format!("{part}.{field}"));
            }
        }
    }
    let changed = Vec::from_iter(changed).join(", ");
    (!changed.is_empty()).then(|| {
        format!(
            "node {node:?} is not allowed to update fields other than status.quantity and status.conditions: {changed}"
        )
    })
}

/// An update cannot change `nodeName`, and the authorizer checks it.
fn slice_refusal(node: &str, request: &Attributes, slice: &Value) -> Option<String> {
    let verb = match request.verb {
        Verb::Create => "create",
        Verb::Delete => "delete",
        Verb::Update => return None,
    };
    (slice["spec"]["nodeName"] != node).then(|| {
        format!("can only {verb} ResourceSlice with the same NodeName as the requesting node")
    })
}

fn signing_refusal(node: &str, spec: &Value) -> Option<String> {
    if !KUBELET_SIGNERS.contains(&text(&spec["signerName"])) {
        return None;
    }
    let own = format!("system:node:{node}");
    match common_names(&spec["request"]) {
        Ok(names) if names == [own.as_bytes()] => None,
        Ok(_) => Some(format!("can only create a node CSR with CN={own}")),
        Err(error) => Some(format!("unable to parse csr: {error}")),
    }
}

fn common_names(request: &Value) -> Result<Vec<Vec<u8>>, String> {
    let der = pem::request_der(request)?;
    let request = pem::parse(&der)?;
    let subject = &request.certification_request_info.subject;
    let names = subject.iter_common_name();
    Ok(names.map(|name| name.as_slice().to_vec()).collect())
}
