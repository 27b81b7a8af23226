//! What a ResourceClaim uses: devices by class. They also count as the extended resources of their class (KEP-5004).

use super::{PODS, Parts, PodResources, Related, Usage, amounts, is_extended};
use crate::json::{items, text};
use crate::pod::ExtendedClaimStatus;
use crate::quantity::Quantity;
use crate::resources::ResourceList;
use serde::Deserialize;

pub const DEVICE_CLASSES: &str = "resource.k8s.io/deviceclasses";
/// Before a class's name, it makes the extended resource that every class has.
pub(super) const IMPLICIT_PREFIX: &str = "deviceclass.resource.kubernetes.io/";
const OF_CLASS: &str = ".deviceclass.resource.k8s.io/devices";
/// A request for all matching devices counts as the most that one claim can be allocated.
const ALL_DEVICES: i64 = 32;

pub(super) fn can_use(name: &str) -> bool {
    name.ends_with(OF_CLASS) || name.strip_prefix("requests.").is_some_and(is_extended)
}

pub(super) fn usage(claim: &Parts, related: Related) -> Usage {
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
        let extended = extended_name(&class, related).into_iter();
        let extended = extended.chain([format!("{IMPLICIT_PREFIX}{class}")]);
        let names = extended.map(|name| format!("requests.{name}"));
        let names = names.chain([format!("{class}{OF_CLASS}")]);
        let counts = names.map(|name| (name.into(), count.clone()));
        amounts::add(&mut usage.amounts, &counts.collect());
    }

    if let Some(of_pod) = charged_to_pod(claim, related) {
        usage.amounts = amounts::increase(&of_pod, &usage.amounts);
    }
    usage
}

/// The extended resource that a DeviceClass names.
fn extended_name(class: &str, related: Related) -> Option<String> {
    let class = related(DEVICE_CLASSES, "", class)?;
    let name = class["spec"]["extendedResourceName"].as_str();
    name.map(str::to_owned)
}

/// For the claim that the scheduler has made for a pod's extended resources: what that pod uses already. The pod's status must name
/// the claim, because anyone can give a claim the annotation and an owner.
fn charged_to_pod(claim: &Parts, related: Related) -> Option<ResourceList> {
    let metadata = &claim.metadata;
    if metadata.annotations[ExtendedClaimStatus::ANNOTATION] != "true" {
        return None;
    }

    let mut owners = items(&metadata.owner_references).iter();
    let owner = owners.find(|it| it["controller"] == true)?;
    let pod = related(PODS, text(&metadata.namespace), text(&owner["name"]))?;
    let named = &pod["status"]["extendedResourceClaimStatus"]["resourceClaimName"];
    if pod["metadata"]["uid"] != owner["uid"] || *named != metadata.name {
        return None;
    }
    Some(PodResources::deserialize(&pod).ok()?.usage().amounts)
}
