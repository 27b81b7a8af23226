//! Pruning, defaulting and validation of single values.

use super::*;
use serde_json::{Value, json};

/// The errors of `new` as field `a`.
fn errors(schema: &Value, old: Option<&Value>, new: &Value) -> Vec<String> {
    let node = Node::root(&json!({"type": "object", "properties": {"a": schema}}));
    let (old, new) = (old.map(|old| json!({"a": old})), json!({"a": new}));
    let mut errors = node.validate("", old.as_ref(), &new);
    errors.extend(node.validate_lists(&new));
    errors.iter().map(ToString::to_string).collect()
}

/// Rows of a schema, a valid value, an invalid value and its errors.
const VALIDATIONS: &str = r#"[
[{"type": "integer"}, 1, "1", ["a: Invalid value: \"string\": a in body must be of type integer: \"string\""]],
[{"type": "number"}, 1, null, ["a: Invalid value: \"null\": a in body must be of type number: \"null\""]],
[{"type": "string", "nullable": true}, null, [], ["a: Invalid value: \"array\": a in body must be of type string: \"array\""]],
[{"x-kubernetes-int-or-string": true}, "x", true, ["a: Invalid value: \"boolean\": a in body must be of type integer,string: \"boolean\""]],
[{"type": "integer", "format": "int32"}, -2147483648, 2147483648, ["<nil>: Invalid value: \"\": Checked value must be of type integer with format int32 in a"]],
[{"type": "string", "format": "date"}, "2024-01-02", "x", ["a: Invalid value: \"x\": a in body must be of type date: \"x\""]],
[{"type": "integer", "enum": [1, 2.0]}, 2, 3, ["a: Unsupported value: 3: supported values: \"1\", \"2\""]],
[{"type": "integer", "maximum": 9007199254740992}, 9007199254740992, 9007199254740993, ["a: Invalid value: 9007199254740993: a in body should be less than or equal to 9007199254740992"]],
[{"type": "number", "minimum": 1000000, "exclusiveMinimum": true}, 1000000.5, 0.5, ["a: Invalid value: 0.5: a in body should be greater than 1e+06"]],
[{"type": "number", "multipleOf": 0.1}, 0.3, 0.35, ["a: Invalid value: 0.35: a in body should be a multiple of 0.1"]],
[{"type": "integer", "multipleOf": 5}, -10, 7, ["a: Invalid value: 7: a in body should be a multiple of 5"]],
[{"type": "string", "maxLength": 2}, "éé", "abc", ["a: Too long: may not be more than 2 bytes"]],
[{"type": "string", "minLength": 2}, "ab", "é", ["a: Invalid value: \"é\": a in body should be at least 2 chars long"]],
[{"type": "string", "pattern": "b+"}, "abc", "c", ["a: Invalid value: \"c\": a in body should match 'b+'"]],
[{"type": "array", "minItems": 1}, [1], [], ["a: Invalid value: 0: a in body should have at least 1 items"]],
[{"type": "array", "maxItems": 1}, [1], [1, 2], ["a: Too many: 2: must have at most 1 item"]],
[{"type": "object", "minProperties": 1, "required": ["b"]}, {"b": 1}, {}, ["a: Invalid value: 0: a in body should have at least 1 properties", "a.b: Required value"]],
[{"type": "object", "maxProperties": 0, "additionalProperties": false}, {}, {"b": 1}, ["a: Too many: 1: must have at most 0 items", "a: Invalid value: \"b\": a.b in body is a forbidden property"]],
[{"type": "object", "additionalProperties": {"type": "integer", "minimum": 0}}, {"b": 0}, {"b": -1}, ["a.b: Invalid value: -1: a.b in body should be greater than or equal to 0"]],
[{"type": "object", "anyOf": [{"required": ["b"]}, {"required": ["c"]}]}, {"c": 1}, {}, ["<nil>: Invalid value: \"\": \"a\" must validate at least one schema (anyOf)", "a.b: Required value"]],
[{"type": "object", "oneOf": [{"required": ["b"]}, {"required": ["c"]}]}, {"c": 1}, {"b": 1, "c": 1}, ["<nil>: Invalid value: \"\": \"a\" must validate one and only one schema (oneOf). Found 2 valid alternatives"]],
[{"type": "object", "allOf": [{"required": ["b"]}, {"required": ["c"]}]}, {"b": 1, "c": 1}, {"b": 1}, ["a.c: Required value", "<nil>: Invalid value: \"\": \"a\" must validate all the schemas (allOf)"]],
[{"type": "string", "not": {"enum": ["x"]}}, "y", "x", ["<nil>: Invalid value: \"\": \"a\" must not validate the schema (not)"]],
[{"type": "array", "x-kubernetes-list-type": "set"}, [1, "1"], [1, 1, 1], ["a[1]: Duplicate value: 1"]],
[{"type": "array", "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k", "l"]}, [{"k": 1, "l": 1}, {"k": 1, "l": 2}], [{"k": 1, "v": 1}, {"k": 1}], ["a[1]: Duplicate value: {\"k\":1}"]]
]"#;

