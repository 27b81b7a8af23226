//! Fills in the requests and limits that a pod's containers omit, and lists them in an annotation.

use super::Limit;
use encoding::weight::{self, Budget};
use kinds::resources::formats::items_mut;
use serde_json::Value;
use std::collections::BTreeMap;
use types::json::{entries, text};

const ANNOTATION: &str = "kubernetes.io/limit-ranger";

/// Each default counts against `budget` for each container.
pub(super) fn apply(limits: &[Limit], pod: &mut Value, budget: &Budget) -> Result<(), String> {
    let (mut default_requests, mut default_limits) = (BTreeMap::new(), BTreeMap::new());
    for limit in limits.iter().filter(|limit| limit.r#type == "Container") {
        default_requests.extend(entries(&limit.default_request));
        default_limits.extend(entries(&limit.default));
    }
    let mut notes = Vec::new();
    for (pointer, role) in [
        ("/spec/containers", "container"),
        ("/spec/initContainers", "init container"),
    ] {
        for container in items_mut(pod, pointer) {
            for (list, noun, defaults) in [
                ("requests", "request", &default_requests),
                ("limits", "limit", &default_limits),
            ] {
                let mut filled = Vec::new();
                for (resource, amount) in defaults {
                    budget.charge(weight::ITEM + 2 * resource.len() + weight::of(amount))?;
                    if container["resources"][list].get(resource).is_none() {
                        container["resources"][list][resource.as_str()] = (*amount).clone();
                        filled.push(resource.as_str());
                    }
                }
                if !filled.is_empty() {
                    let (filled, name) = (filled.join(", "), text(&container["name"]));
                    notes.push(format!("{filled} {noun} for {role} {name}"));
                }
            }
        }
    }
    if !notes.is_empty() {
        let note = format!("LimitRanger plugin set: {}", notes.join("; "));
        pod["metadata"]["annotations"][ANNOTATION] = note.into();
    }
    Ok(())
}
