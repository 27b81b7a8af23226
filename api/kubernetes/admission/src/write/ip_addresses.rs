//! The IPAddress objects that show which cluster IPs are allocated.
//!
//! The hidden claims decide who holds an address. Its IPAddress is written and removed in the claim's proposal, and the leader
//! repairs the differences that servers of earlier releases leave. An IPAddress that a user has created reserves its address.

use crate::{Effects, Overlay};
use eventstore::{Body, Change, Expectation, Expected, Key, Mutation, Object, View};
use kinds::resources::networking::ipaddress::RESOURCE;
use serde_json::{Value, json};
use types::json::text;

const MANAGER_LABEL: &str = "ipaddress.kubernetes.io/managed-by";
const MANAGER: &str = "ipallocator.k8s.io";

pub(super) fn key_of(address: &str) -> Key {
    Key::new(RESOURCE, "", address)
}

pub(super) fn object(address: &str, holder: &Key) -> Value {
    let family = if address.contains(':') {
        "IPv6"
    } else {
        "IPv4"
    };
    json!({
        "kind": "IPAddress", "apiVersion": "networking.k8s.io/v1",
        "metadata": {"name": address, "labels": {"ipaddress.kubernetes.io/ip-family": family, MANAGER_LABEL: MANAGER}},
        "spec": {"parentRef": {"resource": &*holder.resource, "namespace": &*holder.namespace, "name": &*holder.name}},
    })
}

/// The holder that the allocator recorded. None for a user's object.
pub(super) fn shown_holder(address: &Object) -> Option<Key> {
    let address = address.to_value();
    let field = |name: &str| text(&address["spec"]["parentRef"][name]);
    let is_managed = address["metadata"]["labels"][MANAGER_LABEL] == MANAGER;
    is_managed.then(|| Key::new(field("resource"), field("namespace"), field("name")))
}

pub(super) fn is_reserved(cluster: &Overlay, address: &str) -> bool {
    cluster
        .get(&key_of(address))
        .is_some_and(|object| shown_holder(object).is_none())
}

/// The expectation also rejects the proposal if a user reserves the address first.
pub(super) fn show(cluster: &Overlay, address: &str, holder: &Key, effects: &mut Effects) {
    let key = key_of(address);
    effects.expectations.push(cluster.unchanged(&key));
    if let Ok(body) = Body::cut(&object(address, holder)) {
        let what = Mutation::Put {
            body,
            delete_grace_s: None,
        };
        effects.changes.push(Change { key, what });
    }
}

pub(super) fn remove(view: &View, address: &str, effects: &mut Effects) {
    let key = key_of(address);
    if let Some(shown) = view
        .get(&key)
        .filter(|object| shown_holder(object).is_some())
    {
        effects.expectations.push(Expectation {
            key: key.clone(),
            is: Expected::Revision(shown.revision()),
        });
        effects.changes.push(Change {
            key,
            what: Mutation::Remove,
        });
    }
}
