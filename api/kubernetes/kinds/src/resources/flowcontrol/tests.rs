//! Defaults and validation of both kinds, and the default objects beside Kubernetes' own.

use super::{defaults, flowschema, prioritylevel};
use crate::kind::KindRow;
use crate::resources::recorded::{decoded, messages, reference};
use serde_json::{Value, json};
use types::json::items;

#[track_caller]
fn check(row: &KindRow, name: &str, spec: &Value, expected: &[&str]) {
    let object = decoded(
        &row.to_kind(),
        json!({"metadata": {"name": name}, "spec": spec}),
    );
    messages(&spec.to_string(), (row.hooks.validate)(&object), expected);
}

#[test]
fn default_objects_are_valid_and_equal_those_of_kubernetes() {
    let kinds = [
        (&flowschema::KIND, defaults::flow_schemas()),
        (&prioritylevel::KIND, defaults::priority_levels()),
    ];
    for (row, objects) in kinds {
        for object in &objects {
            check(
                row,
                object["metadata"]["name"].as_str().unwrap(),
                &object["spec"],
                &[],
            );
        }
        let Some(theirs) = reference(&format!("initial-objects/{}.json", row.plural)) else {
            continue;
        };
        let specs = |objects: &[Value]| {
            let named = objects.iter();
            Value::from_iter(named.map(|object| {
                (
                    object["metadata"]["name"].to_string(),
                    object["spec"].clone(),
                )
            }))
        };
        assert_eq!(specs(&objects), specs(items(&theirs["items"])));
    }
}

#[test]
fn flow_schemas_are_validated() {
    let level = json!({"name": "a"});
    let with = |rule: Value| json!({"priorityLevelConfiguration": level, "rules": [rule]});
    let user = json!([{"kind": "User", "user": {"name": "u"}}]);
    let any_url = json!([{"verbs": ["*"], "nonResourceURLs": ["/a/*"]}]);
    let rows: &[(&str, Value, &[&str])] = &[
        (
            "a",
            with(json!({"subjects": user, "nonResourceRules": any_url})),
            &[],
        ),
        (
            "a",
            json!({}),
            &["spec.priorityLevelConfiguration.name must reference"],
        ),
        (
            "a",
            json!({"priorityLevelConfiguration": level, "matchingPrecedence": 1}),
            &["spec.matchingPrecedence only the schema named"],
        ),
        (
            "catch-all",
            json!({"priorityLevelConfiguration": level}),
            &["spec spec of 'catch-all' must equal"],
        ),
        (
            "a",
            with(json!({})),
            &[
                "spec.rules[0].subjects subjects must",
                "spec.rules[0] at least one of",
            ],
        ),
        (
            "a",
            with(
                json!({"subjects": [{"kind": "Group", "user": {"name": "u"}}], "nonResourceRules": any_url}),
            ),
            &[
                "spec.rules[0].subjects[0].group group is required",
                "spec.rules[0].subjects[0].user user is forbidden",
            ],
        ),
        (
            "a",
            with(
                json!({"subjects": user, "resourceRules": [{"verbs": ["fly"], "apiGroups": ["*", ""], "resources": ["pods"]}]}),
            ),
            &[
                "spec.rules[0].resourceRules[0].verbs supported values",
                "spec.rules[0].resourceRules[0].apiGroups if '*' is present",
                "spec.rules[0].resourceRules[0].namespaces resource rules that are not cluster scoped",
            ],
        ),
        (
            "a",
            with(
                json!({"subjects": user, "nonResourceRules": [{"verbs": ["get"], "nonResourceURLs": ["/a*"]}]}),
            ),
            &["spec.rules[0].nonResourceRules[0].nonResourceURLs[0] wildcard can only"],
        ),
    ];
    for (name, spec, expected) in rows {
        check(&flowschema::KIND, name, spec, expected);
    }
}

#[test]
fn priority_levels_are_validated() {
    let queued = |queuing: Value| json!({"type": "Limited", "limited": {"limitResponse": {"type": "Queue", "queuing": queuing}}});
    let rows: &[(&str, Value, &[&str])] = &[
        ("a", queued(json!({})), &[]),
        (
            "exempt",
            json!({"type": "Exempt", "exempt": {"nominalConcurrencyShares": 9}}),
            &[],
        ),
        (
            "a",
            json!({"type": "Exempt"}),
            &["spec.type must be 'Exempt' if and only if"],
        ),
        ("a", json!({"type": "Limited"}), &["spec.limited "]),
        (
            "a",
            json!({"type": "Limited", "limited": {"limitResponse": {}}}),
            &["spec.limited.limitResponse.type "],
        ),
        (
            "catch-all",
            queued(json!({})),
            &["spec spec of 'catch-all' must equal"],
        ),
        (
            "a",
            queued(json!({"queues": 4})),
            &["spec.limited.limitResponse.queuing.handSize should not be greater than queues (4)"],
        ),
        (
            "a",
            queued(json!({"handSize": 11})),
            &["spec.limited.limitResponse.queuing.handSize required entropy bits"],
        ),
        (
            "a",
            json!({"type": "Limited", "limited": {"lendablePercent": 101, "limitResponse": {"type": "Reject"}}}),
            &["spec.limited.lendablePercent must be between"],
        ),
    ];
    for (name, spec, expected) in rows {
        check(&prioritylevel::KIND, name, spec, expected);
    }
}
