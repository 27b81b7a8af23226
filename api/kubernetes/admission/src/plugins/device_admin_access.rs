//! Administrative access to devices, which ignores other claims, is allowed only in a namespace that is labelled for it.

use crate::{Attributes, Effects, Origin, Overlay, Plugin, Verb};
use eventstore::Key;
use kinds::kind::Checked;
use serde_json::Value;
use types::error::{FieldError, StatusError};
use types::json::items;

const LABEL: &str = "resource.kubernetes.io/admin-access";
const CLAIMS: &str = "resource.k8s.io/resourceclaims";
const TEMPLATES: &str = "resource.k8s.io/resourceclaimtemplates";

pub(super) struct DeviceAdminAccess;

impl Plugin for DeviceAdminAccess {
    fn handles(&self, request: &Attributes) -> bool {
        matches!(&*request.key.resource, CLAIMS | TEMPLATES)
            && request.verb != Verb::Delete
            && request.origin != Origin::Restore
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        cluster: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        let path = match request.old {
            None => requested(object),
            Some(old) => allocated(object).filter(|_| allocated(old).is_none()),
        };
        let Some(path) = path else {
            return Ok(());
        };
        let namespace = cluster.get(&Key::namespace_object(request.key.namespace.clone()));
        if namespace
            .is_some_and(|namespace| namespace.to_value()["metadata"]["labels"][LABEL] == "true")
        {
            return Ok(());
        }
        let error = FieldError::forbidden(
            path,
            format!(
                "admin access to devices requires the `{LABEL}: true` label on the containing namespace"
            ),
        );
        Err(StatusError::invalid(
            &request.kind.group,
            &request.kind.kind,
            &request.key.name,
            [error],
        ))
    }
}

/// The path of the first request for administrative access, in a claim or a template.
fn requested(object: &Value) -> Option<String> {
    let spec = object["spec"].get("spec").unwrap_or(&object["spec"]);
    let mut requests = items(&spec["devices"]["requests"]).iter();
    let index = requests.position(|request| request["exactly"]["adminAccess"] == true)?;
    Some(format!("spec.devices.requests[{index}].adminAccess"))
}

fn allocated(claim: &Value) -> Option<String> {
    let mut results = items(&claim["status"]["allocation"]["devices"]["results"]).iter();
    let index = results.position(|result| result["adminAccess"] == true)?;
    Some(format!(
        "status.allocation.devices.results[{index}].adminAccess"
    ))
}
