//! A controller may not create a pod, a ReplicaSet or a ControllerRevision that its own selector rejects.
//!
//! It would release that object and create another, without end. The check is made here because a controller's own labels, a policy or a
//! webhook may change the template's labels, and because earlier releases stored selectors that match no template.

use crate::{Attributes, Effects, Origin, Overlay, Plugin, controller};
use kinds::kind::Checked;
use serde_json::Value;

const SELECTED: [&str; 3] = ["pods", "apps/replicasets", "apps/controllerrevisions"];

pub(super) struct ControllerSelector;

impl Plugin for ControllerSelector {
    fn handles(&self, request: &Attributes) -> bool {
        request.origin == Origin::Controller && SELECTED.iter().any(|it| request.creates(it))
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        cluster: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        let workload = controller::workload_of(object, &request.key.namespace, cluster);
        let Some(selector) = workload.and_then(|it| controller::selector_of(it)) else {
            return Ok(());
        };

        let labels = &object["metadata"]["labels"];
        let mut requirements = selector.requirements().iter();
        let Some(unmet) = requirements.find(|it| !it.matches(labels[&*it.key].as_str())) else {
            return Ok(());
        };

        let found = match labels[&*unmet.key].as_str() {
            Some(value) => format!("the label {}={value}", unmet.key),
            None => format!("no label {}", unmet.key),
        };
        Err(request.forbidden(&format!(
            "it would have {found}, and its controller's selector requires {:?}; change the selector, or whatever sets that label",
            unmet.to_string()
        )))
    }
}
