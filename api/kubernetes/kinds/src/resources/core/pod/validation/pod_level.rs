//! The rules for pod-level resources (KEP-2837), and for huge pages at both levels.

use super::container;
use crate::resources::checks::Findings;
use crate::resources::core::resource_names;
use crate::resources::formats::{amount, indexed};
use serde::Deserialize;
use serde_json::Value;
use types::json::entries;
use types::pod::ResourceRequirements;
use types::quantity::Quantity;
use types::quota::PodResources;

const HUGE_PAGES: &str = "hugepages-";
const LISTS: [&str; 2] = ["limits", "requests"];

pub fn is_huge_pages(resource: &str) -> bool {
    resource.starts_with(HUGE_PAGES)
}

pub fn is_supported(resource: &str) -> bool {
    matches!(resource, "cpu" | "memory") || is_huge_pages(resource)
}

/// Whether the pod-level resources pass the rules for every writer and those for clients.
pub fn is_valid(spec: &Value) -> bool {
    let mut found = Findings::new();
    for_every_writer(spec, "spec", &mut found);
    for_clients(spec, "spec", &mut found);
    found.0.is_empty()
}

/// What no container could have either.
pub(super) fn for_every_writer(spec: &Value, path: &str, found: &mut Findings) {
    let at = format!("{path}.resources");
    let check_name: container::NameRule = |name, at, found| {
        if !container::is_resource(name) {
            unsupported_name(name, at, found);
        }
    };
    container::amounts(&spec["resources"], &at, check_name, found);
}

/// The rules that stored pods and templates may break.
pub fn for_clients(spec: &Value, path: &str, found: &mut Findings) {
    let (resources, at) = (&spec["resources"], format!("{path}.resources"));
    if resources.is_null() {
        return;
    }
    if spec["os"]["name"] == "windows" {
        return found.forbidden(at, "may not be set for a windows pod");
    }

    if !resources["claims"].is_null() {
        let why = "claims may not be set for Resources at pod-level";
        found.forbidden(format!("{at}.claims"), why);
    }
    for list in LISTS {
        for (name, _) in entries(&resources[list]) {
            if container::is_resource(name) && !is_supported(name) {
                unsupported_name(name, &format!("{at}.{list}[{name}]"), found);
            }
        }
    }
    huge_pages(resources, &at, found);

    let own = ResourceRequirements::deserialize(resources).unwrap_or_default();
    covers_containers(&own, spec, &at, found);
    bounds_each_container(&own, spec, path, found);
}

fn unsupported_name(name: &str, path: &str, found: &mut Findings) {
    if name == "pids" {
        return found.forbidden(path, "requires the PerPodPIDLimit feature gate");
    }

    let before = found.0.len();
    resource_names::validate(name, path, found);
    if found.0.len() == before {
        found.not_supported(path, name, &["cpu", HUGE_PAGES, "memory"]);
    }
}

/// Huge pages come in whole pages, beside cpu or memory. `resources` are a pod's or a container's.
pub fn huge_pages(resources: &Value, path: &str, found: &mut Findings) {
    for list in LISTS {
        for (name, value) in entries(&resources[list]) {
            let Some(size) = name.strip_prefix(HUGE_PAGES) else {
                continue;
            };
            let value = amount(value);
            let size = Quantity::parse(size).map_or(0, |size| size.value());
            if size <= 0 || value.value() % size != 0 {
                let why = format!("{value} is not positive integer multiple of {name}");
                found.invalid(format!("{path}.{list}[{name}]"), value.to_string(), why);
            }
        }
    }
    huge_pages_are_not_alone(resources, path, found);
}

pub fn huge_pages_are_not_alone(resources: &Value, path: &str, found: &mut Findings) {
    let names = || LISTS.iter().flat_map(|list| entries(&resources[list]));
    if names().any(|(name, _)| is_huge_pages(name))
        && !names().any(|(name, _)| name == "cpu" || name == "memory")
    {
        found.forbidden(path, "HugePages require cpu or memory");
    }
}

/// The pod requests no less than its containers together, and has no fewer huge pages.
fn covers_containers(own: &ResourceRequirements, spec: &Value, path: &str, found: &mut Findings) {
    let mut totals = PodResources::container_totals(spec);
    totals.limits.retain(|name, _| is_huge_pages(name));
    for (list, own, totals) in [
        ("requests", &own.requests, &totals.requests),
        ("limits", &own.limits, &totals.limits),
    ] {
        for (name, total) in totals {
            if let Some(own) = own.get(name).filter(|own| *own < total) {
                let why = format!(
                    "must be greater than or equal to aggregate container {list} of {total}"
                );
                found.invalid(format!("{path}.{list}[{name}]"), own.to_string(), why);
            }
        }
    }
}

/// No container's limit is above the pod's. The two forms of the path are Kubernetes'.
fn bounds_each_container(
    own: &ResourceRequirements,
    spec: &Value,
    path: &str,
    found: &mut Findings,
) {
    let containers = indexed(&spec["containers"], format!("{path}.resources.containers"));
    let containers = containers.map(|(at, container)| (at, container, ".limits"));
    let inits = indexed(&spec["initContainers"], format!("{path}.initContainers"));
    let inits = inits.map(|(at, container)| (format!("{at}.resources.limits"), container, ""));
    for (at, container, end) in containers.chain(inits) {
        for (name, limit) in entries(&container["resources"]["limits"]) {
            let limit = amount(limit);
            if let Some(most) = own.limits.get(name.as_str()).filter(|it| **it < limit) {
                let why = format!("must be less than or equal to pod limits of {most}");
                found.invalid(format!("{at}[{name}]{end}"), limit.to_string(), why);
            }
        }
    }
}
