//! AdmissionReview `v1` and `v1beta1`: the body of a call, and the checks of its answer. The error texts are Kubernetes'.

use super::Webhook;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use encoding::go::go_quote;
use kinds::patch::json::MAX_OPERATIONS;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use types::error::StatusError;
use types::json::text;

pub(super) const V1: &str = "admission.k8s.io/v1";
pub(super) const V1BETA1: &str = "admission.k8s.io/v1beta1";
const KIND: &str = "AdmissionReview";
/// If the warnings of one answer are longer together, each is cut and the last are dropped, as in Kubernetes.
const MAX_WARNINGS_BYTES: usize = 4_096;
const CUT_WARNING_BYTES: usize = 256;

/// The reasons of a denial that clients know. Any other appears only in the message, if there is no other message.
const REASONS: [&str; 18] = [
    "AlreadyExists",
    "BadRequest",
    "Conflict",
    "Expired",
    "Forbidden",
    "Gone",
    "InternalError",
    "Invalid",
    "MethodNotAllowed",
    "NotAcceptable",
    "NotFound",
    "RequestEntityTooLarge",
    "ServerTimeout",
    "ServiceUnavailable",
    "Timeout",
    "TooManyRequests",
    "Unauthorized",
    "UnsupportedMediaType",
];

/// A valid answer.
#[derive(Debug, Default, PartialEq)]
pub(in crate::registry) struct Response {
    /// None if the request is allowed.
    pub denial: Option<StatusError>,
    /// The operations of a JSON patch.
    pub patch: Vec<Value>,
    pub warnings: Vec<String>,
    pub audit_annotations: BTreeMap<String, String>,
}

/// The fields that must have a certain type. Go reads null as an absent field.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Typed {
    uid: Option<String>,
    allowed: Option<bool>,
    patch: Option<String>,
    patch_type: Option<String>,
    warnings: Option<Vec<String>>,
    audit_annotations: Option<BTreeMap<String, String>>,
}

impl Webhook {
    /// `request`: an AdmissionRequest without its uid.
    pub(in crate::registry) fn body(&self, uid: &str, mut request: Value) -> Result<Bytes, String> {
        let version = self.review_version.ok_or(
            "could not create admission objects: webhook does not accept known AdmissionReview versions (v1, v1beta1)",
        )?;
        request["uid"] = json!(uid);
        let mut review = json!({"kind": KIND, "apiVersion": version});
        review["request"] = request;
        Ok(review.to_string().into())
    }

    /// An error is a failed call, which `failurePolicy` decides on.
    pub(in crate::registry) fn read_answer(
        &self,
        uid: &str,
        body: &[u8],
    ) -> Result<Response, String> {
        let is_v1 = self.review_version == Some(V1);
        read(&self.name, self.is_mutating, is_v1.then_some(uid), body)
    }
}

/// `uid` is None for `v1beta1`, whose answers Kubernetes hardly checks.
fn read(name: &str, is_mutating: bool, uid: Option<&str>, body: &[u8]) -> Result<Response, String> {
    let unreadable = |why: String| {
        format!("failed to call webhook: the answer is not an AdmissionReview: {why}")
    };
    let invalid = |why: String| format!("received invalid webhook response: {why}");
    let review = eventstore::json::parse(body, eventstore::json::MAX_DEPTH);
    let review = review.map_err(|error| unreadable(error.to_string()))?;
    let response = &review["response"];
    if response.is_null() {
        return Err(invalid("webhook response was absent".to_owned()));
    }
    let typed = Typed::deserialize(response).map_err(|error| unreadable(error.to_string()))?;
    let patch = STANDARD.decode(typed.patch.as_deref().unwrap_or_default());
    let patch = patch.map_err(|_| unreadable("response.patch is not base64".to_owned()))?;
    if let Some(uid) = uid {
        check_v1(&review, &typed, uid, is_mutating, !patch.is_empty()).map_err(invalid)?;
    }
    let is_allowed = typed.allowed == Some(true);
    let mut operations = Vec::new();
    if is_allowed && is_mutating && !patch.is_empty() {
        operations = read_patch(&patch)
            .map_err(|why| format!("received undecodable patch in webhook response: {why}"))?;
        if let Some(other) = typed
            .patch_type
            .filter(|kind| uid.is_some() && kind != "JSONPatch")
        {
            return Err(format!("unsupported patch type {}", go_quote(&other)));
        }
    }
    Ok(Response {
        denial: (!is_allowed).then(|| denial(name, &response["status"])),
        patch: operations,
        warnings: bounded(typed.warnings.unwrap_or_default()),
        audit_annotations: typed.audit_annotations.unwrap_or_default(),
    })
}

fn check_v1(
    review: &Value,
    response: &Typed,
    uid: &str,
    is_mutating: bool,
    has_patch: bool,
) -> Result<(), String> {
    let answered = response.uid.as_deref().unwrap_or_default();
    if answered != uid {
        return Err(format!(
            "expected response.uid={}, got {}",
            go_quote(uid),
            go_quote(answered)
        ));
    }
    let (version, kind) = (text(&review["apiVersion"]), text(&review["kind"]));
    if (version, kind) != (V1, KIND) {
        let slash = if version.contains('/') { "" } else { "/" };
        return Err(format!(
            "expected webhook response of {V1}, Kind={KIND}, got {slash}{version}, Kind={kind}"
        ));
    }
    let fault = match (is_mutating, has_patch, response.patch_type.is_some()) {
        (_, false, false) | (true, true, true) => return Ok(()),
        (true, true, false) => "webhook returned response.patch but not response.patchType",
        (true, false, true) => "webhook returned response.patchType but not response.patch",
        (false, true, _) => "validating webhook may not return response.patch",
        (false, false, true) => "validating webhook may not return response.patchType",
    };
    Err(fault.to_owned())
}

