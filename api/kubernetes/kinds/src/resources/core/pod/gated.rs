//! While a pod has scheduling gates, an update may narrow the nodes that it can run on (KEP-3838).

use crate::resources::checks::Findings;
use serde_json::Value;
use types::json::{entries, items, object_at, take_from};

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

/// Reports each change of `spec` that widens the choice, and then gives it the stored node selector and node affinity, so that the
/// caller can compare the rest.
pub(super) fn validate_and_revert(stored: &Value, spec: &mut Value, found: &mut Findings) {
    if items(&stored["schedulingGates"]).is_empty() {
        return;
    }

    let selector = &spec["nodeSelector"];
    if entries(&stored["nodeSelector"]).any(|(key, value)| selector[key] != *value) {
        let why = "only additions to spec.nodeSelector are allowed (no mutations or deletions)";
        found.invalid("spec.nodeSelector", selector.clone(), why);
    }
    take_from(stored, spec, "nodeSelector");

    if spec["affinity"]["nodeAffinity"] != stored["affinity"]["nodeAffinity"] {
        validate_terms(terms(stored), terms(spec), found);
        revert_node_affinity(stored, spec);
    }
}

fn terms(spec: &Value) -> &Value {
    &spec["affinity"]["nodeAffinity"][REQUIRED]["nodeSelectorTerms"]
}

/// Terms are alternatives, so none may be added. A term's requirements must all hold, so more may follow them.
fn validate_terms(old: &Value, new: &Value, found: &mut Findings) {
    let path = format!("spec.affinity.nodeAffinity.{REQUIRED}.nodeSelectorTerms");
    if !items(old).is_empty() && items(old).len() != items(new).len() {
        let why = "no additions/deletions to non-empty NodeSelectorTerms list are allowed";
        return found.invalid(path, new.clone(), why);
    }

    for (index, (old, new)) in items(old).iter().zip(items(new)).enumerate() {
        let lists = ["matchExpressions", "matchFields"];
        let is_empty = |term: &Value| lists.iter().all(|list| items(&term[list]).is_empty());
        let is_extended = |list: &&str| items(&new[list]).starts_with(items(&old[list]));
        // An empty term selects no node.
        if is_empty(old) != is_empty(new) || !lists.iter().all(is_extended) {
            let why = "only additions are allowed (no mutations or deletions)";
            found.invalid(format!("{path}[{index}]"), new.clone(), why);
        }
    }
}

fn revert_node_affinity(stored: &Value, spec: &mut Value) {
    object_at(spec, "affinity");
    take_from(&stored["affinity"], &mut spec["affinity"], "nodeAffinity");
    if stored["affinity"].is_null() && entries(&spec["affinity"]).next().is_none() {
        take_from(stored, spec, "affinity");
    }
}

#[cfg(test)]
mod tests {
    use super::REQUIRED;
    use crate::resources::cases::Cases;
    use crate::resources::core::pod::KIND;
    use crate::resources::strategy::update;
    use crate::testing::template;
    use serde_json::{Value, json};

    #[test]
    #[rustfmt::skip]
    fn a_gated_pod_can_only_be_given_fewer_nodes() {
        let cases = Cases::new(&KIND, template("Always"));
        let term = |keys: &[&str]| json!({"matchExpressions": Value::from_iter(keys.iter().map(|key| json!({"key": key, "operator": "Exists"})))});
        let requiring = |terms: Value| json!({"spec": {"affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": terms}}}}}).to_string();
        let terms = format!("spec.affinity.nodeAffinity.{REQUIRED}.nodeSelectorTerms");
        let (one, added) = (requiring(json!([term(&["a"])])), r#"{"spec": {"nodeSelector": {"b": "1"}}}"#);

        let gated = cases.created(r#"{"spec": {"schedulingGates": [{"name": "example.com/gate"}], "nodeSelector": {"a": "1"}}}"#);
        cases.check_updates(update, &gated, &[
            (added, &[]),
            (r#"{"spec": {"nodeSelector": {"b": "1"}, "schedulingGates": null}}"#, &[]),
            (r#"{"spec": {"nodeSelector": {"a": "2"}}}"#, &["spec.nodeSelector: Invalid value"]),
            (r#"{"spec": {"nodeSelector": null}}"#, &["spec.nodeSelector: Invalid value"]),
            (r#"{"spec": {"affinity": {"nodeAffinity": {}, "podAffinity": {}}}}"#, &["spec: Forbidden"]),
        ]);
        cases.check_updates(update, &cases.updated(update, &gated, &one), &[
            (&requiring(json!([term(&["a", "b"])])), &[]),
            (&requiring(json!([term(&["b"])])), &[&format!("{terms}[0]: Invalid value")]),
            (&requiring(json!([term(&["a"]), term(&["b"])])), &[&format!("{terms}: Invalid value")]),
            (r#"{"spec": {"affinity": null}}"#, &[&format!("{terms}: Invalid value")]),
        ]);
        cases.check_updates(update, &cases.created("{}"), &[(added, &["spec: Forbidden"]), (&one, &["spec: Forbidden"])]);
    }
}
