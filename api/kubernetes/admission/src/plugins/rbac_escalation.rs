//! A user may grant only the permissions that the user holds, unless allowed to `escalate` the role or to `bind` it.
//!
//! Kubernetes checks this in the storage of the four RBAC kinds. As a plugin it also covers an atomic apply and a restore.

use crate::rbac;
use crate::rbac::coverage;
use crate::{Attributes, Effects, Overlay, Plugin, Verb};
use encoding::go::go_quote;
use eventstore::Key;
use kinds::kind::Checked;
use serde_json::Value;
use types::access::{Access, Requester, Rule};
use types::error::StatusError;
use types::json::items;

pub(super) struct RbacEscalation;

impl Plugin for RbacEscalation {
    fn handles(&self, request: &Attributes) -> bool {
        request.requester.is_some()
            && request.verb != Verb::Delete
            && rbac::RESOURCES.contains(&&*request.key.resource)
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        cluster: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        let Some(requester) = request.requester else {
            return Ok(());
        };
        if (request.old).is_some_and(|old| without_ownership(old) == without_ownership(object)) {
            return Ok(());
        }
        match &*request.key.resource {
            rbac::CLUSTER_ROLES | rbac::ROLES => check_role(request, requester, object),
            _ => check_binding(request, requester, object, cluster),
        }
    }
}

/// A garbage collector may change these fields without holding the role's permissions.
fn without_ownership(object: &Value) -> Value {
    let mut object = object.clone();
    if let Some(metadata) = object["metadata"].as_object_mut() {
        for field in [
            "ownerReferences",
            "finalizers",
            "managedFields",
            "selfLink",
            "resourceVersion",
        ] {
            metadata.shift_remove(field);
        }
    }
    object
}

fn check_role(request: &Attributes, requester: &dyn Requester, role: &Value) -> Checked<()> {
    let key = request.key;
    let may = |verb, name| requester.may(&on_role(verb, key, &key.namespace, name));
    // A POST has no name to authorize. An update or apply that creates the role does.
    let may_escalate = match request.verb {
        Verb::Create => {
            may("escalate", "")
                || (may("escalate", &key.name)
                    && (may("patch", &key.name) || may("update", &key.name)))
        }
        Verb::Update | Verb::Delete => may("escalate", &key.name),
    };
    if may_escalate {
        return Ok(());
    }
    check_held(request, requester, role)?;
    let aggregates =
        |role: &Value| !items(&role["aggregationRule"]["clusterRoleSelectors"]).is_empty();
    if aggregates(role) || request.old.is_some_and(aggregates) {
        let everything = serde_json::json!({"rules": Rule::everything()});
        check_held(request, requester, &everything).map_err(|_| {
            request.forbidden("must have cluster-admin privileges to use the aggregationRule")
        })?;
    }
    Ok(())
}

fn check_binding(
    request: &Attributes,
    requester: &dyn Requester,
    binding: &Value,
    cluster: &Overlay,
) -> Checked<()> {
    let namespace = &request.key.namespace;
    let key = rbac::role_key(binding, namespace);
    let key = key.ok_or_else(|| request.forbidden("unsupported role reference kind"))?;
    if requester.may(&on_role("bind", &key, namespace, &key.name)) {
        return Ok(());
    }
    let role = cluster
        .get(&key)
        .ok_or_else(|| rbac::role_not_found(&key))?;
    check_held(request, requester, &role.to_value())
}

fn on_role(verb: &str, role: &Key, namespace: &str, name: &str) -> Access {
    let plural = match &*role.resource {
        rbac::ROLES => "roles",
        _ => "clusterroles",
    };
    Access {
        version: "*".into(),
        ..Access::to(verb, rbac::GROUP, plural, namespace, name)
    }
}

/// The user's rules come from the stored objects and not from the overlay, so that a transaction cannot authorize itself.
fn check_held(request: &Attributes, requester: &dyn Requester, role: &Value) -> Checked<()> {
    let wanted = Rule::list_of(role).map_err(|why| StatusError::internal(&why))?;
    let held = requester.rules(&request.key.namespace);
    let missing = coverage::missing(&held.rules, &wanted);
    let missing = missing.map_err(|error| request.forbidden(&error.to_string()))?;
    if missing.is_empty() {
        return Ok(());
    }
    let user = requester.user();
    let mut why = format!(
        "user {} (groups={}) is attempting to grant RBAC permissions not currently held:\n{}",
        go_quote(&user.name),
        coverage::quoted_list(&user.groups),
        coverage::describe(&missing),
    );
    if !held.errors.is_empty() {
        why += &format!("; resolution errors: [{}]", rbac::aggregate(&held.errors));
    }
    Err(request.forbidden(&why))
}
