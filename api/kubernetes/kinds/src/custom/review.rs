//! ConversionReview: the request to a conversion webhook, and the checks of its answer.
//!
//! See kubernetes.io/docs/tasks/extend-kubernetes/custom-resources/custom-resource-definition-versioning.

use crate::kind::{ConversionWebhook, Kind};
use crate::resources::checks::Findings;
use crate::resources::metadata::{validate_annotations, validate_labels};
use serde_json::{Value, json};
use types::error::StatusError;
use types::json::{entries, items, text};

const GROUP: &str = "apiextensions.k8s.io";

/// One call's objects, and the version that they are wanted in.
pub struct Review<'a> {
    target: &'a Kind,
    /// The body to post.
    pub request: Value,
}

impl<'a> Review<'a> {
    pub fn new(
        webhook: &ConversionWebhook,
        target: &'a Kind,
        uid: &str,
        objects: Vec<Value>,
    ) -> Self {
        let mut request = json!({
            "kind": "ConversionReview", "apiVersion": format!("{GROUP}/{}", webhook.review_version),
            "request": {"uid": uid, "desiredAPIVersion": target.api_version()},
        });
        request["request"]["objects"] = Value::Array(objects);
        Self { target, request }
    }

    /// The converted objects, in order: pruned, and with their own metadata apart from labels and annotations.
    pub fn finish(&self, answer: Result<Value, String>) -> Result<Vec<Value>, StatusError> {
        let sent = items(&self.request["request"]["objects"]);
        let source = sent.first().map_or("", |first| text(&first["apiVersion"]));
        let error = |what: String| {
            let kind = &self.target.kind;
            StatusError::unknown(format!(
                "conversion webhook for {source}, Kind={kind} {what}"
            ))
        };
        let converted = answer.and_then(|answer| self.objects_of(answer));
        let converted = converted.map_err(|why| error(format!("failed: {why}")))?;
        if converted.len() != sent.len() {
            let (found, expected) = (converted.len(), sent.len());
            return Err(error(format!(
                "returned {found} objects, expected {expected}"
            )));
        }
        let pairs = sent.iter().zip(converted).enumerate();
        let checked = pairs.map(|(index, (original, converted))| {
            let invalid =
                |what, why| error(format!("returned invalid {what} at index {index}: {why}"));
            check_identity(self.target, original, &converted)
                .map_err(|why| invalid("object", why))?;
            check_metadata(original, &converted)
                .map_err(|why| invalid("metadata in object", why))?;
            let finished = self
                .target
                .finish_conversion(original["metadata"].clone(), converted);
            finished.map_err(|why| invalid("object", why))
        });
        checked.collect()
    }

    fn objects_of(&self, mut answer: Value) -> Result<Vec<Value>, String> {
        // The answers of v1beta1 webhooks were never required to name their type or the request.
        let is_strict = self.request["apiVersion"] == format!("{GROUP}/v1");
        let type_of = |review: &Value| {
            format!(
                "{}, Kind={}",
                text(&review["apiVersion"]),
                text(&review["kind"])
            )
        };
        let (expected, found) = (type_of(&self.request), type_of(&answer));
        if is_strict && expected != found {
            return Err(format!(
                "expected webhook response of {expected}, got {found}"
            ));
        }
        let Some(response) = answer.get_mut("response").filter(|found| found.is_object()) else {
            return Err("no response provided".to_owned());
        };
        let (expected, found) = (
            text(&self.request["request"]["uid"]),
            text(&response["uid"]),
        );
        if is_strict && expected != found {
            return Err(format!("expected response.uid={expected:?}, got {found:?}"));
        }
        match (
            text(&response["result"]["status"]),
            text(&response["result"]["message"]),
        ) {
            ("Success", _) => {}
            (status, "") => {
                return Err(format!(
                    "response.result.status was '{status}', not 'Success'"
                ));
            }
            (_, message) => return Err(message.to_owned()),
        }
        match response["convertedObjects"].take() {
            Value::Array(objects) => Ok(objects),
            _ => Ok(Vec::new()),
        }
    }
}

fn check_identity(target: &Kind, original: &Value, converted: &Value) -> Result<(), String> {
    for (what, expected, found) in [
        (
            "groupVersion",
            &target.api_version(),
            &converted["apiVersion"],
        ),
        ("kind", &target.kind, &converted["kind"]),
    ] {
        let found = text(found);
        if found != expected {
            return Err(format!(
                "invalid {what} (expected {expected}, received {found})"
            ));
        }
    }
    for (what, field) in [("name", "name"), ("namespace", "namespace"), ("UID", "uid")] {
        let [expected, found] =
            [original, converted].map(|object| text(&object["metadata"][field]));
        if expected != found {
            return Err(format!("must have the same {what}: {expected} != {found}"));
        }
    }
    Ok(())
}

