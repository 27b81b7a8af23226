//! Brings a stored default role or binding up to date. It only adds: rules, subjects, labels and annotations that a user added stay.

use super::coverage;
use kinds::rbac::defaults::AUTOUPDATE;
use serde_json::{Value, json};
use types::access::Rule;
use types::json::{ensure_list, ensure_map, entries, items};

#[derive(Clone, Debug, PartialEq)]
pub enum Repair {
    Update(Value),
    /// The binding refers to another role, which cannot be changed. It is deleted and created again.
    Replace,
}

/// None if `stored` has all that `default` has, or is annotated with `autoupdate: "false"`.
pub fn repair(default: &Value, stored: &Value) -> Option<Repair> {
    if stored["metadata"]["annotations"][AUTOUPDATE] == "false" {
        return None;
    }
    if default["roleRef"] != stored["roleRef"] {
        return Some(Repair::Replace);
    }
    let mut new = stored.clone();
    for field in ["labels", "annotations"] {
        let own = ensure_map(&mut new["metadata"][field]);
        for (key, value) in entries(&default["metadata"][field]) {
            own.entry(key).or_insert_with(|| value.clone());
        }
    }
    let rules = |role: &Value| Rule::list_of(role).unwrap_or_default();
    for rule in coverage::missing(&rules(stored), &rules(default)).unwrap_or_default() {
        ensure_list(&mut new["rules"]).push(json!(rule));
    }
    for subject in absent(&default["subjects"], &stored["subjects"]) {
        ensure_list(&mut new["subjects"]).push(subject.clone());
    }
    let (wanted, own) = (&default["aggregationRule"], &stored["aggregationRule"]);
    if wanted.is_null() {
        ensure_map(&mut new).shift_remove("aggregationRule");
    }
    for selector in absent(&wanted[SELECTORS], &own[SELECTORS]) {
        ensure_list(&mut new["aggregationRule"][SELECTORS]).push(selector.clone());
    }
    (new != *stored).then_some(Repair::Update(new))
}

const SELECTORS: &str = "clusterRoleSelectors";

fn absent<'a>(wanted: &'a Value, stored: &'a Value) -> impl Iterator<Item = &'a Value> {
    (items(wanted).iter()).filter(move |item| !items(stored).contains(item))
}
