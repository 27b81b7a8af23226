//! NamespaceLifecycle: nothing is created in a namespace that is missing or terminating, and the system's namespaces cannot be deleted.

use crate::{Attributes, Effects, Overlay, Plugin, Verb};
use eventstore::{Expectation, Expected, Key};
use kinds::kind::Checked;
use serde_json::{Value, json};
use types::error::StatusError;

pub const IMMORTAL_NAMESPACES: [&str; 3] = ["default", "kube-system", "kube-public"];

pub(super) struct NamespaceLifecycle;

impl Plugin for NamespaceLifecycle {
    fn handles(&self, request: &Attributes) -> bool {
        match request.verb {
            Verb::Create => !request.key.namespace.is_empty(),
            Verb::Update => false,
            Verb::Delete => &*request.key.resource == "namespaces",
        }
    }

    /// Checked in this phase too, because Kubernetes reports a missing namespace before an invalid object.
    fn mutate(&self, request: &Attributes, _: &mut Value, cluster: &Overlay) -> Checked<()> {
        check_active(request, cluster).map(drop)
    }

    fn validate(
        &self,
        request: &Attributes,
        _: &Value,
        cluster: &Overlay,
        effects: &mut Effects,
    ) -> Checked<()> {
        if request.verb == Verb::Create {
            effects.expectations.push(check_active(request, cluster)?);
        } else if IMMORTAL_NAMESPACES.contains(&request.key.name.as_str()) {
            return Err(request.forbidden("this namespace may not be deleted"));
        }
        Ok(())
    }
}

fn check_active(request: &Attributes, cluster: &Overlay) -> Checked<Expectation> {
    let name = &request.key.namespace;
    let key = Key::namespace_object(name.clone());
    let Some(namespace) = cluster.get(&key) else {
        return Err(StatusError::not_found("", "namespaces", name));
    };
    if namespace.is_terminating() {
        let mut error = request
            .forbidden(&format!(
                "unable to create new content in namespace {name} because it is being terminated"
            ))
            .by("namespaces", "", name);
        error.details["causes"] = json!([{
            "reason": "NamespaceTerminating",
            "message": format!("namespace {name} is being terminated"),
            "field": "metadata.namespace",
        }]);
        return Err(error);
    }
    // A namespace that only the overlay has is created by the same proposal.
    let is = match cluster.base().get(&key) {
        Some(_) => Expected::NotTerminating,
        None => Expected::Absent,
    };
    Ok(Expectation { key, is })
}
