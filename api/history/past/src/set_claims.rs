//! The names of a StatefulSet's claims: `TEMPLATE-SET-ORDINAL`.

use serde_json::Value;
use std::ops::Range;
use types::json::{items, text};

pub const STATEFUL_SETS: &str = "apps/statefulsets";

/// `TEMPLATE-SET` for each of the set's claim templates.
pub fn prefixes<'a>(set: &'a str, spec: &'a Value) -> impl Iterator<Item = String> + 'a {
    let templates = items(&spec["volumeClaimTemplates"]).iter();
    templates.map(move |template| format!("{}-{set}", text(&template["metadata"]["name"])))
}

/// The ordinals of the set's replicas.
pub fn ordinals(spec: &Value) -> Range<i64> {
    let start = spec["ordinals"]["start"].as_i64().unwrap_or(0);
    start..start.saturating_add(spec["replicas"].as_i64().unwrap_or(0))
}

/// A claim's prefix and ordinal.
pub fn split(claim: &str) -> Option<(&str, i64)> {
    let (prefix, ordinal) = claim.rsplit_once('-')?;
    Some((prefix, ordinal.parse().ok()?))
}

/// Whether one of the set's replicas has a claim of this name.
pub fn includes(set: &str, spec: &Value, claim: &str) -> bool {
    split(claim).is_some_and(|(prefix, ordinal)| {
        ordinals(spec).contains(&ordinal) && prefixes(set, spec).any(|own| own == prefix)
    })
}
