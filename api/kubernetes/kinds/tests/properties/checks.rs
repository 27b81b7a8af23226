//! What must hold for any input of each decoder. Each check panics on a violation. The fuzz targets in `simulations/fuzz` call them too.

use kinds::kind::Kind;
use kinds::patch::apply::Apply;
use kinds::patch::{self, PatchType};
use kinds::selector::FieldSelector;
use schema::decode::{self, Body, FieldValidation, convert};
use schema::protobuf::{self, Encoder};
use schema::{Schema, SchemaSet};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::sync::LazyLock;
use types::error::StatusError;
use types::selector::LabelSelector;

pub static POD: LazyLock<Kind> = LazyLock::new(|| kinds::resources::core::pod::KIND.to_kind());

/// The schemas that the first byte of a protobuf input chooses from.
pub static KINDS: LazyLock<Vec<&Schema>> = LazyLock::new(|| {
    let schemas = SchemaSet::builtin().schemas();
    schemas.filter(|schema| schema.gvk.is_some()).collect()
});

/// The parser accepts what serde_json accepts, within its own limits, and reads its own output back.
pub fn json(input: &[u8]) {
    let is_valid = serde_json::from_str::<&RawValue>(&String::from_utf8_lossy(input)).is_ok();
    match encoding::json::parse(input) {
        Ok(parsed) => {
            assert!(is_valid, "accepted malformed JSON");
            let again = encoding::json::parse(parsed.value.to_string().as_bytes());
            assert_eq!(again.map(|again| again.value), Ok(parsed.value));
        }
        Err(error) => {
            let is_limit =
                error.contains("exceeded max depth") || error.ends_with("of type float64");
            assert!(!is_valid || is_limit, "refused valid JSON: {error}");
        }
    }
    if let Ok((pod, _)) = decode::decode(POD.schema(), Body::Json(input), FieldValidation::Warn) {
        assert_canonical(&pod);
    }
}

/// Whatever is read can be written and read again.
pub fn yaml(input: &[u8]) {
    if let Ok((value, _)) = encoding::yaml::parse(input) {
        let text = encoding::yaml::to_string(&value);
        match encoding::yaml::parse(text.as_bytes()) {
            // JSON may be nested deeper than other YAML.
            Err(error) if error.contains("exceeded max depth") => {
                assert!(encoding::json::parse(input).is_ok())
            }
            again => assert_eq!(again, Ok((value, Vec::new())), "{text}"),
        }
    }
}

/// A message that is accepted survives a round trip. The encoder writes a valid envelope even if its input is not JSON.
pub fn protobuf(input: &[u8]) {
    let Some((choice, message)) = input.split_first() else {
        return;
    };
    let schema = KINDS[usize::from(*choice) % KINDS.len()];
    let encoder = Encoder::of(schema).expect("a built-in kind has an encoder");
    assert!(protobuf::open(&encoder.object(message)).is_ok());
    let _ = protobuf::open(&[protobuf::MAGIC, message].concat());
    if let Ok(converted) = protobuf::read(schema, message).and_then(|value| convert(schema, value))
    {
        protobuf_round_trip(schema, &converted.value);
    }
}

/// `canonical` has no `kind` and `apiVersion`, which are not part of a message.
pub fn protobuf_round_trip(schema: &Schema, canonical: &Value) {
    let encoder = Encoder::of(schema).expect("a built-in kind has an encoder");
    let encoded = encoder.object(canonical.to_string().as_bytes());
    let read =
        protobuf::open(&encoded).and_then(|envelope| protobuf::read(schema, envelope.message));
    let read = read.and_then(|value| convert(schema, value));
    assert_eq!(
        read.as_ref().map(|read| &read.value),
        Ok(canonical),
        "{}",
        schema.name
    );
}

pub fn json_patch(input: &[u8]) {
    patched(PatchType::Json, &pod(), input);
}

