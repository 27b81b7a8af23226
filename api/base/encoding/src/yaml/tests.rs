//! The expected values and errors are kube-apiserver's answers to the same text.

use super::*;
use serde_json::json;

#[test]
fn documents_are_read_as_kubernetes_reads_them() {
    #[rustfmt::skip]
    let rows = [
        ("", Value::Null),
        ("on: x\nn: \"y\"\n", json!({"true": "x", "false": "y"})),
        ("8080: x\n1.10: \"y\"\n010: z\n", json!({"8080": "x", "1.1": "y", "8": "z"})),
        ("data:\n  a: \"long text\n  goes on\"\n", json!({"data": {"a": "long text goes on"}})),
        ("a: 123e4567", json!({"a": "123e4567"})),
        ("a: \"x\"#c\n", json!({"a": "x"})),
        ("a: tRue\nb: nO\nc: nULL\nd: on\ne: 'on'\nf: ~", json!({"a": "tRue", "b": "nO", "c": "nULL", "d": true, "e": "on", "f": null})),
        ("{\"port\": 8080.0, \"cpu\": 0.5}", json!({"port": 8080, "cpu": 0.5})),
        ("[0o17, 0b11, 1_000, 09, +1, 1e3, -.5, 1., -0x10, 010, .5_0, 1e21]", json!([15, 3, 1000, 9, 1, 1000, -0.5, 1, -16, 8, 0.5, 1e21])),
        ("[0x, 1:30, ._5, 2001-01-01, +inf]", json!(["0x", "1:30", "._5", "2001-01-01", "+inf"])),
        ("a: \"\\x41\\u00e9\\U0001F600\\_\\e\"", json!({"a": "Aé😀\u{a0}\u{1b}"})),
        ("%YAML 1.1\n---\na: 1\n...\n[", json!({"a": 1})),
        ("\u{feff}--- {a: 1}\n---\nb: 2\n", json!({"a": 1})),
        ("a: !!binary aGk=", json!({"a": "hi"})),
        ("a: !!float 1", json!({"a": 1})),
        ("a: !foo 1", json!({"a": "1"})),
        ("a: !!str 1", json!({"a": "1"})),
        ("a: ! 1", json!({"a": "1"})),
        ("a: 1\na: 2", json!({"a": 2})),
        ("a: 1\nb:\n  1: x\n  1:\n    - y\na: 3", json!({"a": 3, "b": {"1": [true]}})),
        ("b: &b {x: 1}\na:\n  <<: *b\n  x: 2", json!({"a": {"x": 2}, "b": {"x": 1}})),
        ("b: &b {x: 1}\na:\n  x: 2\n  <<: *b", json!({"a": {"x": 1}, "b": {"x": 1}})),
        ("a: {<<: [{x: 1}, {x: 2, z: 3}]}", json!({"a": {"x": 1, "z": 3}})),
        ("a: |\n  x", json!({"a": "x"})),
        ("a: >\n  x\n  y\n\n  z\n   w\n  v\n", json!({"a": "x y\nz\n w\nv\n"})),
        ("a: |+\n  x\n\n\nb: |-\n  y\n\n", json!({"a": "x\n\n\n", "b": "y"})),
        ("a: |2\n    x\n  y\n", json!({"a": "  x\ny\n"})),
        ("a: [x: 1, y]", json!({"a": [{"x": 1}, true]})),
        ("a: {x, y: , z:1}", json!({"a": {"true": null, "x": null, "z:1": null}})),
        ("a:\n- - 1\n  - 2\n- x: 1\n  y: 2\n-\n- ? k\n  : v", json!({"a": [[1, 2], {"true": 2, "x": 1}, null, {"k": "v"}]})),
        ("a: x\n  y\n\n  z # c\nb: 1", json!({"a": "x y\nz", "b": 1})),
        ("a: \"x\\\n   y\n\n  z\"", json!({"a": "xy\nz"})),
        ("a: 'it''s'", json!({"a": "it's"})),
        ("a: [1,\n2,]\nb: {\n}", json!({"a": [1, 2], "b": {}})),
        ("1e6: a\n1e21: b\n0.00001: c\n3.14159265358979: d\n100000.0: e\n123456789.0: f", json!({"1.2345679e+08": "f", "100000": "e", "1e+06": "a", "1e+21": "b", "1e-05": "c", "3.1415927": "d"})),
        ("a: &x\n  b: 1\nc: *x\n&k d: *k", json!({"a": {"b": 1}, "c": {"b": 1}, "d": "d"})),
        ("a:\tb\t# c", json!({"a": "b"})),
        ("a: 1\r\nb: |\r\n  x\r\n  y\r\n", json!({"a": 1, "b": "x\ny\n"})),
        ("a: x\u{85}  y", json!({"a": "x y"})),
        ("a: [-, -x, ? k : v]", json!({"a": ["-", "-x", {"k": "v"}]})),
        ("a: !!map\n  b: 1\nc: !!null\nd: !!str", json!({"a": {"b": 1}, "c": null, "d": ""})),
        ("a: <<", json!({"a": "<<"})),
        ("a: 1\n \t\nb: 2\n", json!({"a": 1, "b": 2})),
        ("a: 1\n%YAML 1.2\n---\n", json!({"a": 1})),
        ("a: 1\n%TAG ! b\n---\n", json!({"a": 1})),
        ("%YAML 1.1#c\n---\na: 1", json!({"a": 1})),
        ("%TAG !! tag:example.com,2000:\n---\na: !!int x", json!({"a": "x"})),
        ("a:\n|\n x", json!({"a": "x"})),
        ("a:\n- |\n x\n- >-\n\n  y\n", json!({"a": ["x\n", "\ny"]})),
        ("a: [x\n y]", json!({"a": ["x y"]})),
    ];
    for (text, expected) in rows {
        assert_eq!(
            parse(text.as_bytes()).map(|(value, _)| value),
            Ok(expected),
            "{text:?}"
        );
    }
    assert_eq!(parse(b"\xff\xfea\0:\0 \0b\0").unwrap().0, json!({"a": "b"}));
}

