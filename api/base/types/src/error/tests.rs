//! Rows: what a Status holds.

use super::*;

#[test]
fn a_malformed_label_selector_is_a_bad_request() {
    let error = StatusError::from(crate::selector::LabelSelector::parse("a,").unwrap_err());
    assert_eq!(
        (error.code, error.reason, error.message.as_str()),
        (
            400,
            "BadRequest",
            "found '', expected: identifier after ','"
        )
    );
}

#[test]
fn a_status_carries_reason_and_details() {
    let errors = [
        FieldError::required("a", ""),
        FieldError::forbidden("b", "no"),
        FieldError::required("a", ""),
    ];
    let rows = [
        (
            StatusError::not_found("apps", "deployments", "web"),
            json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "message": "deployments.apps \"web\" not found", "reason": "NotFound", "details": {"name": "web", "group": "apps", "kind": "deployments"}, "code": 404}),
        ),
        (
            StatusError::invalid("", "Pod", "p", errors.clone()),
            json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "message": "Pod \"p\" is invalid: [a: Required value, b: Forbidden: no]", "reason": "Invalid", "details": {"name": "p", "kind": "Pod", "causes": [
            {"reason": "FieldValueRequired", "message": "Required value", "field": "a"}, {"reason": "FieldValueForbidden", "message": "Forbidden: no", "field": "b"}]}, "code": 422}),
        ),
        (
            StatusError::unknown("x"),
            json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "message": "x", "code": 500}),
        ),
        (
            StatusError::forbidden("", "", "", "User \"ann\" cannot get path \"/apis\""),
            json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "message": "forbidden: User \"ann\" cannot get path \"/apis\"", "reason": "Forbidden", "details": {}, "code": 403}),
        ),
        (
            StatusError::modified("", "configmaps", "c"),
            json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "message": "Operation cannot be fulfilled on configmaps \"c\": the object has been modified; please apply your changes to the latest version and try again", "reason": "Conflict", "details": {"name": "c", "kind": "configmaps"}, "code": 409}),
        ),
    ];
    for (error, status) in rows {
        assert_eq!(error.to_value(), status);
    }
}
