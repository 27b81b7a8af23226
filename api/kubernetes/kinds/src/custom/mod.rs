//! Custom resources: [`to_resource`] makes the catalog's [`Resource`] from a CustomResourceDefinition.
//!
//! Decoding, pruning and defaults follow from the schemas (`schema::structural`). The strategy adds validation, the status subresource,
//! the generation, table cells and selectable fields.

mod columns;
mod jsonpath;
pub mod review;
mod rules;
mod strategy;
#[cfg(test)]
mod tests;

use crate::discovery::order::version_key;
use crate::kind::{Resource, Subresource, Version};
use columns::Columns;
use schema::{Definition, ScalePaths, SchemaSet};
use serde_json::Value;
use std::sync::Arc;
use strategy::{CustomStrategy, VersionStrategy};
use types::json::{items, text};

/// In the order of Kubernetes' discovery.
const VERBS: [&str; 8] = [
    "delete",
    "deletecollection",
    "get",
    "list",
    "patch",
    "create",
    "update",
    "watch",
];

/// The resource that a stored definition describes, under its accepted names if it has any. Its conversion is `None`.
///
/// Patterns and validation rules are compiled on first use. Fails only for a definition that validation refuses.
pub fn to_resource(crd: &Value) -> Result<Resource, String> {
    let (spec, names) = (&crd["spec"], names(crd));
    let (group, kind) = (text(&spec["group"]), text(&names["kind"]));
    let (mut versions, mut strategies) = (Vec::new(), Vec::new());
    for own in items(&spec["versions"]) {
        let (name, definition) = (text(&own["name"]), definition(crd, own));
        let subresources = [
            (Subresource::Status, definition.has_status),
            (Subresource::Scale, definition.scale.is_some()),
        ];
        let selectable = definition.selectable.clone();
        let schemas = SchemaSet::from_definition(
            [group, name, kind],
            &own["schema"]["openAPIV3Schema"],
            definition,
        )
        .map_err(|error| format!("version {name}: {error}"))?;
        let schema = schemas.reference_to(group, name, kind).cloned();
        let schema = schema.ok_or_else(|| format!("version {name} has no schema of {kind}"))?;
        let (headers, columns) = Columns::new(items(&own["additionalPrinterColumns"]));
        strategies.push(VersionStrategy::new(
            format!("{group}/{name}"),
            schema,
            columns,
        ));
        versions.push(Version {
            served: own["served"] == true,
            columns: headers,
            subresources: subresources
                .into_iter()
                .filter_map(|(one, is_on)| is_on.then_some(one))
                .collect(),
            selectable,
            deprecation_warning: deprecation_warning(crd, own),
            ..Version::new(name, schemas)
        });
    }
    let storage = items(&spec["versions"])
        .iter()
        .position(|version| version["storage"] == true);
    let storage = storage.ok_or("no version is marked as the storage version")?;
    let words = |key: &str| {
        items(&names[key])
            .iter()
            .map(|word| text(word).to_owned())
            .collect()
    };
    let mut resource = Resource {
        short_names: words("shortNames"),
        categories: words("categories"),
        namespaced: spec["scope"] == "Namespaced",
        verbs: VERBS.map(str::to_owned).into(),
        unconditional_update: false,
        generation: true,
        storage_version: versions[storage].name.clone(),
        strategy: Arc::new(CustomStrategy::new(strategies, storage)),
        ..Resource::new(group, kind, text(&names["plural"]), versions)
    };
    if let Some(singular) = names["singular"].as_str() {
        resource.singular = singular.to_owned();
    }
    Ok(resource)
}

fn names(crd: &Value) -> &Value {
    let accepted = &crd["status"]["acceptedNames"];
    if ["plural", "kind"]
        .iter()
        .all(|key| !text(&accepted[key]).is_empty())
    {
        accepted
    } else {
        &crd["spec"]["names"]
    }
}

fn definition(crd: &Value, version: &Value) -> Definition {
    let (names, scale) = (names(crd), &version["subresources"]["scale"]);
    let path = |key: &str| text(&scale[key]).to_owned();
    let selectable = items(&version["selectableFields"])
        .iter()
        .map(|field| text(&field["jsonPath"]));
    Definition {
        list_kind: (names["listKind"].as_str())
            .map_or_else(|| format!("{}List", text(&names["kind"])), str::to_owned),
        has_status: !version["subresources"]["status"].is_null(),
        scale: scale.is_object().then(|| ScalePaths {
            spec_replicas: path("specReplicasPath"),
            status_replicas: path("statusReplicasPath"),
            label_selector: Some(path("labelSelectorPath")).filter(|path| !path.is_empty()),
        }),
        selectable: selectable
            .map(|path| path.trim_start_matches('.').to_owned())
            .collect(),
        may_be_outdated: crd["metadata"]["generation"] != 1
            || items(&crd["spec"]["versions"]).len() > 1,
    }
}

/// The version's own warning, or one that names the newest version that is served and not deprecated.
fn deprecation_warning(crd: &Value, version: &Value) -> Option<String> {
    if version["deprecated"] != true {
        return None;
    }
    if let Some(own) = version["deprecationWarning"].as_str() {
        return Some(own.to_owned());
    }
    let (group, kind, name) = (
        text(&crd["spec"]["group"]),
        text(&names(crd)["kind"]),
        text(&version["name"]),
    );
    let newest = items(&crd["spec"]["versions"])
        .iter()
        .filter(|other| other["served"] == true && other["deprecated"] != true)
        .map(|other| version_key(text(&other["name"])))
        .min();
    Some(match newest.filter(|newest| *newest < version_key(name)) {
        Some((_, newest)) => {
            format!("{group}/{name} {kind} is deprecated; use {group}/{newest} {kind}")
        }
        None => format!("{group}/{name} {kind} is deprecated"),
    })
}
