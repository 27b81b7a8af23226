//! Defaults, validation and table cells of webhook configurations, policies and bindings.

use super::{binding, policy, webhook};
use crate::kind::KindRow;
use crate::resources::recorded::{context, decoded, messages};
use crate::resources::strategy;
use serde_json::{Value, json};

fn rule() -> Value {
    json!({"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]})
}

/// Each row is a merge patch for the valid `part`, and the errors that it causes.
#[track_caller]
fn check(row: &KindRow, part: Value, rows: &str) {
    let rows: Vec<(Value, Vec<String>)> = serde_json::from_str(rows).unwrap();
    for (patch, expected) in [(json!({}), Vec::new())].into_iter().chain(rows) {
        let mut part = part.clone();
        json_patch::merge(&mut part, &patch);
        let expected: Vec<&str> = expected.iter().map(String::as_str).collect();
        messages(
            &patch.to_string(),
            (row.hooks.validate)(&object(row, part)),
            &expected,
        );
    }
}

fn object(row: &KindRow, part: Value) -> Value {
    let mut object = json!({"metadata": {"name": "a"}});
    if row.kind.contains("Webhook") {
        object["webhooks"] = json!([part]);
    } else {
        object["spec"] = part;
    }
    decoded(&row.to_kind(), object)
}

fn hook() -> Value {
    json!({
        "name": "a.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"], "rules": [rule()],
        "clientConfig": {"service": {"namespace": "n", "name": "s"}},
    })
}

fn validating_policy() -> Value {
    json!({"matchConstraints": {"resourceRules": [rule()]}, "validations": [{"expression": "object.spec.replicas < 5"}]})
}

#[test]
fn webhooks_are_defaulted() {
    let mut expected = hook();
    json_patch::merge(
        &mut expected,
        &json!({
            "failurePolicy": "Fail", "matchPolicy": "Equivalent", "namespaceSelector": {}, "objectSelector": {}, "timeoutSeconds": 10,
            "clientConfig": {"service": {"port": 443}},
        }),
    );
    expected["rules"][0]["scope"] = json!("*");
    assert_eq!(
        object(&webhook::VALIDATING, hook())["webhooks"][0],
        expected
    );
    expected["reinvocationPolicy"] = json!("Never");
    assert_eq!(object(&webhook::MUTATING, hook())["webhooks"][0], expected);
}

#[test]
fn webhooks_are_validated() {
    check(
        &webhook::MUTATING,
        hook(),
        r#"[
        [{"name": "a.b"}, ["webhooks[0].name should be a domain with at least three segments"]],
        [{"sideEffects": null}, ["webhooks[0].sideEffects must specify one of None, NoneOnDryRun"]],
        [{"sideEffects": "Some", "reinvocationPolicy": "Always"}, ["webhooks[0].sideEffects supported", "webhooks[0].reinvocationPolicy supported"]],
        [{"timeoutSeconds": 31}, ["webhooks[0].timeoutSeconds the timeout value"]],
        [{"clientConfig": {"url": "https://a"}}, ["webhooks[0].clientConfig exactly one"]],
        [{"admissionReviewVersions": ["v2", "v2"]}, ["webhooks[0].admissionReviewVersions[1] duplicate", "webhooks[0].admissionReviewVersions must include"]],
        [{"objectSelector": {"matchExpressions": [{"key": "a", "operator": "In"}]}}, ["webhooks[0].objectSelector.matchExpressions[0].values"]],
        [{"rules": [{"operations": ["*", "GET"], "apiGroups": ["*"], "resources": ["pods/*", "pods/log", "*", "a"], "scope": "All"}]}, [
            "webhooks[0].rules[0].operations if '*'", "webhooks[0].rules[0].operations[1] supported", "webhooks[0].rules[0].apiVersions ",
            "webhooks[0].rules[0].resources[1] if 'pods/*' is present, must not specify pods/log", "webhooks[0].rules[0].resources if '*'",
            "webhooks[0].rules[0].scope supported"]],
        [{"matchConditions": [{"name": "a", "expression": "!authorizer.group('').resource('pods').namespace(request.namespace).check('get').allowed()"}]}, []],
        [{"matchConditions": [{"name": "a", "expression": "params.a == 1"}, {"name": "a", "expression": "request.name"}]}, [
            "webhooks[0].matchConditions[0].expression compilation failed: ERROR: <input>:1:1: undeclared reference to 'params'",
            "webhooks[0].matchConditions[1].expression must evaluate to bool but got string", "webhooks[0].matchConditions[1].name "]]
    ]"#,
    );
}

#[test]
fn validating_policies_are_validated() {
    check(
        &policy::VALIDATING,
        validating_policy(),
        r#"[
        [{"matchConstraints": null, "validations": null}, ["spec.matchConstraints ", "spec.validations validations or", "spec.auditAnnotations validations or"]],
        [{"paramKind": {"apiVersion": "a/b/c", "kind": "A_"}}, ["spec.paramKind.apiVersion unexpected", "spec.paramKind.kind may have mixed case"]],
        [{"validations": [{"expression": "object.("}]}, ["spec.validations[0].expression compilation failed: ERROR: <input>:1:8: Syntax error"]],
        [{"validations": [{"expression": "object.a", "messageExpression": "1", "message": "a\nb", "reason": "No"}]}, [
            "spec.validations[0].expression must evaluate to bool but got dyn", "spec.validations[0].messageExpression must evaluate to string but got int",
            "spec.validations[0].message must not contain", "spec.validations[0].reason supported"]],
        [{"paramKind": {"apiVersion": "v1", "kind": "ConfigMap"},
          "variables": [{"name": "a", "expression": "int(params.data.max)"}, {"name": "b", "expression": "variables.a > 1"}],
          "validations": [{"expression": "variables.b && authorizer.requestResource.check('get').allowed()", "messageExpression": "'in ' + namespaceObject.metadata.name"}],
          "auditAnnotations": [{"key": "k", "valueExpression": "null"}]}, []],
        [{"variables": [{"name": "in", "expression": "variables.b"}, {"name": "b", "expression": " "}]}, [
            "spec.variables[0].name must be a valid CEL identifier", "spec.variables[0].expression compilation failed: ERROR: <input>:1:10: undefined field 'b'",
            "spec.variables[1].expression expression is not specified"]],
        [{"auditAnnotations": [{"key": "k", "valueExpression": "1"}, {"key": "k", "valueExpression": "''"}]}, [
            "spec.auditAnnotations[0].valueExpression must evaluate to one of [string null_type] but got int", "spec.auditAnnotations[1].key "]]
    ]"#,
    );
}

