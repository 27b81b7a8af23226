//! ResourceSlice: devices that a driver offers, and the nodes that can reach them.

mod device;
pub mod policy;
#[cfg(test)]
mod tests;

use super::ROW;
use super::fields::{self, bounded_set};
use crate::kind::{Column, Context, Hooks, KindRow, Nature};
use crate::resources::checks::Findings;
use crate::resources::core::node_labels;
use crate::resources::formats::{ABOVE_ZERO, items_mut};
use crate::resources::strategy::count_generation;
use crate::table::{AGE, NAME, age, column, name};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{ensure_map, items, set_default, text};
use types::names;

const DEVICES_MAX: usize = 128;
/// The limit if any device has taints or list attributes, or consumes counters.
const LARGE_DEVICES_MAX: usize = 64;
const COUNTER_SETS_MAX: usize = 8;
const PER_DEVICE: &str = "`perDeviceNodeSelection` is set to true in the ResourceSlice spec";

pub static KIND: KindRow = KindRow {
    kind: "ResourceSlice",
    plural: "resourceslices",
    singular: "resourceslice",
    namespaced: false,
    nature: Nature::Observed,
    schema: "io.k8s.api.resource.v1.ResourceSlice",
    columns: COLUMNS,
    selectable: &["spec.nodeName", "spec.driver", "spec.pool.name"],
    generation: true,
    hooks: Hooks {
        prepare_create: prepare,
        prepare_update,
        validate,
        validate_update,
        warnings,
        cells,
        field: |slice, name| {
            Some(
                text(
                    name.strip_prefix("spec.")?
                        .split('.')
                        .fold(&slice["spec"], |it, key| &it[key]),
                )
                .to_owned(),
            )
        },
        ..Hooks::NONE
    },
    ..ROW
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "Node",
        "string",
        0,
        "nodeName identifies the node which provides the resources in this pool. A field selector can be used to list only ResourceSlice objects belonging to a certain node.\n\nThis field can be used to limit access from nodes to ResourceSlices with the same node name. It also indicates to autoscalers that adding new nodes of the same type as some old node might also make new resources available.\n\nExactly one of NodeName, NodeSelector, AllNodes, and PerDeviceNodeSelection must be set. This field is immutable.",
    ),
    column(
        "Driver",
        "string",
        0,
        "driver identifies the DRA driver providing the capacity information. A field selector can be used to list only ResourceSlice objects with a certain driver name.\n\nMust be a DNS subdomain and should end with a DNS domain owned by the vendor of the driver. It should use only lower case characters. This field is immutable.",
    ),
    column(
        "Pool",
        "string",
        0,
        "name is used to identify the pool. For node-local devices, this is often the node name, but this is not required. A field selector can be used to list only ResourceSlice objects belonging to a certain pool.\n\nIt must not be longer than 253 characters and must consist of one or more DNS sub-domains separated by slashes. This field is immutable.",
    ),
    AGE,
];

fn cells(slice: &Value, now_ms: i64) -> Vec<Value> {
    let spec = &slice["spec"];
    vec![
        name(slice),
        json!(text(&spec["nodeName"])),
        json!(text(&spec["driver"])),
        json!(text(&spec["pool"]["name"])),
        age(slice, now_ms),
    ]
}

/// Dates new taints.
fn prepare(slice: &mut Value, context: &Context) {
    for device in items_mut(slice, "/spec/devices") {
        for taint in items_mut(device, "/taints") {
            set_default(ensure_map(taint), "timeAdded", context.now.as_str());
        }
    }
}

fn prepare_update(old: &Value, new: &mut Value, context: &Context) {
    prepare(new, context);
    count_generation(old, new, old["spec"] != new["spec"]);
}