/// A merge patch changes nothing the second time.
pub fn merge_patch(input: &[u8]) {
    if let Some(once) = patched(PatchType::Merge, &pod(), input) {
        assert_eq!(patched(PatchType::Merge, &once, input), Some(once));
    }
}

pub fn strategic_patch(input: &[u8]) {
    if let Some(once) = patched(PatchType::Strategic, &pod(), input) {
        patched(PatchType::Strategic, &once, input);
    }
}

/// A forced apply is repeatable without a conflict, and then changes nothing.
pub fn apply_patch(input: &[u8]) {
    let apply = |live: &Value, force: bool| {
        let how = Apply {
            manager: "check",
            force,
            subresource: "",
            now: "2026-01-01T00:00:00Z",
            validation: FieldValidation::Warn,
        };
        accepted(patch::apply::apply(&POD, Some(live), input, how))
    };
    if let Some(once) = apply(&pod(), true) {
        assert_eq!(apply(&once, false), Some(once));
    }
}

/// A selector prints as text that means the same.
pub fn label_selector(input: &[u8]) {
    if let Ok(selector) = LabelSelector::parse(&String::from_utf8_lossy(input)) {
        let text = selector.to_string();
        let again = LabelSelector::parse(&text).unwrap_or_else(|error| panic!("{text}: {error}"));
        for labels in [
            json!({}),
            json!({"a": "b"}),
            json!({"a": "", "b": "1"}),
            json!({"a": "2", "in": "a"}),
        ] {
            assert_eq!(
                again.matches(&labels),
                selector.matches(&labels),
                "{text} {labels}"
            );
        }
    }
}

/// A selector prints as text with the same terms.
pub fn field_selector(input: &[u8]) {
    if let Ok(selector) = FieldSelector::parse(&String::from_utf8_lossy(input)) {
        let text = selector.to_string();
        let again =
            FieldSelector::parse(&text).unwrap_or_else(|error| panic!("{text}: {}", error.message));
        let terms = |selector: FieldSelector| {
            let mut terms = Vec::from_iter(
                selector
                    .terms
                    .into_iter()
                    .map(|term| (term.field, term.equal, term.value)),
            );
            terms.sort();
            terms
        };
        assert_eq!(terms(again), terms(selector), "{text}");
    }
}

/// The object that patches are applied to.
pub fn pod() -> Value {
    let container = |name: &str| {
        json!({"name": name, "image": "i", "args": ["a", "b"], "env": [{"name": "a", "value": "1"}, {"name": "b"}],
            "ports": [{"containerPort": 1, "protocol": "TCP"}], "resources": {"limits": {"cpu": "1"}}})
    };
    let pod = json!({
        "kind": "Pod", "apiVersion": "v1",
        "metadata": {"name": "a", "labels": {"a": "b"}, "finalizers": ["a", "b"]},
        "spec": {"containers": [container("a"), container("b")], "volumes": [{"name": "a", "emptyDir": {}}]},
    });
    convert(POD.schema(), pod)
        .expect("the pod fits its schema")
        .value
}

pub fn patched(how: PatchType, current: &Value, body: &[u8]) -> Option<Value> {
    accepted(patch::patch(
        POD.schema(),
        how,
        current,
        body,
        FieldValidation::Warn,
    ))
}

/// A result is canonical, and a refusal is one that kube-apiserver gives for a bad patch.
fn accepted(result: Result<(Value, Vec<String>), StatusError>) -> Option<Value> {
    match result {
        Ok((pod, _)) => {
            assert_canonical(&pod);
            Some(pod)
        }
        Err(error) => {
            assert!(
                matches!(error.code, 400 | 409 | 413 | 422 | 500) && !error.message.is_empty(),
                "{error:?}"
            );
            None
        }
    }
}

fn assert_canonical(pod: &Value) {
    let again = convert(POD.schema(), pod.clone());
    assert_eq!(again.as_ref().map(|again| &again.value), Ok(pod));
}