fn read_patch(patch: &[u8]) -> Result<Vec<Value>, String> {
    match encoding::json::parse(patch)?.value {
        Value::Null => Ok(Vec::new()),
        Value::Array(operations) if operations.len() > MAX_OPERATIONS => {
            Err(format!("it has more than {MAX_OPERATIONS} operations"))
        }
        Value::Array(operations) if operations.iter().all(Value::is_object) => Ok(operations),
        _ => Err("it is not a list of operations".to_owned()),
    }
}

fn bounded(mut warnings: Vec<String>) -> Vec<String> {
    warnings.retain(|warning| !warning.is_empty());
    if warnings.iter().map(String::len).sum::<usize>() > MAX_WARNINGS_BYTES {
        let mut total = 0;
        warnings.retain_mut(|warning| {
            warning.truncate(warning.floor_char_boundary(CUT_WARNING_BYTES));
            total += warning.len();
            total <= MAX_WARNINGS_BYTES
        });
    }
    warnings
}

fn denial(name: &str, status: &Value) -> StatusError {
    let denied = format!("admission webhook {} denied the request", go_quote(name));
    let message = match (text(&status["message"]), text(&status["reason"])) {
        ("", "") => format!("{denied} without explanation"),
        ("", why) | (why, _) => format!("{denied}: {why}"),
    };
    let code = status["code"]
        .as_u64()
        .and_then(|code| u16::try_from(code).ok());
    let reason = REASONS.into_iter().find(|known| status["reason"] == *known);
    let details = status.get("details").filter(|details| details.is_object());
    StatusError::new(
        code.filter(|code| (400..600).contains(code)).unwrap_or(400),
        reason.unwrap_or_default(),
        message,
        details.cloned().unwrap_or_default(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn review(mut response: Value) -> Value {
        response["uid"] = json!("u");
        json!({"kind": KIND, "apiVersion": V1, "response": response})
    }

    fn patching(patch: &str, kind: Value) -> Value {
        review(json!({"allowed": true, "patch": STANDARD.encode(patch), "patchType": kind}))
    }

    #[test]
    fn invalid_answers_are_failed_calls() {
        let json_patch = || json!("JSONPatch");
        for (is_mutating, answer, fault) in [
            (true, json!([]), "webhook response was absent"),
            (
                true,
                review(json!({"allowed": "yes"})),
                "the answer is not an AdmissionReview",
            ),
            (
                true,
                json!({"response": {"uid": "v"}}),
                r#"expected response.uid="u", got "v""#,
            ),
            (
                true,
                json!({"response": {"uid": "u"}}),
                "admission.k8s.io/v1, Kind=AdmissionReview, got /, Kind=",
            ),
            (
                true,
                patching("[]", Value::Null),
                "response.patch but not response.patchType",
            ),
            (
                true,
                patching("", json_patch()),
                "response.patchType but not response.patch",
            ),
            (
                true,
                patching("[]", json!("Merge")),
                r#"unsupported patch type "Merge""#,
            ),
            (
                true,
                patching("{}", json_patch()),
                "received undecodable patch",
            ),
            (
                false,
                patching("[]", json_patch()),
                "validating webhook may not return response.patch",
            ),
        ] {
            let error =
                read("w", is_mutating, Some("u"), answer.to_string().as_bytes()).unwrap_err();
            assert!(error.contains(fault), "{answer}: {error}");
        }
    }

    #[test]
    fn v1beta1_needs_no_uid_kind_or_patch_type() {
        let answer =
            json!({"response": {"allowed": true, "patch": STANDARD.encode(r#"[{"op":"x"}]"#)}})
                .to_string();
        let patch = |is_mutating| {
            read("w", is_mutating, None, answer.as_bytes())
                .unwrap()
                .patch
        };
        assert_eq!(
            (patch(true), patch(false)),
            (vec![json!({"op": "x"})], Vec::new())
        );
    }

    #[test]
    fn long_warnings_are_cut() {
        assert_eq!(
            bounded(vec!["a".repeat(300), String::new()]),
            ["a".repeat(300)]
        );
        assert_eq!(
            bounded(vec!["a".repeat(300); 20]),
            vec!["a".repeat(256); 16]
        );
    }

    #[test]
    fn denials_have_the_code_and_text_of_kubernetes() {
        for (status, code, reason, end) in [
            (Value::Null, 400, "", " without explanation"),
            (
                json!({"code": 200, "reason": "too late"}),
                400,
                "",
                ": too late",
            ),
            (
                json!({"code": 403, "reason": "Forbidden", "message": "no"}),
                403,
                "Forbidden",
                ": no",
            ),
        ] {
            let answer = review(json!({"status": status})).to_string();
            let denial = read("w", false, Some("u"), answer.as_bytes())
                .unwrap()
                .denial;
            let message = format!("admission webhook \"w\" denied the request{end}");
            assert_eq!(
                denial,
                Some(StatusError::new(code, reason, message, Value::Null))
            );
        }
    }
}
