//! Merges `matchLabelKeys` and `mismatchLabelKeys` into the label selectors of a new pod's affinity terms (KEP-3633) and spread
//! constraints (KEP-3243).

use crate::resources::formats::items_mut;
use serde_json::{Value, json};
use std::collections::HashSet;
use types::json::{ensure_list, items, text};

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";
/// Bounds how much a pod grows. The scheduler applies the keys that are not merged.
const MERGED_MAX: usize = 1_000;

/// A key that the pod has no label for is ignored. No requirement is added twice, so a copy of a stored pod stays as it is.
pub(super) fn merge(spec: &mut Value, labels: &Value) {
    let mut left = MERGED_MAX;
    for kind in ["podAffinity", "podAntiAffinity"] {
        for term in items_mut(spec, &format!("/affinity/{kind}/{REQUIRED}")) {
            merge_term(term, labels, &mut left);
        }
        for weighted in items_mut(spec, &format!("/affinity/{kind}/{PREFERRED}")) {
            if let Some(term) = weighted.get_mut("podAffinityTerm") {
                merge_term(term, labels, &mut left);
            }
        }
    }
    for constraint in items_mut(spec, "/topologySpreadConstraints") {
        merge_term(constraint, labels, &mut left);
    }
}

fn merge_term(term: &mut Value, labels: &Value, left: &mut usize) {
    // A term without a selector selects no pod.
    if !term["labelSelector"].is_object() {
        return;
    }

    let present = items(&term["labelSelector"]["matchExpressions"]);
    let mut present: HashSet<Value> = present.iter().cloned().collect();
    let mut added = Vec::new();
    for (list, operator) in [("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")] {
        for key in items(&term[list]) {
            let Some(value) = labels.get(text(key)).filter(|_| *left > 0) else {
                continue;
            };
            *left -= 1;
            let requirement = json!({"key": key, "operator": operator, "values": [value]});
            if present.insert(requirement.clone()) {
                added.push(requirement);
            }
        }
    }

    if !added.is_empty() {
        ensure_list(&mut term["labelSelector"]["matchExpressions"]).extend(added);
    }
}