#[test]
fn errors_have_kubernetes_texts_and_lines() {
    #[rustfmt::skip]
    let rows = [
        ("a: b: c", "yaml: mapping values are not allowed in this context"),
        ("a: 1\n  b: 2\n", "yaml: line 2: mapping values are not allowed in this context"),
        ("a: [", "yaml: line 1: did not find expected node content"),
        ("a: [1\nb: 2", "yaml: line 1: did not find expected ',' or ']'"),
        ("{broken", "yaml: line 1: did not find expected ',' or '}'"),
        ("a: \"x", "yaml: found unexpected end of stream"),
        ("a: \"x\\q\"", "yaml: found unknown escape character"),
        ("a: *b", "yaml: unknown anchor 'b' referenced"),
        ("a: &b [*b]", "yaml: anchor 'b' value contains itself"),
        ("a:\n\t- 1", "yaml: line 2: found character that cannot start any token"),
        ("a: 1\n- b", "yaml: line 1: did not find expected key"),
        ("- a\nb: 1", "yaml: line 1: did not find expected '-' indicator"),
        ("a: @x", "yaml: found character that cannot start any token"),
        ("a: 1\nb\nc: 2", "yaml: line 3: could not find expected ':'"),
        ("a: 1\nb", "yaml: line 3: could not find expected ':'"),
        ("a: .inf", "json: unsupported value: +Inf"),
        ("a: .nan", "json: unsupported value: NaN"),
        ("a: !!int x", "yaml: cannot decode !!str `x` as a !!int"),
        ("a:\n  <<: 1", "yaml: map merge requires map or sequence of maps as the value"),
        ("a: |0\n x", "yaml: found an indentation indicator equal to 0"),
        ("a: | x\n", "yaml: did not find expected comment or line break"),
        ("a: [a:b, \"c\":d, e?f]", "yaml: did not find expected ',' or ']'"),
        ("a: - b", "yaml: block sequence entries are not allowed in this context"),
        ("a: x\n # c\n  y", "yaml: line 2: did not find expected key"),
        ("a: \"x\" y", "yaml: did not find expected key"),
        ("%YAML 1.2\n---\na: 1", "yaml: found incompatible YAML document"),
        ("--- a: 1", "yaml: mapping values are not allowed in this context"),
        ("a: \u{1}", "yaml: control characters are not allowed"),
        ("a: \"\\ud83d\"", "yaml: found invalid Unicode character escape code"),
        ("a:\n    b: 1\n  c: 2", "yaml: line 2: did not find expected key"),
        ("a: [1]]", "yaml: did not find expected key"),
        ("a: [1] x", "yaml: did not find expected key"),
        ("a: {x: 1 y: 2}", "yaml: did not find expected ',' or '}'"),
        ("a: [,]", "yaml: did not find expected node content"),
        ("a:\n  \"x\n  y\": 1", "yaml: line 3: mapping values are not allowed in this context"),
        ("a: x\n\ty", "yaml: line 2: found a tab character that violates indentation"),
        ("a: 1\n\t\nb: 2", "yaml: line 2: found a tab character that violates indentation"),
        ("a: \"x\n---\n\"", "yaml: line 2: found unexpected document indicator"),
        ("a: ?x\nb: :y\nc: -z\nd: -", "yaml: line 4: block sequence entries are not allowed in this context"),
        ("a: & x", "yaml: did not find expected alphabetic or numeric character"),
        ("a: %x", "yaml: found character that cannot start any token"),
        ("a: {\"x\n y\": 1}", "yaml: line 1: did not find expected ',' or '}'"),
    ];
    for (text, expected) in rows {
        assert_eq!(parse(text.as_bytes()), Err(expected.to_owned()), "{text:?}");
    }
}

