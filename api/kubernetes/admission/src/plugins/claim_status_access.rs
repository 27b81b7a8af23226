//! The parts of a ResourceClaim's status need rights of their own: `resourceclaims/binding` for its allocation and reservations, and
//! `resourceclaims/driver` for the devices of each driver. A driver on one node can so be kept from the claims of other nodes.

use crate::{Attributes, Effects, Overlay, Plugin};
use kinds::kind::Checked;
use serde_json::Value;
use std::collections::BTreeSet;
use types::access::{Access, Requester, User};
use types::error::{FieldError, StatusError};
use types::json::{items, text};
use types::quota::RESOURCE_CLAIMS;

const GROUP: &str = "resource.k8s.io";
const NODE_NAME: &str = "authentication.kubernetes.io/node-name";

pub(super) struct ClaimStatusAccess;

impl Plugin for ClaimStatusAccess {
    fn handles(&self, request: &Attributes) -> bool {
        request.subresource == "status" && request.key.resource == RESOURCE_CLAIMS
    }

    fn validate(
        &self,
        request: &Attributes,
        claim: &Value,
        _: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        let (Some(requester), Some(old)) = (request.requester, request.old) else {
            return Ok(());
        };
        let (old, new, mut errors) = (&old["status"], &claim["status"], Vec::new());
        if (old["allocation"] != new["allocation"]
            || items(&old["reservedFor"]) != items(&new["reservedFor"]))
            && let Some(why) = refusal(requester, &[""], "binding", "", "")
        {
            let detail = format!(
                "changing status.allocation or status.reservedFor requires resource=\"resourceclaims/binding\", verb=\"update\" permission: {why}"
            );
            errors.push(FieldError::forbidden("status.allocation", detail));
        }
        let prefixes = if runs_on_allocated_node(requester.user(), &new["allocation"]) {
            &["associated-node:", "arbitrary-node:"][..]
        } else {
            &["arbitrary-node:"]
        };
        for driver in changed_drivers(old, new) {
            let namespace = &request.key.namespace;
            if let Some(why) = refusal(requester, prefixes, "driver", namespace, driver) {
                let verbs = prefixes.join("update ") + "update";
                let detail = format!(
                    "changing status.devices requires resource=\"resourceclaims/driver\", verb=\"[{verbs}]\" permission: {why}"
                );
                errors.push(FieldError::forbidden("status.devices", detail));
            }
        }
        if errors.is_empty() {
            Ok(())
        } else {
            Err(StatusError::invalid(
                GROUP,
                &request.kind.kind,
                &request.key.name,
                errors,
            ))
        }
    }
}

/// None if the requester has `update` or `patch` with one of the prefixes. Both verbs can make any change, so either will do.
fn refusal(
    requester: &dyn Requester,
    prefixes: &[&str],
    subresource: &str,
    namespace: &str,
    name: &str,
) -> Option<String> {
    let resource = format!("resourceclaims/{subresource}");
    let verbs = prefixes.iter();
    let mut verbs =
        verbs.flat_map(|prefix| ["update", "patch"].map(|verb| format!("{prefix}{verb}")));
    if verbs.any(|verb| requester.may(&Access::to(&verb, GROUP, &resource, namespace, name))) {
        return None;
    }
    let scope = match namespace {
        "" => "at the cluster scope".to_owned(),
        _ => format!("in the namespace {namespace:?}"),
    };
    let (user, prefix) = (&requester.user().name, prefixes[0]);
    let why = format!(
        "User {user:?} cannot {prefix}update resource {resource:?} in API group {GROUP:?} {scope}"
    );
    Some(StatusError::forbidden(GROUP, "resourceclaims", name, &why).message)
}

/// None for a claim that is deallocated, which drops its devices.
fn changed_drivers<'a>(old: &'a Value, new: &'a Value) -> BTreeSet<&'a str> {
    let (before, after) = (items(&old["devices"]), items(&new["devices"]));
    let changed = before.iter().chain(after).filter(|device| {
        let unchanged = before.contains(device) && after.contains(device);
        !new["allocation"].is_null() && !unchanged
    });
    changed.map(|device| text(&device["driver"])).collect()
}

/// Whether the user is a pod's service account on the one node that the allocation names.
fn runs_on_allocated_node(user: &User, allocation: &Value) -> bool {
    let ([term], Some([node])) = (
        items(&allocation["nodeSelector"]["nodeSelectorTerms"]),
        user.extra.get(NODE_NAME).map(Vec::as_slice),
    ) else {
        return false;
    };
    let names_node = |field: &Value| {
        field["key"] == "metadata.name"
            && field["operator"] == "In"
            && matches!(items(&field["values"]), [name] if name == node)
    };
    user.name.starts_with("system:serviceaccount:")
        && items(&term["matchExpressions"]).is_empty()
        && matches!(items(&term["matchFields"]), [field] if names_node(field))
}
