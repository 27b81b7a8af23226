//! What a ResourceClaim uses: devices by class. They also count as the extended resources of their class (KEP-5004).

use super::{ExtendedNames, Parts, Usage, amounts, is_extended};
use crate::json::{items, text};
use crate::quantity::Quantity;
use crate::resources::ResourceList;
use serde_json::Value;

pub const DEVICE_CLASSES: &str = "resource.k8s.io/deviceclasses";
/// Before a class's name, it makes the extended resource that every class has.
pub(super) const IMPLICIT_PREFIX: &str = "deviceclass.resource.kubernetes.io/";
const OF_CLASS: &str = ".deviceclass.resource.k8s.io/devices";
/// A request for all matching devices counts as the most that one claim can be allocated.
const ALL_DEVICES: i64 = 32;

/// The extended resource that a DeviceClass names.
pub fn extended_name_of(class: &Value) -> Option<String> {
    let name = class["spec"]["extendedResourceName"].as_str();
    name.map(str::to_owned)
}

pub(super) fn can_use(name: &str) -> bool {
    name.ends_with(OF_CLASS) || name.strip_prefix("requests.").is_some_and(is_extended)
}

pub(super) fn usage(claim: &Parts, extended_names: ExtendedNames) -> Usage {
    let mut by_class = ResourceList::new();
    for request in items(&claim.spec["devices"]["requests"]) {
        // Only one of the alternatives is allocated.
        let alternatives = items(&request["firstAvailable"]).iter();
        let mut worst_case = ResourceList::new();
        for alternative in alternatives.chain(request.get("exactly")) {
            let count = match text(&alternative["allocationMode"]) {
                "All" => ALL_DEVICES,
                _ => alternative["count"].as_i64().unwrap_or(0),
            };
            let class = text(&alternative["deviceClassName"]).into();
            amounts::max(&mut worst_case, &[(class, Quantity::units(count))].into());
        }
        amounts::add(&mut by_class, &worst_case);
    }
    let mut usage = Usage::default();
    for (class, count) in by_class {
        let extended = extended_names(&class).into_iter();
        let extended = extended.chain([format!("{IMPLICIT_PREFIX}{class}")]);
        let names = extended.map(|name| format!("requests.{name}"));
        let names = names.chain([format!("{class}{OF_CLASS}")]);
        let counts = names.map(|name| (name.into(), count.clone()));
        amounts::add(&mut usage.amounts, &counts.collect());
    }
    usage
}