#[test]
fn repeated_keys_are_reported_with_their_line() {
    let rows: [(&str, &[&str]); 4] = [
        ("a: 1\nb: 2", &[]),
        (
            "a: 1\nb:\n  1: x\n  1:\n    - y\na: 3",
            &["line 5: key 1", "line 6: key \"a\""],
        ),
        ("b: &b {x: 1}\na:\n  <<: *b\n  x: 2", &["line 4: key \"x\""]),
        ("{\"a\": 1,\n\"a\": 2}", &["line 2: key \"a\""]),
    ];
    for (text, expected) in rows {
        let expected = Vec::from_iter(
            expected
                .iter()
                .map(|key| format!("{key} already set in map")),
        );
        assert_eq!(parse(text.as_bytes()).unwrap().1, expected, "{text:?}");
    }
}

#[test]
fn aliases_and_depth_are_bounded() {
    let many: String = (0..2_000).map(|n| format!("k{n}: *a\n")).collect();
    assert_eq!(
        parse(format!("a: &a v\n{many}").as_bytes()).unwrap().0["k1999"],
        "v"
    );
    let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
    assert!(parse(nested(MAX_DEPTH).as_bytes()).is_ok());

    let level = |n: usize| {
        format!(
            "a{n}: &a{n} [{}]\n",
            vec![format!("*a{}", n - 1); 9].join(",")
        )
    };
    let (aliasing, depth) = (
        "document contains excessive aliasing",
        "exceeded max depth of 128",
    );
    let rows = [
        (
            format!("a0: &a0 [x, x]\n{}", String::from_iter((1..12).map(level))),
            aliasing,
        ),
        (format!("a: &a {}\n{many}", "x".repeat(10_000)), aliasing),
        (nested(MAX_DEPTH + 1), depth),
        ("- ".repeat(100_000), depth),
        ("? ".repeat(100_000), depth),
        ("[a: ".repeat(100), depth),
        (
            format!("a: &a {}\nb: {}*a", nested(100), "[".repeat(100)),
            depth,
        ),
    ];
    for (text, expected) in rows {
        let error = parse(text.as_bytes()).unwrap_err();
        assert!(error.contains(expected), "{text:.40}: {error}");
    }
}

#[test]
fn answers_are_block_style_with_ambiguous_strings_quoted() {
    let value = json!({"kind": "A", "data": {"on": "010", "script": "a\n  b\n", "cpu": "500m", "at": "2024-01-02T03:04:05Z"},
        "items": [{"a": 1, "b": {}}, ["x y"], null]});
    let expected = "data:\n  at: \"2024-01-02T03:04:05Z\"\n  cpu: 500m\n  \"on\": \"010\"\n  script: |\n    a\n      b\n\
        items:\n- a: 1\n  b: {}\n- - x y\n- null\nkind: A\n";
    assert_eq!(to_string(&value), expected);
    let unsorted = to_string_unsorted(&value);
    assert_eq!(
        parse(unsorted.as_bytes()).unwrap().0.to_string(),
        value.to_string()
    );
}