fn validate(slice: &Value) -> Vec<FieldError> {
    let (spec, mut found) = (&slice["spec"], Findings::new());
    found.driver_name("spec.driver", &spec["driver"]);
    fields::pool_name(
        &spec["pool"]["name"],
        "spec.pool.name".to_owned(),
        &mut found,
    );
    if let count @ ..=0 = spec["pool"]["resourceSliceCount"]
        .as_i64()
        .unwrap_or_default()
    {
        found.invalid("spec.pool.resourceSliceCount", count, ABOVE_ZERO);
    }
    if let Some(generation @ ..0) = spec["pool"]["generation"].as_i64() {
        found.invalid(
            "spec.pool.generation",
            generation,
            "must be greater than or equal to zero",
        );
    }
    let rule = "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required";
    validate_nodes(
        spec,
        "spec",
        rule,
        ", but multiple fields are set",
        &mut found,
    );
    fields::single_term(spec, "spec", &mut found);
    if !spec["sharedCounters"].is_null() && !spec["devices"].is_null() {
        found.invalid(
            "spec",
            "",
            "only one of `sharedCounters` or `devices` is allowed",
        );
    }
    let is_large = |device: &Value| {
        !device["taints"].is_null()
            || !device["consumesCounters"].is_null()
            || device::has_list_attribute(device)
    };
    let max = if items(&spec["devices"]).iter().any(is_large) {
        LARGE_DEVICES_MAX
    } else {
        DEVICES_MAX
    };
    for (at, device) in bounded_set(spec, "spec", "devices", "name", max, &mut found) {
        device::validate(device, &at, &mut found);
        if spec["perDeviceNodeSelection"] == true {
            let rule = format!(
                "exactly one of `nodeName`, `nodeSelector`, or `allNodes` is required when {PER_DEVICE}"
            );
            validate_nodes(device, &at, &rule, "", &mut found);
        } else if ["nodeName", "nodeSelector", "allNodes"]
            .iter()
            .any(|key| !device[*key].is_null())
        {
            found.invalid(
                at,
                Value::Null,
                format!(
                    "`nodeName`, `nodeSelector` and `allNodes` can only be set if {PER_DEVICE}"
                ),
            );
        }
    }
    for (at, set) in bounded_set(
        spec,
        "spec",
        "sharedCounters",
        "name",
        COUNTER_SETS_MAX,
        &mut found,
    ) {
        device::validate_counters(set, "name", &at, &mut found);
    }
    found.0
}

/// A slice or a device names its nodes in exactly one way. `rule` says so, and is followed by `if_several` if there are more.
fn validate_nodes(object: &Value, path: &str, rule: &str, if_several: &str, found: &mut Findings) {
    let mut ways = Vec::new();
    for key in [
        "nodeName",
        "nodeSelector",
        "allNodes",
        "perDeviceNodeSelection",
    ] {
        let (value, at) = (&object[key], format!("{path}.{key}"));
        match value {
            Value::Null => {}
            Value::Bool(false) => found.invalid(at, false, "must be either unset or set to true"),
            _ if value == "" && path != "spec" => found.invalid(at, "", "must not be empty"),
            _ if value == "" => {
                found.invalid(at, "", "must be either unset or set to a non-empty string")
            }
            _ => {
                found.format_unless_empty(&at, value, names::subdomain);
                if value.is_object() {
                    node_labels::validate_selector(value, &at, found);
                }
                ways.push(format!("`{key}`"));
            }
        }
    }
    match ways.len() {
        0 => found.required(path, rule),
        1 => {}
        _ => found.invalid(
            path,
            format!("{{{}}}", ways.join(", ")),
            format!("{rule}{if_several}"),
        ),
    }
}

fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let (old, new, mut found) = (&old["spec"], &new["spec"], Findings::new());
    found.immutable("spec.pool.name", &old["pool"]["name"], &new["pool"]["name"]);
    for key in ["driver", "nodeName"] {
        found.immutable(format!("spec.{key}"), &old[key], &new[key]);
    }
    found.0
}

fn warnings(_: Option<&Value>, slice: &Value) -> Vec<String> {
    let driver = text(&slice["spec"]["driver"]);
    let has_upper_case = driver.to_lowercase() != driver;
    Vec::from_iter(has_upper_case.then(|| format!("spec.driver: driver names should be lowercase; {driver:?} contains uppercase characters")))
}
