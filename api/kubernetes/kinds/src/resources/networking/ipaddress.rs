//! IPAddress: an address that is in use, named after itself, with a reference to its holder.

use super::{GROUP, addresses};
use crate::kind::{Column, Hooks, KindRow, NameRule, Nature};
use crate::resources::checks::Findings;
use crate::resources::formats::path_segment;
use crate::table::{NAME, column, name};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::text;
use types::names;

/// The name in the store.
pub const RESOURCE: &str = "networking.k8s.io/ipaddresses";

pub static KIND: KindRow = KindRow {
    group: GROUP,
    kind: "IPAddress",
    plural: "ipaddresses",
    singular: "ipaddress",
    short_names: &["ip"],
    namespaced: false,
    nature: Nature::Observed,
    schema: "io.k8s.api.networking.v1.IPAddress",
    name_rule: NameRule::PathSegment,
    columns: COLUMNS,
    hooks: Hooks {
        validate,
        validate_update,
        cells,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "ParentRef",
        "string",
        0,
        "parentRef references the resource that an IPAddress is attached to. An IPAddress must reference a parent object.",
    ),
];

fn cells(address: &Value, _: i64) -> Vec<Value> {
    let parent = &address["spec"]["parentRef"];
    let mut shown = text(&parent["resource"]).to_lowercase();
    for (separator, key) in [('.', "group"), ('/', "namespace"), ('/', "name")] {
        if !text(&parent[key]).is_empty() {
            shown.push(separator);
            shown.push_str(text(&parent[key]));
        }
    }
    vec![name(address), json!(shown)]
}

fn validate(address: &Value) -> Vec<FieldError> {
    let (parent, mut found) = (&address["spec"]["parentRef"], Findings::new());
    found.format_unless_empty(
        "metadata.name",
        &address["metadata"]["name"],
        addresses::canonical_ip,
    );
    if parent.is_null() {
        found.required("spec.parentRef", "");
        return found.0;
    }
    found.format_unless_empty("spec.parentRef.group", &parent["group"], names::subdomain);
    found.requires_format("spec.parentRef.resource", &parent["resource"], path_segment);
    found.requires_format("spec.parentRef.name", &parent["name"], path_segment);
    found.has_format(
        "spec.parentRef.namespace",
        &parent["namespace"],
        path_segment,
    );
    found.0
}

fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    found.declared_immutable(
        "spec.parentRef",
        &old["spec"]["parentRef"],
        &new["spec"]["parentRef"],
    );
    found.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::sample::Sample;

    #[test]
    fn addresses_are_validated_and_printed() {
        let address = Sample::new(
            &KIND,
            "{metadata: {name: 10.0.0.1}, spec: {parentRef: {resource: services, namespace: web, name: app}}}",
        );
        assert_eq!(address.row(), "10.0.0.1|services/web/app");
        address.check_creates(&[
            ("{metadata: {name: '2001:db8::1'}}", &[]),
            (
                "{metadata: {name: '2001:DB8::1'}}",
                &["metadata.name: canonical form"],
            ),
            (
                "{metadata: {name: web}, spec: null}",
                &[
                    "metadata.name: valid IP address",
                    "spec.parentRef: Required",
                ],
            ),
            (
                "{spec: {parentRef: {group: A, resource: null}}}",
                &[
                    "spec.parentRef.group: RFC 1123",
                    "spec.parentRef.resource: Required",
                ],
            ),
        ]);
        address.check_updates(&[(
            "{spec: {parentRef: {name: other}}}",
            &["spec.parentRef: null: field is immutable"],
        )]);
    }
}
