//! Rules on small schemas: what compiles, what values look like to a rule, and what a failed rule reports.

use super::Rules;
use serde_json::{Value, json};

/// A resource whose `spec` has this schema.
fn resource(spec: Value) -> Value {
    json!({"type": "object", "properties": {"spec": spec}})
}

fn with_rules(mut schema: Value, rules: Value) -> Value {
    schema["x-kubernetes-validations"] = rules;
    schema
}

fn list(items: Value) -> Value {
    json!({"type": "array", "maxItems": 10, "items": items})
}

fn map_list(items: Value) -> Value {
    json!({"type": "array", "maxItems": 10, "items": items, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k"]})
}

fn pair() -> Value {
    json!({"type": "object", "properties": {"k": {"type": "string", "maxLength": 10}, "v": {"type": "integer"}}})
}

fn compile_errors(spec: Value) -> Vec<String> {
    let errors = Rules::compile(&resource(spec), "s")
        .err()
        .unwrap_or_default();
    errors
        .iter()
        .map(|error| format!("{} {}", error.path, error.detail))
        .collect()
}

fn errors(spec: &Value, old: Option<Value>, new: Value) -> Vec<String> {
    let rules = Rules::compile(&resource(spec.clone()), "s").unwrap();
    let old = old.map(|old| json!({"spec": old}));
    let errors = rules.validate(old.as_ref(), &json!({"spec": new}));
    errors.iter().map(ToString::to_string).collect()
}

#[test]
fn malformed_rules_are_refused() {
    let rows: Vec<(Value, String)> = serde_json::from_str(r#"[
        [{"rule": " "}, "rule rule is not specified"],
        [{"rule": "true", "message": " "}, "message must be non-empty"],
        [{"rule": "true &&\ntrue"}, "message message must be specified if rule contains line breaks"],
        [{"rule": "true", "reason": "Bad"}, "reason supported values"],
        [{"rule": "true", "fieldPath": ".z"}, "fieldPath must be a valid path"],
        [{"rule": "true", "optionalOldSelf": true}, "optionalOldSelf may not be set if oldSelf is not used"],
        [{"rule": "self = 1"}, "rule compilation failed: ERROR: <input>:1:6: Syntax error"],
        [{"rule": "self.z == 1"}, "rule compilation failed: ERROR: <input>:1:5: undefined field 'z'\n | self.z == 1\n | ....^"],
        [{"rule": "self.v == self.k"}, "rule compilation failed: ERROR: <input>:1:8: found no matching overload for '_==_' applied to '(int, string)'"],
        [{"rule": "self.v"}, "rule cel expression must evaluate to a bool"],
        [{"rule": "true", "messageExpression": "self.v"}, "messageExpression messageExpression must evaluate to a string"],
        [{"rule": "true", "messageExpression": "z"}, "messageExpression messageExpression compilation failed: ERROR"]
    ]"#).unwrap();
    for (rule, expected) in rows {
        let found = compile_errors(with_rules(pair(), json!([rule])));
        let expected = format!("s.properties[spec].x-kubernetes-validations[0].{expected}");
        assert!(
            found.len() == 1 && found[0].starts_with(&expected),
            "{found:?}\n{expected}"
        );
    }
    let transition = with_rules(pair(), json!([{"rule": "self == oldSelf"}]));
    assert_eq!(
        compile_errors(list(transition)),
        [
            "s.properties[spec].items.x-kubernetes-validations[0].rule oldSelf cannot be used on the uncorrelatable portion of the schema \
         within s.properties[spec]"
        ]
    );
}

#[test]
fn the_estimated_cost_depends_on_the_declared_sizes() {
    let strings = json!({"type": "array", "items": {"type": "string"}});
    let rule = json!([{"rule": "self.all(s, s == 'string constant')"}]);
    let mut bounded = list(with_rules(list(json!({"type": "string"})), rule.clone()));
    assert_eq!(compile_errors(bounded.clone()), [""; 0]);
    bounded["items"] = with_rules(strings, rule);
    let factor = "estimated rule cost exceeds budget by factor of";
    assert!(compile_errors(bounded.clone())[0].contains(&format!("{factor} 6.3x")));
    bounded["maxItems"] = Value::Null;
    let found = compile_errors(bounded);
    assert!(
        found[0].contains(&format!("{factor} more than 100x")),
        "{found:?}"
    );
    assert!(
        found[1].contains(".rule contributed to estimated rule cost total"),
        "{found:?}"
    );
    assert!(
        found[2].starts_with("s x-kubernetes-validations estimated rule cost total"),
        "{found:?}"
    );
}

#[test]
fn values_are_typed_by_the_schema() {
    let string = |format: &str| json!({"type": "string", "format": format});
    let mut set = list(json!({"type": "integer"}));
    set["x-kubernetes-list-type"] = json!("set");
    let schema = json!({"type": "object", "properties": {
        "number": {"type": "number"}, "bytes": string("byte"), "date": string("date"), "time": string("date-time"), "ttl": string("duration"),
        "port": {"x-kubernetes-int-or-string": true}, "unset": {"type": "string", "nullable": true},
        "namespace": {"type": "integer"}, "a-b.c/d__e": {"type": "integer"},
        "labels": {"type": "object", "additionalProperties": {"type": "string"}},
        "set": set, "a": map_list(pair()), "b": map_list(pair()), "c": map_list(pair()),
        "embedded": {"type": "object", "x-kubernetes-embedded-resource": true, "x-kubernetes-preserve-unknown-fields": true},
    }});
    let (x, y) = (json!({"k": "x", "v": 1}), json!({"k": "y", "v": 2}));
    let value = json!({
        "number": 1, "bytes": "YQ==", "date": "2024-01-02", "time": "2024-01-02T01:00:00+01:00", "ttl": "2 days", "port": "http", "unset": null,
        "namespace": 1, "a-b.c/d__e": 2, "labels": {"a__dash__b": "c"}, "set": [1, 2], "a": [x, y], "b": [y, x], "c": [{"k": "x", "v": 3}],
        "embedded": {"kind": "Pod", "metadata": {"name": "p"}},
    });
    let rules = [
        "self.number / 2.0 == 0.5 && self.bytes == b'a' && self.date == self.time && self.ttl == duration('48h')",
        "type(self.port) == string && self.port != 80 && !has(self.unset) && self.?unset.orValue('d') == 'd'",
        "self.__namespace__ == 1 && self.namespace == 1 && self.a__dash__b__dot__c__slash__d__underscores__e == 2",
        "self.labels.a__dash__b == 'c' && self.embedded.kind == 'Pod' && self.embedded.metadata.name == 'p'",
        "self.set == [2, 1] && self.set != [1, 3] && (self.set + [2, 3]).map(x, x) == [1, 2, 3]",
        "self.a == self.b && self.a != self.a + self.c && (self.a + self.c).map(x, x.v) == [3, 2]",
    ];
    let rules = rules.map(|rule| json!({"rule": rule}));
    assert_eq!(
        errors(&with_rules(schema, json!(rules)), None, value),
        [""; 0]
    );
}

#[test]
fn failed_rules_are_reported() {
    let rows: Vec<(Value, String)> = serde_json::from_str(r#"[
        [{"rule": " self.v > 1 "}, "spec: Invalid value: failed rule: self.v > 1"],
        [{"rule": "false", "message": "m", "reason": "FieldValueForbidden", "fieldPath": ".v"}, "spec.v: Forbidden: m"],
        [{"rule": "false", "message": "m", "reason": "FieldValueRequired", "fieldPath": "['k']"}, "spec.k: Required value: m"],
        [{"rule": "false", "reason": "FieldValueDuplicate"}, "spec: Duplicate value"],
        [{"rule": "false", "message": "m", "messageExpression": "'v is %d'.format([self.v])"}, "spec: Invalid value: v is 1"],
        [{"rule": "false", "message": "m", "messageExpression": "self.k"}, "spec: Invalid value: m"],
        [{"rule": "false", "message": "m", "messageExpression": "'a\\nb'"}, "spec: Invalid value: m"],
        [{"rule": "self.k == ''", "message": "m"}, "spec: Invalid value: \"object\": no such key: k evaluating rule: m"],
        [{"rule": "dyn(self.v) > ''", "message": "m"},
         "spec: Invalid value: \"object\": 'no such overload': call arguments did not match a supported operator, function or macro signature for rule: m"]
    ]"#).unwrap();
    for (rule, expected) in rows {
        assert_eq!(
            errors(&with_rules(pair(), json!([rule])), None, json!({"v": 1})),
            [expected]
        );
    }
    let positive = with_rules(
        json!({"type": "integer"}),
        json!([{"rule": "self > 0", "message": "m"}]),
    );
    let map = json!({"type": "object", "additionalProperties": list(positive)});
    assert_eq!(
        errors(&map, None, json!({"a": [1, 0]})),
        ["spec[a][1]: Invalid value: 0: m"]
    );
    let root = with_rules(
        resource(pair()),
        json!([{"rule": "self.metadata.name == 'a'", "message": "m"}]),
    );
    let errors = Rules::compile(&root, "s")
        .unwrap()
        .validate(None, &json!({"metadata": {"name": "b"}}));
    assert_eq!(errors[0].to_string(), "<nil>: Invalid value: m");
}

#[test]
fn transition_rules_see_the_old_value_with_the_same_key() {
    let item = |key: &str, value: i32| json!({"k": key, "v": value});
    let schema = map_list(with_rules(
        pair(),
        json!([{"rule": "self.v >= oldSelf.v", "message": "shrank"}]),
    ));
    let old = json!([item("a", 1), item("b", 5)]);
    let new = json!([item("b", 4), item("c", 0), item("a", 2)]);
    assert_eq!(errors(&schema, None, new.clone()), [""; 0]);
    assert_eq!(
        errors(&schema, Some(old.clone()), new.clone()),
        ["spec[0]: Invalid value: shrank"]
    );
    let rule = json!([{"rule": "oldSelf.hasValue() || self.v > 0", "optionalOldSelf": true, "message": "new"}]);
    assert_eq!(
        errors(&map_list(with_rules(pair(), rule)), Some(old), new),
        ["spec[1]: Invalid value: new"]
    );
}

#[test]
fn unchanged_values_are_ratcheted() {
    let small = with_rules(pair(), json!([{"rule": "self.v < 5", "message": "m"}]));
    let (large, other) = (json!({"k": "a", "v": 9}), json!({"k": "b", "v": 1}));
    let (old, grown) = (json!([large]), json!([other, large]));
    assert_eq!(
        errors(&map_list(small.clone()), Some(old.clone()), grown.clone()),
        [""; 0]
    );
    assert_eq!(
        errors(&list(small.clone()), Some(old.clone()), grown),
        ["spec[1]: Invalid value: m"]
    );
    let object = json!({"spec": old});
    let found = Rules::compile(&resource(list(small)), "s")
        .unwrap()
        .check(Some(&object), &object);
    assert_eq!(
        (found.errors.len(), found.warnings),
        (0, vec!["spec[0]: Invalid value: m".to_owned()])
    );
    let transition = with_rules(pair(), json!([{"rule": "self != oldSelf", "message": "m"}]));
    assert_eq!(
        errors(&transition, Some(large.clone()), large),
        ["spec: Invalid value: m"]
    );
}

#[test]
fn the_cost_limits_end_validation() {
    let numbers = json!({"type": "array", "maxItems": 725, "items": {"type": "integer"}});
    let square =
        json!([{"rule": "self.all(x, self.all(y, y == x))", "message": "m"}, {"rule": "false"}]);
    assert_eq!(
        errors(&with_rules(numbers, square), None, json!(vec![20; 725])),
        [
            "spec: Invalid value: \"array\": 'operation cancelled: actual cost limit exceeded': \
         no further validation rules will be run due to call cost exceeds limit for rule: m"
        ]
    );
    let rules = vec![json!({"rule": "self.trim() != ''"}); 120];
    let found = errors(
        &with_rules(json!({"type": "string"}), json!(rules)),
        None,
        json!("a".repeat(1 << 20)),
    );
    assert_eq!(
        found,
        [
            "spec: Invalid value: \"string\": validation failed due to running out of cost budget, no further validation rules will be run"
        ]
    );
}
