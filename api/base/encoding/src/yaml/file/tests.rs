//! Files: what release 0.2 accepted, typed fields, and errors.

use super::*;
use serde::Deserialize;

/// The expected texts, with their order of keys, were recorded from the parser of release 0.2.
#[test]
fn legacy_values_are_those_of_the_release() {
    #[rustfmt::skip]
    let rows = [
        ("a: 1.0", r#"{"a":1.0}"#),
        ("a: 1e3", r#"{"a":1000.0}"#),
        ("a: 0400", r#"{"a":400.0}"#),
        ("a: 1_0.5", r#"{"a":"1_0.5"}"#),
        ("a: 1__0", r#"{"a":"1__0"}"#),
        ("a: 1_", r#"{"a":"1_"}"#),
        ("a: 0_1", r#"{"a":"0_1"}"#),
        ("a: 1_000", r#"{"a":1000}"#),
        ("a: tRue", r#"{"a":true}"#),
        ("a: y", r#"{"a":true}"#),
        ("a: nULL", r#"{"a":null}"#),
        ("a: inf", r#"{"a":"inf"}"#),
        ("a: !!float 1", r#"{"a":1.0}"#),
        ("a: !foo 1", r#"{"a":1}"#),
        ("a: ! 1", r#"{"a":"1"}"#),
        ("a: !!binary aGk=", r#"{"a":"hi"}"#),
        ("a: 12345678901234567890123", r#"{"a":1.2345678901234568e+22}"#),
        ("a: -0", r#"{"a":0}"#),
        ("a:", r#"{"a":null}"#),
        ("on: a\n010: b\n1.10: c\n0x1: d", r#"{"on":"a","010":"b","1.10":"c","0x1":"d"}"#),
        ("b: &b {x: 1, z: 2, w: 0}\na:\n  p: 1\n  x: 5\n  <<: *b\n  q: 1\n  w: 3", r#"{"b":{"x":1,"z":2,"w":0},"a":{"p":1,"x":5,"q":1,"w":3,"z":2}}"#),
        ("a: {<<: [{x: 1, v: 1}, {z: 3, x: 2}], k: 1}", r#"{"a":{"k":1,"x":1,"v":1,"z":3}}"#),
        ("a: {<<: {x: 1, v: 1}, <<: {z: 3, x: 2}, k: 1}", r#"{"a":{"k":1,"x":1,"v":1,"z":3}}"#),
        ("a: {<<: {<<: {i: 1}, x: 1}, k: 1}", r#"{"a":{"k":1,"x":1,"i":1}}"#),
        ("a: {<<: null}", r#"{"a":{}}"#),
        ("a: |\n  x", r#"{"a":"x\n"}"#),
        ("a: |+\n  x", r#"{"a":"x\n"}"#),
        ("a: >\n  x", r#"{"a":"x\n"}"#),
        ("a: |\n  x\n  ", r#"{"a":"x\n"}"#),
        ("a: |+\n  x\n  ", r#"{"a":"x\n"}"#),
        ("a: |\n  x\n    ", r#"{"a":"x\n  \n"}"#),
        ("a: |\n", r#"{"a":""}"#),
        ("a: |\nb: c", r#"{"a":"","b":"c"}"#),
        ("a: |\n\n", r#"{"a":""}"#),
        ("a: |+\n", r#"{"a":""}"#),
        ("%YAML 1.2\n---\na: 1", r#"{"a":1}"#),
        ("a: [http://x?y=1, ?z, :80, ::1]", r#"{"a":["http://x?y=1","?z",":80","::1"]}"#),
        ("a: {b:, c: [d:]}", r#"{"a":{"b":null,"c":[{"d":null}]}}"#),
        ("a: 1\n\t\nb: 2", r#"{"a":1,"b":2}"#),
        ("a: 1\n\t# c\nb: 2", r#"{"a":1,"b":2}"#),
        ("a:\n \tb", r#"{"a":"b"}"#),
        ("a: x\n \ty", r#"{"a":"x y"}"#),
        ("a: &x.y/z 1\nb: *x.y/z", r#"{"a":1,"b":1}"#),
        ("a: \"\\/\"", r#"{"a":"/"}"#),
        ("a: \"\\ud83d\\ude00\"", r#"{"a":"😀"}"#),
        ("{\"a\": \"\\ud83d\\ude00\", \"b\": 1.0}", r#"{"a":"😀","b":1.0}"#),
        ("{\n\t\"a\"\n\t: 1\n}", r#"{"a":1}"#),
        ("\t{\"a\": 1}", r#"{"a":1}"#),
        ("a: 1\n...\n", r#"{"a":1}"#),
        ("a: 1\n...\n[", r#"{"a":1}"#),
        ("a: |\n  \tx\n", r#"{"a":"\tx\n"}"#),
        ("a: |\n  x\n\t\nb: 1", r#"{"a":"x\n","b":1}"#),
        ("-\ta", r#"["a"]"#),
        ("a: <<", r#"{"a":"<<"}"#),
        ("a: ' x '", r#"{"a":" x "}"#),
    ];
    for (text, expected) in rows {
        let found = legacy_value(text.as_bytes()).map(|value| value.to_string());
        assert_eq!(found.as_deref(), Ok(expected), "{text:?}");
        assert!(value(text.as_bytes()).is_ok(), "{text:?}");
    }
}

#[derive(Debug, Default, Deserialize, PartialEq)]
#[serde(default, deny_unknown_fields)]
struct Rule {
    names: Vec<String>,
    message: String,
    prefix: Option<String>,
    enabled: bool,
    mode: u32,
    rules: Vec<Rule>,
}

#[test]
fn a_fields_type_decides_what_a_scalar_is() {
    let text = b"{names: [007, 1.10, on, 123456789012345678901], enabled: tRue, mode: 0440}\n---\n---\nnames:\nmessage:\nprefix:\nenabled:\n";
    let first = Rule {
        names: ["007", "1.10", "on", "123456789012345678901"]
            .map(String::from)
            .into(),
        enabled: true,
        mode: 288,
        ..Rule::default()
    };
    assert_eq!(read_all(text), Ok(vec![first, Rule::default()]));
    assert_eq!(read(b"# nothing"), Ok(Rule::default()));
}

#[test]
fn errors_name_the_place_and_can_hide_the_content() {
    #[rustfmt::skip]
    let rows: [(&[u8], &str, &str); 9] = [
        (b"rules: [{}, {mode: secret}]", "rules[1].mode: invalid type: string \"secret\"", "at rules[1].mode"),
        (b"rules: [[]]", "rules[0]: invalid type: sequence", "at rules[0]"),
        (b"secret:", "unknown field `secret`", "at the top level"),
        (b"\nmessage: *secret", "unknown anchor 'secret'", "at line 2"),
        (b"mode: 1\nmode: 2\nnames: []", "line 2: key \"mode\" already set", "at line 2"),
        (b"  mode: 1\nnames: []", "line 2: did not find expected <document start>", "at line 2"),
        (b"mode: 1\n\0names: []", "line 2: control characters", "at line 2"),
        (b"mode: 1\n---\nmode: 2", "expected one YAML document", "found 2"),
        (b"\xff\xfea\0:", "not valid UTF-16", "not valid UTF-16"),
    ];
    for (text, whole, redacted) in rows {
        let error = read::<Rule>(text).unwrap_err();
        assert!(error.to_string().contains(whole), "{error}");
        let found = error.redacted();
        assert!(
            found.ends_with(redacted) && !found.contains("secret"),
            "{found}"
        );
    }
}
