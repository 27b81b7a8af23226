//! Serves the kinds that no recorded definition describes: those newer than Reckon, and custom ones whose definition may not be read.

use std::collections::BTreeMap;

use apiserver::registry::Registry;
use serde_json::{Value, json};

use crate::source::Resource;

/// A CustomResourceDefinition without a schema, from an entry of discovery.
pub(super) fn make_up(resource: &Resource, entry: &Value) -> Value {
    let (group, version) = resource
        .api_version
        .split_once('/')
        .unwrap_or(("", &resource.api_version));
    let names = json!({"plural": entry["name"], "singular": resource.kind.to_lowercase(), "kind": resource.kind, "shortNames": entry["shortNames"]});
    json!({"group": group, "version": version, "names": names, "scope": if entry["namespaced"] == true { "Namespaced" } else { "Cluster" }})
}

pub(super) fn serve(registry: &Registry, definitions: &BTreeMap<String, Value>) {
    let catalog = registry.catalogs().refreshed();
    for (name, spec) in definitions
        .iter()
        .filter(|(name, _)| catalog.by_resource(name).is_none())
    {
        let (mut definition, schema) = (
            json!({"spec": spec}),
            json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true}),
        );
        definition["spec"]["versions"] = json!([{"name": spec["version"], "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}]);
        let served = kinds::custom::to_resource(&definition).and_then(|mut resource| {
            resource.definition = Some(name.clone());
            registry
                .catalogs()
                .register(0, resource)
                .map_err(|error| error.to_string())
        });
        if let Err(error) = served {
            tracing::warn!(
                error,
                resource = name,
                "failed to serve a resource; it is in history and exports only"
            );
        }
    }
}