#[test]
fn mutating_policies_are_validated() {
    let apply = "Object{metadata: Object.metadata{labels: {'a': 'b'}}, spec: Object.spec{replicas: object.spec.replicas + 1}}";
    let spec = json!({
        "matchConstraints": {"resourceRules": [rule()]}, "reinvocationPolicy": "Never",
        "mutations": [{"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": apply}}],
    });
    check(
        &policy::MUTATING,
        spec,
        r#"[
        [{"mutations": null, "reinvocationPolicy": null}, ["spec.mutations mutations must", "spec.reinvocationPolicy "]],
        [{"mutations": [{"patchType": "JSONPatch", "jsonPatch": {"expression":
            "[JSONPatch{op: 'add', path: '/a/' + jsonpatch.escapeKey('b/c'), value: 1}, JSONPatch{op: 'remove', path: '/d'}]"}}]}, []],
        [{"mutations": [{"patchType": "JSONPatch", "jsonPatch": {"expression": "Object{}"}, "applyConfiguration": {}}]}, [
            "spec.mutations[0].jsonPatch.expression must evaluate to list(JSONPatch) but got Object", "spec.mutations[0].applyConfiguration must not be"]],
        [{"mutations": [{"patchType": "JSONPatch"}, {"patchType": "Merge"}]}, ["spec.mutations[0].jsonPatch must be", "spec.mutations[1].patchType supported"]],
        [{"matchConstraints": {"resourceRules": [{"operations": ["DELETE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]}]}}, [
            "spec.matchConstraints.resourceRules.operations supported"]]
    ]"#,
    );
}

#[test]
fn bindings_are_validated() {
    check(
        &binding::VALIDATING,
        json!({"policyName": "p", "validationActions": ["Deny"]}),
        r#"[
        [{"policyName": null, "validationActions": null}, ["spec.policyName ", "spec.validationActions "]],
        [{"validationActions": ["Deny", "Warn", "Warn"]}, ["spec.validationActions[2] ", "spec.validationActions must not contain both"]]
    ]"#,
    );
    check(
        &binding::MUTATING,
        json!({"policyName": "p"}),
        r#"[
        [{"paramRef": {}}, ["spec.paramRef one of name or selector", "spec.paramRef.parameterNotFoundAction "]],
        [{"paramRef": {"name": "a", "selector": {}, "parameterNotFoundAction": "Deny"}}, ["spec.paramRef.name name and", "spec.paramRef.selector name and"]],
        [{"matchResources": {"matchPolicy": "Close"}}, ["spec.matchResources.matchPolicy supported"]]
    ]"#,
    );
}

#[test]
fn a_policy_keeps_its_status_and_counts_changes_of_its_spec() {
    let kind = policy::VALIDATING.to_kind();
    let mut old = object(&policy::VALIDATING, validating_policy());
    old["metadata"]["name"] = json!("a.static.k8s.io");
    let warnings = strategy::create(&kind, &mut old, &context()).unwrap();
    assert!(warnings[0].contains("are reserved"), "{warnings:?}");
    let mut new = old.clone();
    new["spec"]["failurePolicy"] = json!("Ignore");
    new["metadata"]["labels"] = json!({"a": "b"});
    new["status"] = json!({"observedGeneration": 1});
    let mut through_status = new.clone();
    strategy::update(&kind, &old, &mut new, &context()).unwrap();
    assert_eq!(
        (&new["metadata"]["generation"], &new["status"]),
        (&json!(2), &json!({}))
    );
    strategy::update_status(&kind, &old, &mut through_status, &context()).unwrap();
    old["status"] = json!({"observedGeneration": 1});
    assert_eq!(through_status, old);
    through_status["status"]["typeChecking"] = json!({"expressionWarnings": [{"warning": "w"}]});
    let errors = (policy::VALIDATING.hooks.validate_status)(&old, &through_status);
    messages(
        "status",
        errors,
        &["status.typeChecking.expressionWarnings[0].fieldRef"],
    );
}

#[test]
fn table_cells() {
    let params = json!({"paramKind": {"apiVersion": "v1", "kind": "ConfigMap"}});
    for (row, part, expected) in [
        (&webhook::VALIDATING, hook(), json!([1])),
        (
            &policy::VALIDATING,
            validating_policy(),
            json!([1, "<unset>"]),
        ),
        (&policy::MUTATING, params, json!([0, "v1/ConfigMap"])),
        (
            &binding::MUTATING,
            json!({"policyName": "p", "paramRef": {"name": "c"}}),
            json!(["p", "*/c"]),
        ),
    ] {
        let cells = (row.hooks.cells)(&object(row, part), 0);
        assert_eq!(json!(cells[1..cells.len() - 1]), expected);
    }
}
