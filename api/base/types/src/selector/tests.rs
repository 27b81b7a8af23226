//! Rows: label selectors parsed, decoded, printed, matched and rejected.

use super::*;
use serde_json::json;

#[test]
fn label_selectors_parse_print_and_match() {
    let labels = json!({"tier": "front", "env": "test", "n": "5"});
    let rows = [
        ("", "", true),
        ("tier=front", "tier=front", true),
        ("tier==back", "tier==back", false),
        ("tier!=front", "tier!=front", false),
        ("other!=x", "other!=x", true),
        ("tier in (back, front)", "tier in (back,front)", true),
        ("tier notin (front)", "tier notin (front)", false),
        ("other notin (a)", "other notin (a)", true),
        ("env", "env", true),
        ("!env", "!env", false),
        ("!other , tier", "!other,tier", true),
        (" tier = front , env ", "env,tier=front", true),
        ("n>4", "n>4", true),
        ("n<5", "n<5", false),
        ("tier>1", "tier>1", false),
        ("tier=", "tier=", false),
        ("tier in ()", "tier in ()", false),
        ("tier in (,front)", "tier in (,front)", true),
        ("in in (in)", "in in (in)", false),
        ("example.com/a=b", "example.com/a=b", false),
    ];
    for (text, printed, matches) in rows {
        let selector = LabelSelector::parse(text).unwrap();
        assert_eq!(
            (selector.to_string().as_str(), selector.matches(&labels)),
            (printed, matches),
            "{text}"
        );
    }
}

#[test]
fn malformed_label_selectors_get_kubernetes_errors() {
    let rows = [
        (
            "tier===x",
            "unable to parse requirement: found '=', expected: identifier",
        ),
        ("tier=a b", "found 'b', expected: ',' or 'end of string'"),
        ("a,", "found '', expected: identifier after ','"),
        (
            "=x",
            "found '=', expected: !, identifier, or 'end of string'",
        ),
        (
            "a in x",
            "unable to parse requirement: found 'x' expected: '('",
        ),
        (
            "a in (x",
            "unable to parse requirement: found '', expected: ',' or ')'",
        ),
        (
            "a b",
            "unable to parse requirement: found 'b', expected: in, notin, =, ==, !=, gt, lt",
        ),
        (
            "a>x",
            "unable to parse requirement: values[0]: Invalid value: \"x\": for 'Gt', 'Lt' operators, the value must be an integer",
        ),
        (
            "-a",
            "unable to parse requirement: <nil>: Invalid value: \"-a\": name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')",
        ),
        (
            "a=-",
            "unable to parse requirement: values[0][a]: Invalid value: \"-\": a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyValue',  or 'my_value',  or '12345', regex used for validation is '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')",
        ),
    ];
    for (text, message) in rows {
        let error = LabelSelector::parse(text).unwrap_err();
        assert_eq!(error.to_string(), message, "{text}");
    }
}

#[test]
fn label_selector_objects_match_as_texts_do() {
    let labels = json!({"app": "web", "tier": "front"});
    let rows = [
        (Value::Null, Ok(("", false))),
        (json!({}), Ok(("", true))),
        (
            json!({"matchLabels": {"app": "web"}, "matchExpressions": [{"key": "tier", "operator": "In", "values": ["front", "back"]}]}),
            Ok(("app=web,tier in (back,front)", true)),
        ),
        (
            json!({"matchExpressions": [{"key": "tier", "operator": "DoesNotExist"}]}),
            Ok(("!tier", false)),
        ),
        (
            json!({"matchExpressions": [{"key": "tier", "operator": "Like"}]}),
            Err("\"Like\" is not a valid label selector operator"),
        ),
        (
            json!({"matchExpressions": [{"key": "tier", "operator": "In"}]}),
            Err(
                "values: Invalid value: []: for 'in', 'notin' operators, values set can't be empty",
            ),
        ),
    ];
    for (object, expected) in rows {
        let found = LabelSelector::from_object(Some(&object))
            .map(|selector| (selector.to_string(), selector.matches(&labels)))
            .map_err(|error| error.to_string());
        assert_eq!(
            found,
            expected
                .map(|(text, matches)| (text.to_owned(), matches))
                .map_err(str::to_owned),
            "{object}"
        );
    }
}

fn labels() -> BTreeMap<Text, Text> {
    [("app", "web"), ("tier", "5")]
        .map(|(key, value)| (key.into(), value.into()))
        .into()
}

#[test]
fn every_way_to_read_a_selector_object_gives_the_same_answer() {
    let expression = |key: &str, operator: &str, values: &[&str]| json!({"matchExpressions": [{"key": key, "operator": operator, "values": values}]});
    // None: the selector is invalid.
    for (object, expected) in [
        (json!({}), Some(true)),
        (json!({"matchLabels": {"app": "web"}}), Some(true)),
        (json!({"matchLabels": {"app": "db"}}), Some(false)),
        (
            json!({"matchLabels": null, "matchExpressions": null}),
            Some(true),
        ),
        (expression("app", "In", &["web", "db"]), Some(true)),
        (expression("app", "NotIn", &["web"]), Some(false)),
        (expression("none", "NotIn", &["web"]), Some(true)),
        (expression("none", "Exists", &[]), Some(false)),
        (expression("none", "DoesNotExist", &[]), Some(true)),
        (expression("tier", "Gt", &["4"]), None),
        (expression("tier", "Equals", &["5"]), None),
    ] {
        let typed = meta::LabelSelector::deserialize(&object).unwrap();
        let selectors = [
            LabelSelector::deserialize(&object).ok(),
            LabelSelector::from_object(Some(&object)).ok(),
            LabelSelector::try_from(&typed).ok(),
        ];
        let found = selectors.map(|selector| Some(selector?.matches(&labels())));
        assert_eq!(found, [expected; 3], "{object}");
    }
}

#[test]
fn node_selector_requirements_compare_integers() {
    for (key, operator, value, expected) in [
        ("tier", "Gt", "4", true),
        ("tier", "Lt", "5", false),
        ("tier", "Lt", "6", true),
        ("app", "Gt", "4", false),
        ("none", "Lt", "4", false),
    ] {
        let object = json!({"key": key, "operator": operator, "values": [value]});
        let requirement = Requirement::deserialize(&object).unwrap();
        assert_eq!(
            requirement.matches((&labels()).label(key)),
            expected,
            "{object}"
        );
    }
}

#[test]
fn a_map_selects_by_equality() {
    for (pairs, expected) in [
        (
            &[("tier", "5"), ("app", "web")][..],
            ("app=web,tier=5", true),
        ),
        (&[("app", "web"), ("none", "")], ("app=web,none=", false)),
    ] {
        let selector = LabelSelector::from_labels(pairs.iter().copied());
        assert_eq!(
            (selector.to_string().as_str(), selector.matches(&labels())),
            expected
        );
    }
}