fn check_metadata(original: &Value, converted: &Value) -> Result<(), String> {
    if !converted["metadata"].is_object() {
        return Err("missing metadata in converted object".to_owned());
    }
    let mut found = Findings::new();
    for field in ["labels", "annotations"] {
        let (map, path) = (&converted["metadata"][field], format!("metadata.{field}"));
        if map.is_null() || *map == original["metadata"][field] {
            continue;
        }
        if !map.is_object() {
            return Err(format!("{path} must be a map in converted object"));
        }
        if let Some((key, _)) = entries(map).find(|(_, value)| !value.is_string()) {
            return Err(format!(
                "{path}[{key}] must be a string in converted object"
            ));
        }
        match field {
            "labels" => validate_labels(map, &path, &mut found),
            _ => validate_annotations(map, &path, &mut found),
        }
    }
    found
        .0
        .first()
        .map_or(Ok(()), |error| Err(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::example;

    /// Converts one widget, with one field of a correct answer replaced.
    fn convert(review_version: &str, pointer: &str, value: Value) -> Result<Vec<Value>, String> {
        let conversion = json!({"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v9", review_version]}});
        let webhook = ConversionWebhook::read(&conversion).unwrap();
        let metadata = json!({"name": "a", "namespace": "n", "uid": "u", "generation": 2, "labels": {"a": "1"}});
        let object = |version: &str, spec| json!({"apiVersion": format!("example.com/{version}"), "kind": "Widget", "metadata": metadata, "spec": spec});
        let target = example::widget("v2");
        let review = Review::new(
            &webhook,
            &target,
            "id",
            vec![object("v1", json!({"size": 3}))],
        );
        let converted = object("v2", json!({"replicas": 3, "unknown": 1}));
        let mut answer = json!({
            "apiVersion": review.request["apiVersion"], "kind": "ConversionReview",
            "response": {"uid": "id", "result": {"status": "Success"}, "convertedObjects": [converted]},
        });
        *answer
            .pointer_mut(&pointer.replace('@', "/response/convertedObjects/0"))
            .unwrap() = value;
        review.finish(Ok(answer)).map_err(|error| error.message)
    }

    #[test]
    fn an_answer_is_pruned_and_changes_only_labels_and_annotations() {
        let metadata = json!({"name": "a", "namespace": "n", "uid": "u", "generation": 9, "annotations": {"b": "2"}});
        let mut expected = json!({"apiVersion": "example.com/v2", "kind": "Widget", "metadata": metadata, "spec": {"replicas": 3}});
        expected["metadata"]["generation"] = json!(2);
        assert_eq!(convert("v1", "@/metadata", metadata), Ok(vec![expected]));
    }

    #[test]
    fn only_v1_answers_must_name_their_type_and_request() {
        for pointer in ["/kind", "/response/uid"] {
            assert!(convert("v1beta1", pointer, json!("")).is_ok(), "{pointer}");
            assert!(convert("v1", pointer, json!("")).is_err(), "{pointer}");
        }
    }

    #[test]
    fn invalid_answers_are_refused() {
        for (pointer, value, expected) in [
            ("", json!([]), "failed: expected webhook response of"),
            ("/response", json!(null), "failed: no response provided"),
            (
                "/response/result",
                json!({"status": "Failure", "message": "no"}),
                "failed: no",
            ),
            (
                "/response/result",
                json!({}),
                "status was '', not 'Success'",
            ),
            (
                "/response/convertedObjects",
                json!([]),
                "returned 0 objects, expected 1",
            ),
            ("@", json!(1), "invalid groupVersion"),
            (
                "@/apiVersion",
                json!("example.com/v1"),
                "(expected example.com/v2, received example.com/v1)",
            ),
            ("@/kind", json!("Box"), "invalid kind"),
            (
                "@/metadata/name",
                json!("b"),
                "must have the same name: a != b",
            ),
            (
                "@/metadata/namespace",
                json!("m"),
                "must have the same namespace",
            ),
            ("@/metadata/uid", json!("v"), "must have the same UID"),
            (
                "@/metadata/labels",
                json!([]),
                "metadata.labels must be a map",
            ),
            (
                "@/metadata/labels/a",
                json!(1),
                "metadata.labels[a] must be a string",
            ),
            (
                "@/metadata/labels/a",
                json!("a b"),
                "metadata.labels: Invalid value",
            ),
        ] {
            let message = convert("v1", pointer, value).unwrap_err();
            assert!(message.starts_with("conversion webhook for example.com/v1, Kind=Widget "));
            assert!(message.contains(expected), "{pointer}: {message}");
        }
    }
}
