//! The SubjectAccessReview that a webhook is sent, and its answer.

use super::Answer;
use kinds::selector::FieldSelector;
use serde_json::{Value, json};
use types::access::{Access, Decision, User};
use types::json::{ensure_map, text};
use types::selector::{LabelSelector, Operator};

const GROUP: &str = "authorization.k8s.io";
const KIND: &str = "SubjectAccessReview";

/// In version v1, and with its empty fields, which match conditions may read.
pub(super) fn spec(user: &User, access: &Access) -> Value {
    let mut spec =
        json!({"user": user.name, "uid": user.uid, "groups": user.groups, "extra": user.extra});
    if !access.path.is_empty() {
        spec["nonResourceAttributes"] = json!({"path": access.path, "verb": access.verb});
        return spec;
    }
    let mut attributes = json!({
        "namespace": access.namespace, "verb": access.verb, "group": access.group, "version": access.version,
        "resource": access.resource, "subresource": access.subresource, "name": access.name,
    });
    for (field, requirements) in [
        ("fieldSelector", field_requirements(&access.field_selector)),
        ("labelSelector", label_requirements(&access.label_selector)),
    ] {
        if !requirements.is_empty() {
            attributes[field] = json!({"requirements": requirements});
        }
    }
    spec["resourceAttributes"] = attributes;
    spec
}

/// Leaving out a requirement asks for more, which is safe.
fn field_requirements(selector: &str) -> Vec<Value> {
    let terms = FieldSelector::parse(selector).unwrap_or_default().terms;
    let requirements = terms.into_iter().map(|term| {
        let operator = if term.equal { "In" } else { "NotIn" };
        json!({"key": term.field, "operator": operator, "values": [term.value]})
    });
    requirements.collect()
}

fn label_requirements(selector: &str) -> Vec<Value> {
    let selector = LabelSelector::parse(selector).unwrap_or_default();
    let requirements = selector.requirements().iter().filter_map(|requirement| {
        let operator = match requirement.operator {
            Operator::In | Operator::Equals | Operator::DoubleEquals => "In",
            Operator::NotIn | Operator::NotEquals => "NotIn",
            Operator::Exists => "Exists",
            Operator::DoesNotExist => "DoesNotExist",
            Operator::GreaterThan | Operator::LessThan => return None,
        };
        Some(json!({"key": requirement.key, "operator": operator, "values": requirement.values}))
    });
    requirements.collect()
}

/// Without the empty fields, as kube-apiserver sends it.
pub(super) fn request(spec: &Value, version: &str) -> Value {
    let mut spec = spec.clone();
    for pointer in ["", "/resourceAttributes"] {
        if let Some(Value::Object(fields)) = spec.pointer_mut(pointer) {
            fields.retain(|_, value| ![json!(""), json!([]), json!({})].contains(value));
        }
    }
    if version == "v1beta1"
        && let Some(groups) = ensure_map(&mut spec).shift_remove("groups")
    {
        spec["group"] = groups;
    }
    json!({
        "kind": KIND, "apiVersion": format!("{GROUP}/{version}"), "metadata": {},
        "spec": spec, "status": {"allowed": false},
    })
}

pub(super) fn answer(body: &[u8], version: &str) -> Result<Answer, String> {
    let review: Value = serde_json::from_slice(body)
        .map_err(|error| format!("the answer is not valid JSON: {error}"))?;
    let is = |field: &str, expected: &str| ["", expected].contains(&text(&review[field]));
    let status = &review["status"];
    let is_flag = |field: &str| status[field].is_null() || status[field].is_boolean();
    let has_type = is("kind", KIND) && is("apiVersion", &format!("{GROUP}/{version}"));
    if !(review.is_object() && has_type && is_flag("allowed") && is_flag("denied")) {
        return Err(format!("the answer is not a {KIND} of {GROUP}/{version}"));
    }
    let (allowed, denied) = (status["allowed"] == true, status["denied"] == true);
    let reason = text(&status["reason"]).to_owned();
    let both = "webhook subject access review returned both allow and deny response";
    Ok(Answer {
        decision: match (allowed, denied) {
            (_, true) => Decision::Deny(reason),
            (true, false) => Decision::Allow(reason),
            (false, false) => Decision::NoOpinion(reason),
        },
        error: (allowed && denied).then(|| both.to_owned()),
    })
}
