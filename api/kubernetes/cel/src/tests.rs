//! Compile errors, the limits on parsing, and the cost budget.

use super::{Budget, Environment, Program, Schema, Type, Value, device};
use proptest::prelude::*;
use serde_json::json;

/// The stack of a thread that serves requests.
const STACK_BYTES: usize = 8 << 20;
const OVER_LIMIT: &str = "actual cost limit exceeded";

fn run(source: &str) -> Result<String, String> {
    let environment = Environment::default().declare("data", Type::Dyn, None);
    let program = Program::compile(source, &environment)?;
    let data = json!({"map": {"b": 1, "a": 2}, "text": "a".repeat(100_000)});
    let mut budget = Budget::default();
    let data = Value::from_json(&data, Schema::untyped(), &mut budget).unwrap();
    let result = program.evaluate(&[data], &mut budget);
    result
        .map(|value| value.describe())
        .map_err(|error| error.to_string())
}

/// Each line is an expression that is true, or an expression, `!!` and a part of its error.
#[track_caller]
pub(super) fn table(rows: &str) {
    let rows = rows.lines().map(str::trim).filter(|row| !row.is_empty());
    let failures: Vec<String> = rows
        .filter_map(|row| {
            let (source, error) = row.split_once(" !! ").unwrap_or((row, ""));
            match run(source) {
                Ok(result) if result == "true" && error.is_empty() => None,
                Err(found) if !error.is_empty() && found.contains(error) => None,
                other => Some(format!(
                    "{row:.300}\n    gave {:.300}",
                    format!("{other:?}")
                )),
            }
        })
        .collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn table_on_a_request_thread(rows: Vec<String>) {
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
    thread
        .spawn(move || table(&rows.join("\n")))
        .unwrap()
        .join()
        .unwrap();
}

#[test]
fn compile_errors() {
    table(
        r#"
        1 + !! ERROR: <input>:1:4: Syntax error
        'a !! Syntax error
        has(data) !! invalid argument to has() macro
        other == 1 !! 1:1: undeclared reference to 'other'
        data.other() !! undeclared reference to 'other'
        cel.bind(a, 1, a) !! undeclared reference to 'cel'
        Object{} !! undeclared reference to 'Object'
        1 + 'a' !! 1:3: found no matching overload for '_+_' applied to '(int, string)'
        1 == 1.0 !! found no matching overload for '_==_' applied to '(int, double)'
        [1].startsWith('a') !! found no matching overload for 'startsWith' applied to 'list(int).(string)'
        true ? 1 : 'a' !! found no matching overload for '_?_:_'
        'a'.b !! type 'string' does not support field selection
        [1, 'a'] !! expected type 'int' but found 'string'
        [1].all(x, x) !! expected type 'bool' but found 'int'
        'a'.all(x, true) !! expression of type 'string' cannot be range of a comprehension
        [1].all(x, x, true) !! duplicate variable name: x
        'a'.matches('(') !! invalid matches argument
        duration('1d') !! invalid duration argument
        timestamp('today') !! invalid timestamp argument
    "#,
    );
    let expected = "ERROR: <input>:2:9: undeclared reference to 'b'\n |  'é' == b\n | ........^";
    assert_eq!(run("true &&\n 'é' == b"), Err(expected.to_owned()));
}

#[test]
fn a_call_of_a_method_is_found_without_compiling() {
    for (source, expected) in [
        ("'é' == a.includes(1)", true),
        ("a. // comment\n includes (1)", true),
        ("a.includes == 1 || includes(1) || a.excludes(1)", false),
        ("a == 'b.includes(1)' // a.includes(1)", false),
        ("'a.includes(", false),
    ] {
        let found = crate::calls_method(source, &["includes"]);
        assert_eq!(found, expected, "{source}");
    }
}

#[test]
fn json_maps_are_iterated_in_the_order_of_their_keys() {
    table("data.map.map(k, k) == ['a', 'b'] && data.map == {'a': 2, 'b': 1}");
}

#[test]
fn nesting_and_length_are_limited() {
    let nested = |open: &str, middle: &str, close: &str, count: usize| {
        format!("{}{middle}{}", open.repeat(count), close.repeat(count))
    };
    let shapes = [
        ("(", "true", ")"),
        ("dyn(", "true", ")"),
        ("!(", "true", ")"),
        ("[1].all(x, ", "true", ")"),
        ("false ? false : ", "true", ""),
        ("", "0 == 0", " + 0"),
        ("", "'' == ''", ".trim()"),
        ("", "[] == []", ".map(x, x)"),
    ];
    let mut rows = Vec::new();
    for (open, middle, close) in shapes {
        rows.push(nested(open, middle, close, 240));
        rows.push(nested(open, middle, close, 6000) + " !! recursion limit exceeded");
    }
    for (open, close) in [
        ("[", "]"),
        ("{1:", "}"),
        ("", ".a"),
        ("", ".?a"),
        ("", "[0]"),
        ("!-", ""),
        ("(", ""),
    ] {
        rows.push(nested(open, "data", close, 20_000) + " !! recursion limit exceeded");
    }
    rows.push(nested("", "true", " && true", 10_000));
    rows.push(nested("", "true", " && true", 13_000) + " !! code point size exceeds limit");
    let wrap = format!(".map(x, {})", nested("[", "x", "]", 100));
    rows.push(nested("", "[1]", &wrap, 100) + " !! value is nested more than 250 levels");
    table_on_a_request_thread(rows);
}

#[test]
fn the_budget_stops_expensive_expressions() {
    let doubled =
        |start: &str, step: &str| format!("[{start}]{}", format!(".map(x, {step})").repeat(60));
    let expensive = [
        format!(
            "{}true{}",
            "[0,1,2,3,4,5,6,7,8,9].all(x, ".repeat(12),
            ")".repeat(12)
        ),
        doubled("'ab'", "x + x"),
        doubled("b'ab'", "x + x"),
        doubled("[1]", "x + x"),
        doubled("'aa'", "x.replace('a', x)"),
        doubled("'a'", "[x, x].join()"),
        doubled("'a'", "'%s%s'.format([x, x])"),
        doubled("'\"'", "strings.quote(x)"),
        // These are small in memory, because their halves are shared, but not to a function that visits them.
        doubled("1", "[x, x]") + ".all(x, x == x)",
        doubled("1", "{1: x, 2: x}") + ".all(x, x == x)",
        doubled("1", "[x, x]") + ".flatten(100)",
        format!("'%s'.format({})", doubled("1", "[x, x]")),
        "lists.range(9223372036854775807)".to_owned(),
        "lists.range(10000).distinct()".to_owned(),
        "lists.range(200).map(x, data.text.split(''))".to_owned(),
        "lists.range(10000).map(x, data.text).sort()".to_owned(),
        "data.text.matches('(a{1000}){50}b')".to_owned(),
        "data.text.matches('a{1000}?{50}b')".to_owned(),
        "data.text.findAll('.*b|a')".to_owned(),
        "lists.range(10000).all(x, !''.matches(string(x)))".to_owned(),
        format!("lists.range(10000).all(x, true{})", " && true".repeat(5000)),
        // An error in one operand is ignored, but this one is not.
        "lists.range(9223372036854775807) == [] || true".to_owned(),
    ];
    table_on_a_request_thread(
        expensive
            .map(|source| format!("{source} !! {OVER_LIMIT}"))
            .into(),
    );
    table("lists.range(100000).all(x, x >= 0) && lists.range(50000).map(x, x + 1).size() == 50000");
}

#[test]
fn device_selectors() {
    let nested = "device.attributes.all(a, device.attributes[a].all(b, ".repeat(3) + "true))))))";
    for (source, expected) in [
        (
            "device.driver == 'a' && device.attributes['a.io'].healthy",
            "",
        ),
        (
            "cel.bind(a, device.attributes['a.io'], a.version.isGreaterThan(semver('1.0.0')))",
            "",
        ),
        (
            "device.capacity['a.io'].memory.compareTo(quantity('1Gi')) >= 0",
            "",
        ),
        (
            "device.driver",
            "must evaluate to bool or the unknown type, not string",
        ),
        (
            "device.name == ''",
            "compilation failed: ERROR: <input>:1:7: undefined field 'name'",
        ),
        (&nested, "too complex, exceeds cost limit"),
    ] {
        let detail = device::check_selector(source, "p").map(|error| error.detail);
        assert_eq!(
            detail
                .unwrap_or_default()
                .lines()
                .next()
                .unwrap_or_default(),
            expected
        );
    }
}

const TOKENS: &str = r"data .map .text .? [ ] [? ( ) { } , : ? ! - + * / % == < && || in 1 -1 0 1u 1.5 9223372036854775807 'é' '' b'\xff' '\ \ é null true
    x .all(x, .map(x, .filter(x, .exists(x,y, .optMap(x, .sortBy(x, has( dyn( string( int( .substring( .format( .matches( .split( .size() // `";

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 3000,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn any_source_gives_the_same_result_twice_without_a_panic(
        tokens in proptest::collection::vec(proptest::sample::select(TOKENS.split_whitespace().collect::<Vec<_>>()), 0..8),
    ) {
        let source = tokens.join(" ");
        prop_assert_eq!(run(&source), run(&source));
    }
}
