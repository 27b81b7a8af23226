//! The rules for a pod's claims of devices, and for its containers' references to them.

use super::each;
use crate::resources::checks::Findings;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use types::json::text;
use types::names;

const SOURCES: [&str; 2] = ["resourceClaimName", "resourceClaimTemplateName"];

pub(super) fn validate(spec: &Value, path: &str, found: &mut Findings) {
    let mut declared = BTreeSet::new();
    for (claim, at) in each(spec, path, "resourceClaims") {
        found.requires_format(format!("{at}.name"), &claim["name"], names::label);
        if let Some(name) = declared.replace(text(&claim["name"])) {
            found.duplicate(format!("{at}.name"), name);
        }
        let given = SOURCES.iter().filter(|key| !claim[**key].is_null());
        if given.count() != 1 {
            let why = "must have either resourceClaimName or resourceClaimTemplateName";
            found.invalid(&at, claim.clone(), why);
        }
        for key in SOURCES {
            found.format_if_set(format!("{at}.{key}"), &claim[key], names::subdomain);
        }
    }
    for key in ["containers", "initContainers"] {
        for (container, at) in each(spec, path, key) {
            let at = format!("{at}.resources");
            references(&container["resources"], &declared, &at, found);
        }
    }
}

fn references(resources: &Value, declared: &BTreeSet<&str>, path: &str, found: &mut Findings) {
    // By claim. An empty request stands for all of them.
    let mut used = BTreeMap::<&str, BTreeSet<&str>>::new();
    for (reference, at) in each(resources, path, "claims") {
        let name = text(&reference["name"]);
        let request = text(&reference["request"]);
        found.format_unless_empty(format!("{at}.request"), &reference["request"], names::label);
        let earlier = used.entry(name).or_default();
        let overlaps = earlier.contains("") || (request.is_empty() && !earlier.is_empty());
        let is_new = earlier.insert(request);
        if name.is_empty() {
            found.required(at, "");
        } else if !declared.contains(name) {
            found.invalid(
                at,
                name,
                "must be the name of an entry of spec.resourceClaims",
            );
        } else if overlaps || !is_new {
            found.duplicate(at, name);
        }
    }
}
