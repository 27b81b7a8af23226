//! Runs the checks on generated input. The seed is fixed; `PROPTEST_CASES` sets the number of cases.

use crate::checks::{self, KINDS, POD};
use crate::generate::{Generator, damaged, soup};
use encoding::yaml;
use kinds::patch::PatchType;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use schema::SchemaSet;
use schema::decode::convert;
use schema::protobuf::{self, Encoder};
use serde_json::{Value, json};

const CASES: u32 = 1_000;

fn run(inputs: BoxedStrategy<Vec<u8>>, check: fn(&[u8])) {
    let cases = std::env::var("PROPTEST_CASES")
        .ok()
        .and_then(|text| text.parse().ok());
    let config = Config {
        cases: cases.unwrap_or(CASES),
        failure_persistence: None,
        max_shrink_iters: 200,
        ..Config::default()
    };
    let mut runner =
        TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let outcome = runner.run(&inputs, |input| {
        check(&input);
        Ok(())
    });
    if let Err(proptest::test_runner::TestError::Fail(why, input)) = &outcome {
        panic!("{why}\ninput: {}", input.escape_ascii());
    }
    assert!(outcome.is_ok());
}

/// A pod that often names the lists and keys of [`checks::pod`].
fn some_pod(generator: &mut Generator) -> Value {
    let mut pod = generator.object(POD.schema(), 2);
    let container = SchemaSet::builtin()
        .get("io.k8s.api.core.v1.Container")
        .expect("the schema is built in");
    for name in ["b", "a", "c"].into_iter().skip(pod.to_string().len() % 4) {
        let mut container = generator.object(container, 2);
        container["name"] = name.into();
        types::json::ensure_list(&mut pod["spec"]["containers"]).push(container);
    }
    pod["kind"] = "Pod".into();
    pod["apiVersion"] = "v1".into();
    pod
}

fn pods(print: fn(&Value) -> String, with_directives: bool) -> BoxedStrategy<Vec<u8>> {
    let pod = move |seed| {
        let mut generator = Generator::new(seed, 3);
        let mut pod = some_pod(&mut generator);
        if with_directives {
            generator.add_directives(&mut pod);
        }
        print(&pod).into_bytes()
    };
    any::<u64>().prop_map(pod).boxed()
}

#[test]
fn every_builtin_schema_survives_protobuf() {
    let structs = SchemaSet::builtin()
        .schemas()
        .filter(|schema| !schema.fields().is_empty());
    let structs = Vec::from_iter(structs);
    assert!(structs.len() > 500);
    for schema in structs {
        // Every field with its own structs once, then sparser and deeper objects.
        for (seed, width, depth) in [(0, usize::MAX, 1), (1, 6, 2), (2, 3, 4), (3, 2, 8)] {
            let value = Generator::new(seed, width).object(schema, depth);
            checks::protobuf_round_trip(schema, &convert(schema, value).unwrap().value);
        }
    }
}

#[test]
fn protobuf_input() {
    let message = |(choice, seed): (u8, u64)| {
        let schema = KINDS[usize::from(choice) % KINDS.len()];
        let json = Generator::new(seed, 3).object(schema, 4).to_string();
        let encoded = Encoder::of(schema).unwrap().object(json.as_bytes());
        let message = protobuf::open(&encoded).unwrap().message;
        [
            &[choice][..],
            if seed % 4 == 0 {
                json.as_bytes()
            } else {
                message
            },
        ]
        .concat()
    };
    run(
        damaged(any::<(u8, u64)>().prop_map(message).boxed()),
        checks::protobuf,
    );
}

#[test]
fn json_input() {
    const TOKENS: &[&str] = &[
        "{", "}", "[", "]", ",", ":", "\"", "\"a\"", "\\", "\\u", "d83d", "\\ude00", "0", "1", "-",
        ".", "e", "999", "true", "null", " ", "é",
    ];
    run(soup(TOKENS, 8), checks::json);
    run(damaged(pods(Value::to_string, false)), checks::json);
}

#[test]
fn yaml_input() {
    const TOKENS: &[&str] = &[
        "a", "b: ", ": ", ":", "- ", "? ", "\n", "\n", "\n  ", " ", "\t", "[", "]", "{", "}", ", ",
        "\"", "'", "\\", "#", "|", ">-", "&x ", "*x", "<<: ", "!!int ", "---", "0", "1.5", "e",
        "_", "on", "~", "é",
    ];
    run(soup(TOKENS, 8), checks::yaml);
    run(soup(TOKENS, 30), checks::yaml);
    run(damaged(pods(yaml::to_string, false)), checks::yaml);
}

