//! DeviceClass: the selectors and the configuration that all requests for a class of devices share.

use super::{ROW, fields};
use crate::kind::{Hooks, KindRow};
use crate::resources::checks::Findings;
use crate::resources::strategy::count_generation;
use serde_json::Value;
use types::error::FieldError;
use types::names;

pub static KIND: KindRow = KindRow {
    kind: "DeviceClass",
    plural: "deviceclasses",
    singular: "deviceclass",
    namespaced: false,
    schema: "io.k8s.api.resource.v1.DeviceClass",
    generation: true,
    hooks: Hooks {
        prepare_update: |old, new, _| count_generation(old, new, old["spec"] != new["spec"]),
        validate,
        ..Hooks::NONE
    },
    ..ROW
};

fn validate(class: &Value) -> Vec<FieldError> {
    let (spec, mut found) = (&class["spec"], Findings::new());
    fields::selectors(spec, "spec", &mut found);
    for (at, config) in fields::bounded(spec, "spec", "config", fields::CONFIGS_MAX, &mut found) {
        fields::configuration(config, &at, &mut found);
    }
    found.format_if_set(
        "spec.extendedResourceName",
        &spec["extendedResourceName"],
        |name| {
            let is_extended = name.contains('/')
                && !name.contains("kubernetes.io/")
                && !name.starts_with("requests.");
            let is_valid =
                is_extended && names::qualified_name(&format!("requests.{name}")).is_empty();
            Vec::from_iter((!is_valid).then(|| "must be a valid extended resource name".to_owned()))
        },
    );
    found.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::sample::Sample;

    #[test]
    fn classes_are_validated() {
        let class = Sample::new(
            &KIND,
            "{spec: {selectors: [{cel: {expression: 'device.driver == \"a.io\"'}}], extendedResourceName: a.io/gpu}}",
        );
        class.check_creates(&[
            (
                "{spec: {selectors: [{}, {cel: {expression: 'device.'}}]}}",
                &[
                    "spec.selectors[0].cel: Required",
                    "spec.selectors[1].cel.expression: compilation failed",
                ],
            ),
            (
                &format!("{{spec: {{selectors: [{}]}}}}", ["{}"; 33].join(",")),
                &["spec.selectors: Too many"],
            ),
            (
                "{spec: {config: [{opaque: {driver: a.io, parameters: {a: 1}}}]}}",
                &[],
            ),
            (
                "{spec: {config: [{}, {opaque: {driver: a.io, parameters: [1]}}]}}",
                &[
                    "spec.config[0].opaque: Required",
                    "spec.config[1].opaque.parameters: JSON object",
                ],
            ),
            (
                "{spec: {extendedResourceName: cpu}}",
                &["spec.extendedResourceName: extended resource name"],
            ),
        ]);
        assert_eq!(
            class.updated("{spec: {selectors: null}}").stored["metadata"]["generation"],
            2
        );
    }
}
