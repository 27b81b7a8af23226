//! The names of compute, storage and counted resources, as LimitRanges, ResourceQuotas and autoscalers use them.

use crate::resources::checks::Findings;
use serde_json::Value;
use types::names;
use types::quantity::Quantity;

/// The resources that containers request.
const COMPUTE: &[&str] = &["cpu", "memory", "ephemeral-storage"];
/// The objects that a quota counts.
const COUNTED: &[&str] = &[
    "pods",
    "resourcequotas",
    "services",
    "replicationcontrollers",
    "secrets",
    "configmaps",
    "persistentvolumeclaims",
    "services.nodeports",
    "services.loadbalancers",
];

pub fn is_standard_for_quota(name: &str) -> bool {
    let requested = name.strip_prefix("requests.");
    let base = requested.or(name.strip_prefix("limits.")).unwrap_or(name);
    COMPUTE.contains(&base)
        || COUNTED.contains(&name)
        || requested == Some("storage")
        || requested.unwrap_or(name).starts_with("hugepages-")
}

fn is_native(name: &str) -> bool {
    !name.contains('/') || name.contains("kubernetes.io/")
}

fn is_extended(name: &str) -> bool {
    !is_native(name)
        && !name.starts_with("requests.")
        && names::qualified_name(&format!("requests.{name}")).is_empty()
}

pub fn is_integer(name: &str) -> bool {
    COUNTED.contains(&name) || is_extended(name)
}

/// True if a request may be below its limit.
pub fn allows_overcommit(name: &str) -> bool {
    is_native(name) && !name.starts_with("hugepages-")
}

pub fn validate(name: &str, path: &str, found: &mut Findings) {
    let problems = names::qualified_name(name);
    if !problems.is_empty() {
        found.all(path, name, problems);
    } else if !name.contains('/') && name != "storage" && !is_standard_for_quota(name) {
        found.invalid(
            path,
            name,
            "must be a standard resource type or fully qualified",
        );
    }
}

pub fn validate_for_container(name: &str, path: &str, found: &mut Findings) {
    validate(name, path, found);
    if !name.contains('/') && !COMPUTE.contains(&name) && !name.starts_with("hugepages-") {
        found.invalid(path, name, "must be a standard resource for containers");
    } else if !is_native(name) && !is_extended(name) {
        found.invalid(path, name, "doesn't follow extended resource name standard");
    }
}

/// Rounds each quantity of a resource list up to a whole number of thousandths.
pub fn round_up(list: Option<&mut Value>) {
    let Some(Value::Object(list)) = list else {
        return;
    };
    for amount in list.values_mut() {
        if let Some(quantity) = Quantity::from_json(amount) {
            let rounded = Quantity::milli(quantity.milli_value());
            if rounded > quantity {
                *amount = rounded.to_string().into();
            }
        }
    }
}