#[test]
fn yaml_answers_read_back_unchanged() {
    for seed in 0..100 {
        let pod = some_pod(&mut Generator::new(seed, 4));
        let deep = (0..seed).fold(pod, |inner, level| {
            if level % 3 == 0 {
                json!([inner])
            } else {
                json!({"k": inner})
            }
        });
        assert_eq!(
            yaml::parse(yaml::to_string(&deep).as_bytes()),
            Ok((deep, Vec::new()))
        );
    }
}

#[test]
fn json_patch_input() {
    const OPERATIONS: &[&str] = &["add", "remove", "replace", "move", "copy", "test", "other"];
    const PATHS: &[&str] = &[
        "",
        "/",
        "/spec",
        "/kind",
        "/metadata/labels/a",
        "/metadata/labels/~1",
        "/metadata/~",
        "/spec/containers/0",
        "/spec/containers/-",
        "/spec/containers/1/env/0",
        "/spec/containers/-1",
        "/spec/containers/01",
        "/spec/containers/99999999999999999999",
        "spec",
    ];
    let select = |choices: &'static [&'static str]| prop::sample::select(choices);
    let values = prop::sample::select(vec![
        json!(null),
        json!("b"),
        json!(1),
        json!({"name": "c"}),
        json!([]),
    ]);
    let operation = (select(OPERATIONS), select(PATHS), select(PATHS), values).prop_map(
        |(op, path, from, value)| json!({"op": op, "path": path, "from": from, "value": value}),
    );
    let patches = prop::collection::vec(operation, 0..3)
        .prop_map(|list| Value::from(list).to_string().into_bytes())
        .boxed();
    run(patches.clone(), checks::json_patch);
    run(damaged(patches), checks::json_patch);
}

#[test]
fn merge_patch_input() {
    run(pods(Value::to_string, true), checks::merge_patch);
}

#[test]
fn strategic_patch_input() {
    run(pods(Value::to_string, true), checks::strategic_patch);
}

#[test]
fn apply_patch_input() {
    run(
        prop_oneof![3 => pods(Value::to_string, false), 1 => pods(yaml::to_string, true)].boxed(),
        checks::apply_patch,
    );
}

/// The input's halves are the keys of the stored list and of the patch.
#[test]
fn a_strategic_patch_keeps_the_order_of_the_patch_and_of_the_other_items() {
    run(prop::collection::vec(0..8_u8, 2..14).boxed(), |input| {
        let (old, new) = input.split_at(input.len() / 2);
        let list = |keys: &[u8], value: &str| -> Vec<Value> {
            let distinct = keys
                .iter()
                .enumerate()
                .filter(|(index, key)| !keys[..*index].contains(key));
            distinct
                .map(|(_, key)| json!({"name": key.to_string(), "value": value}))
                .collect()
        };
        let pod = |env: &[Value]| json!({"spec": {"containers": [{"name": "a", "env": env}]}});
        let untouched = Vec::from_iter(old.iter().copied().filter(|key| !new.contains(key)));
        let patch = pod(&list(new, "new")).to_string();
        let patched = checks::patched(
            PatchType::Strategic,
            &pod(&list(old, "old")),
            patch.as_bytes(),
        )
        .unwrap();
        let env = types::json::items(&patched["spec"]["containers"][0]["env"])
            .iter()
            .cloned();
        let found: (Vec<Value>, Vec<Value>) = env.partition(|item| item["value"] == "new");
        assert_eq!(found, (list(new, "new"), list(&untouched, "old")));
    });
}

#[test]
fn label_selector_input() {
    const TOKENS: &[&str] = &[
        "a", "a", "b", "x.io/", "=", "==", "!=", "!", " in ", " notin ", "in", "(", ")", " in (",
        ",", " ", ">", "<", "1", "-", "é",
    ];
    run(soup(TOKENS, 7), checks::label_selector);
    run(
        damaged(Just(b"a in (b,,c),!d,e!=f,g>1,h".to_vec()).boxed()),
        checks::label_selector,
    );
}

#[test]
fn field_selector_input() {
    const TOKENS: &[&str] = &[
        "a", "b.c", "=", "=", "==", "!=", "!", ",", "\\", "\\,", "\\=", "\\\\", " ", "é",
    ];
    run(soup(TOKENS, 8), checks::field_selector);
}
