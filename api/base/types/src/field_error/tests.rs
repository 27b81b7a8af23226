//! Rows: how field errors are printed.

use super::*;

#[test]
fn field_errors_print_as_kubernetes_prints_them() {
    let rows = [
        (
            FieldError::required("metadata.name", "name or generateName is required"),
            "metadata.name: Required value: name or generateName is required",
        ),
        (
            FieldError::required("spec.ports", ""),
            "spec.ports: Required value",
        ),
        (
            FieldError::invalid("spec.replicas", -1, "must be greater than or equal to 0"),
            "spec.replicas: Invalid value: -1: must be greater than or equal to 0",
        ),
        (
            FieldError::invalid("spec", Value::Null, "x"),
            "spec: Invalid value: null: x",
        ),
        (
            FieldError::invalid("a", json!({"b": "<", "a": 1}), "x"),
            r#"a: Invalid value: {"a":1,"b":"\u003c"}: x"#,
        ),
        (
            FieldError::not_supported("spec.type", "Magic", &["ClusterIP", "NodePort"]),
            r#"spec.type: Unsupported value: "Magic": supported values: "ClusterIP", "NodePort""#,
        ),
        (
            FieldError::duplicate("spec.containers[1].name", "a"),
            r#"spec.containers[1].name: Duplicate value: "a""#,
        ),
        (
            FieldError::not_found("spec.x", "v\"w\n"),
            r#"spec.x: Not found: "v\"w\n""#,
        ),
        (
            FieldError::too_long("[]", 1_048_576),
            "[]: Too long: may not be more than 1048576 bytes",
        ),
        (
            FieldError::too_many("spec.parts", 4, 3),
            "spec.parts: Too many: 4: must have at most 3 items",
        ),
        (
            FieldError::forbidden("data", "field is immutable"),
            "data: Forbidden: field is immutable",
        ),
    ];
    for (error, text) in rows {
        assert_eq!(error.to_string(), text);
    }
}