#[test]
fn each_value_validation_accepts_and_refuses() {
    let rows: Vec<(Value, Value, Value, Vec<String>)> = serde_json::from_str(VALIDATIONS).unwrap();
    for (schema, valid, invalid, expected) in rows {
        assert_eq!(errors(&schema, None, &valid), [""; 0], "{schema}");
        assert_eq!(errors(&schema, None, &invalid), expected, "{schema}");
    }
}

#[test]
fn unchanged_invalid_values_are_ratcheted() {
    let item = json!({"type": "object", "properties": {"k": {"type": "string"}, "n": {"type": "integer", "maximum": 1}}});
    let schema = json!({"type": "object", "required": ["atomic"], "properties": {
        "n": {"type": "integer", "maximum": 1},
        "atomic": {"type": "array", "items": item},
        "map": {"type": "array", "items": item, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k"]},
    }});
    let (bad, good) = (json!({"k": "x", "n": 2}), json!({"k": "y"}));
    let old = json!({"n": 2, "atomic": [bad], "map": [bad]});
    let rows = [
        (old.clone(), ""),
        (json!({"n": 2, "atomic": [bad], "map": [good, bad]}), ""),
        (json!({"n": 3, "atomic": []}), "a.n"),
        (json!({"atomic": [bad, good]}), "a.atomic[0].n"),
        (
            json!({"atomic": [], "map": [{"k": "z", "n": 2}]}),
            "a.map[0].n",
        ),
        (json!({"n": 2}), "a.atomic"),
    ];
    for (new, expected) in rows {
        let found = errors(&schema, Some(&old), &new);
        let paths: Vec<&str> = found
            .iter()
            .filter_map(|error| error.split(':').next())
            .collect();
        assert_eq!(paths.join(","), expected, "{new}");
    }
}

#[test]
fn errors_are_bounded() {
    let schema = json!({"type": "array", "items": {"type": "string"}});
    assert_eq!(
        errors(&schema, None, &json!(vec![1; 10_000])).len(),
        ERRORS_MAX
    );
}

#[test]
fn values_are_pruned_then_defaulted() {
    let node = Node::root(&json!({"type": "object", "properties": {
        "plain": {"type": "string"},
        "nullable": {"type": "string", "nullable": true},
        "number": {"type": "number"},
        "free": {"x-kubernetes-preserve-unknown-fields": true, "properties": {"known": {"type": "object"}}},
        "list": {"type": "array", "items": {"type": "object", "default": {}, "properties": {
            "a": {"type": "integer", "default": 1},
            "b": {"type": "integer", "default": 2, "nullable": true},
        }}},
        "map": {"type": "object", "additionalProperties": {"type": "string", "default": "d"}},
    }}));
    let rows = [
        (
            r#"{"z":1,"kind":"A","metadata":{"x":1}}"#,
            r#"{"kind":"A","metadata":{"x":1}}"#,
            "z",
        ),
        (
            r#"{"plain":null,"nullable":null}"#,
            r#"{"nullable":null}"#,
            "",
        ),
        (r#"{"number":2e3}"#, r#"{"number":2000}"#, ""),
        (
            r#"{"free":{"z":{"b":1.0,"a":null},"known":{"x":1}}}"#,
            r#"{"free":{"known":{},"z":{"a":null,"b":1}}}"#,
            "free.known.x",
        ),
        (
            r#"{"list":[null,{"b":null,"a":null,"c":3}]}"#,
            r#"{"list":[{"a":1,"b":2},{"a":1,"b":null}]}"#,
            "list[1].c",
        ),
        (r#"{"map":{"k":null}}"#, r#"{"map":{"k":"d"}}"#, ""),
    ];
    for (given, expected, unknown) in rows {
        let mut value: Value = serde_json::from_str(given).unwrap();
        assert_eq!(node.prune(&mut value).unknown.join(","), unknown, "{given}");
        node.apply_defaults(&mut value);
        assert_eq!(value.to_string(), expected);
        assert!(
            !node.prune(&mut value).changed && !node.apply_defaults(&mut value),
            "{given}"
        );
    }
}

#[test]
fn defaults_cannot_grow_an_object_without_bound() {
    let item = json!({"type": "string", "default": "x".repeat(1 << 20)});
    let mut value = json!(vec![Value::Null; 1000]);
    Node::new(&json!({"type": "array", "items": item})).apply_defaults(&mut value);
    assert_eq!(
        value
            .as_array()
            .unwrap()
            .iter()
            .filter(|item| item.is_string())
            .count(),
        33
    );
}
