//! Validates the scheduler's stored configuration. Its kind is a CustomResourceDefinition that every cluster has, so that the built-in
//! groups stay exactly those of Kubernetes.

use crate::{Attributes, Effects, Overlay, Plugin, Verb};
use kinds::kind::Checked;
use kinds::resources::strategy::refuse;
use serde_json::Value;
use types::scheduler_config::{RESOURCE, validate, warnings};

pub(super) struct SchedulerConfiguration;

impl Plugin for SchedulerConfiguration {
    fn handles(&self, request: &Attributes) -> bool {
        request.key.resource == RESOURCE && request.verb != Verb::Delete
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        _: &Overlay,
        effects: &mut Effects,
    ) -> Checked<()> {
        refuse(request.kind, object, validate(object))?;
        effects.warnings.extend(warnings(object));
        Ok(())
    }
}
