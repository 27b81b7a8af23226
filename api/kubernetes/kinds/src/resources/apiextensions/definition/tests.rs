//! Definitions through decoding and the strategy.

use super::*;
use crate::resources::recorded::{context, decoded};
use crate::resources::strategy;
use ::schema::decode::{Body, FieldValidation, decode};
use types::error::StatusError;

const SCHEMA: &str = "spec.validation.openAPIV3Schema";

/// A valid definition, changed by a merge patch of the whole and one of its version.
fn widgets(whole: &Value, version: &Value) -> Value {
    let mut first = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
    json_patch::merge(&mut first, version);
    let mut crd = json!({"metadata": {"name": "widgets.example.com"}, "spec": {
        "group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"}, "versions": [first],
    }});
    json_patch::merge(&mut crd, whole);
    decoded(&KIND.to_kind(), crd)
}

fn created() -> Value {
    let mut crd = widgets(&json!({}), &json!({}));
    strategy::create(&KIND.to_kind(), &mut crd, &context()).unwrap();
    crd
}

#[track_caller]
fn assert_causes(result: Result<Vec<String>, StatusError>, expected: &[String]) {
    let details = result.err().map_or_default(|error| error.details);
    let line = |cause: &Value| {
        format!("{}: {}", text(&cause["field"]), text(&cause["message"])).replace(SCHEMA, "")
    };
    let found: Vec<String> = items(&details["causes"]).iter().map(line).collect();
    let fits = |(found, expected): (&String, &String)| {
        let (start, end) = expected.split_once('…').unwrap_or((expected, ""));
        found.starts_with(start) && found.contains(end)
    };
    assert!(
        found.len() == expected.len() && found.iter().zip(expected).all(fits),
        "{found:#?}\nexpected {expected:#?}"
    );
}

/// Rows of a patch of the definition, a patch of its version, and the starts of the causes.
const DEFINITIONS: &str = r#"[
[{}, {}, []],
[{"metadata": {"name": "other"}}, {}, ["metadata.name: …must be spec.names.plural"]],
[{"metadata": {"name": "widgets.example"}, "spec": {"group": "example", "scope": "Global"}}, {}, ["spec.group: …at least one dot", "spec.scope: Unsupported value"]],
[{"spec": {"names": {"listKind": "Widget", "shortNames": ["W"]}}}, {}, ["spec.names.listKind: …may not be the same", "spec.names.shortNames[0]: …a DNS-1035 label"]],
[{"spec": {"preserveUnknownFields": true}}, {}, ["spec.preserveUnknownFields: …cannot set to true"]],
[{"metadata": {"name": "widgets.x.k8s.io"}, "spec": {"group": "x.k8s.io"}}, {}, ["metadata.annotations[api-approved.kubernetes.io]: Required value"]],
[{"metadata": {"name": "widgets.k8s.io", "annotations": {"api-approved.kubernetes.io": "yes"}}, "spec": {"group": "k8s.io"}}, {}, ["metadata.annotations…either a URL"]],
[{"metadata": {"name": "widgets.k8s.io", "annotations": {"api-approved.kubernetes.io": "unapproved, a test"}}, "spec": {"group": "k8s.io"}}, {}, []],
[{}, {"storage": false, "schema": null}, ["spec.versions[0].schema.openAPIV3Schema: Required", "spec.versions: …exactly one version", "status.storedVersions: …at least one"]],
[{}, {"deprecationWarning": "old"}, ["spec.versions[0].deprecationWarning: …only be set for deprecated"]],
[{}, {"subresources": {"scale": {"specReplicasPath": ".status.a", "labelSelectorPath": "a"}}}, ["spec.subresources.scale.specReplicasPath: …under .spec", "spec.subresources.scale.statusReplicasPath: Required", "spec.subresources.scale.labelSelectorPath: …starting with ."]],
[{}, {"additionalPrinterColumns": [{"name": "A", "type": "text", "format": "x"}]}, ["spec.additionalPrinterColumns[0].type: …boolean,date", "spec.additionalPrinterColumns[0].format", "spec.additionalPrinterColumns[0].JSONPath: Required"]],
[{}, {"schema": {"openAPIV3Schema": {"properties": {"a": {"type": "string"}, "b": {"type": "number"}}}}, "selectableFields": [{"jsonPath": ".a"}, {"jsonPath": ".a"}, {"jsonPath": ".b"}, {"jsonPath": ".c"}]}, ["spec.selectableFields[1].jsonPath: Duplicate", "spec.selectableFields[2].jsonPath: …of type string", "spec.selectableFields[3].jsonPath: …not refer to a valid field"]],
[{}, {"subresources": {"status": {}}, "schema": {"openAPIV3Schema": {"minProperties": 1}}}, [": …allowed at the root of the schema"]],
[{}, {"schema": {"openAPIV3Schema": {"anyOf": [{"properties": {"a": {}}}]}}}, [".properties[a]: Required value: because it is defined in .anyOf[0].properties[a]"]],
[{}, {"schema": {"openAPIV3Schema": {"properties": {"metadata": {"type": "object", "required": ["labels"]}}}}}, [".properties[metadata]: Forbidden"]],
[{}, {"schema": {"openAPIV3Schema": {"properties": {"kind": {"type": "string", "default": "A"}}}}}, [".properties[kind].default: Forbidden: must not be set in top-level kind"]],
[{"spec": {"conversion": {"strategy": "Webhook"}}}, {}, ["spec.conversion.webhookClientConfig: Required", "spec.conversion.conversionReviewVersions: Required"]],
[{"spec": {"conversion": {"strategy": "None", "webhook": {"conversionReviewVersions": ["v1"]}}}}, {}, ["spec.conversion.conversionReviewVersions: Forbidden"]],
[{"spec": {"conversion": {"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v2"], "clientConfig": {"url": "http://a/?b"}}}}}, {}, ["spec.conversion.webhookClientConfig.url: …'https'", "spec.conversion.webhookClientConfig.url: …query", "spec.conversion.conversionReviewVersions: …one of v1, v1beta1"]],
[{"spec": {"conversion": {"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": {"caBundle": "Cg==", "service": {"name": "a", "path": "/a//b"}}}}}}, {}, ["spec.conversion.webhookClientConfig.service.namespace: Required", "spec.conversion.webhookClientConfig.service.path: …segment[1] may not be empty"]]
]"#;

#[test]
fn definitions_are_validated() {
    let rows: Vec<(Value, Value, Vec<String>)> = serde_json::from_str(DEFINITIONS).unwrap();
    for (whole, version, expected) in rows {
        assert_causes(
            strategy::create(&KIND.to_kind(), &mut widgets(&whole, &version), &context()),
            &expected,
        );
    }
}

/// Rows of the schema of property `a`, and the starts of the causes below its path.
const PROPERTIES: &str = r##"[
[{"x-kubernetes-int-or-string": true, "anyOf": [{"type": "integer"}, {"type": "string"}]}, []],
[{"x-kubernetes-int-or-string": true, "allOf": [{"anyOf": [{"type": "integer"}, {"type": "string"}]}]}, []],
[{"description": "no type"}, [".type: Required value: must not be empty for specified object fields"]],
[{"type": "text"}, [".type: Unsupported value"]],
[{"type": "array"}, [".items: Required value: must be specified"]],
[{"type": "array", "items": [{"type": "string"}], "uniqueItems": true}, [".items: Forbidden", ".uniqueItems: Forbidden"]],
[{"$ref": "#/a"}, [".$ref: Forbidden: $ref is not supported"]],
[{"type": "string", "pattern": "("}, [".pattern: …missing closing )"]],
[{"type": "string", "oneOf": [{"type": "string", "default": "a"}]}, [".oneOf[0].default: Forbidden: must be undefined", ".oneOf[0].type: Forbidden: must be empty"]],
[{"type": "object", "properties": {"b": {"type": "string"}}, "additionalProperties": false}, [".additionalProperties: …mutual exclusive"]],
[{"type": "object", "x-kubernetes-preserve-unknown-fields": false, "x-kubernetes-map-type": "set"}, [".x-kubernetes-preserve-unknown-fields: …true or undefined", ".x-kubernetes-map-type: Unsupported"]],
[{"type": "object", "x-kubernetes-embedded-resource": true}, [".properties: Required"]],
[{"type": "string", "x-kubernetes-list-type": "set"}, [".type: …must be array"]],
[{"type": "array", "items": {"type": "object"}, "x-kubernetes-list-type": "set"}, [".items.x-kubernetes-map-type: …must be atomic"]],
[{"type": "array", "items": {"type": "object"}, "x-kubernetes-list-type": "map"}, [".x-kubernetes-list-map-keys: Required"]],
[{"type": "array", "items": {"type": "object", "properties": {"k": {"type": "string"}}}, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k", "l"]}, [".x-kubernetes-list-map-keys: …names of item properties", ".items.properties[k].default: Required"]],
[{"type": "integer", "minimum": 1, "default": 0}, [".default: Invalid value: 0:  in body should be greater than or equal to 1"]],
[{"type": "integer", "default": 0, "x-kubernetes-validations": [{"rule": "self > 0"}]}, [".default: …failed rule: self > 0"]],
[{"type": "object", "default": {"b": 1}}, [".default: …must not have unknown fields"]],
[{"type": "object", "x-kubernetes-embedded-resource": true, "x-kubernetes-preserve-unknown-fields": true, "default": {"kind": "A"}}, [".default.apiVersion: Required"]],
[{"type": "object", "x-kubernetes-embedded-resource": true, "properties": {"metadata": {"type": "object", "default": {"name": "a/b"}}}}, [".properties[metadata].default: …must result in valid metadata"]]
]"##;

#[test]
fn schemas_are_validated() {
    let rows: Vec<(Value, Vec<String>)> = serde_json::from_str(PROPERTIES).unwrap();
    for (property, expected) in rows {
        let version = json!({"schema": {"openAPIV3Schema": {"properties": {"a": property}}}});
        let expected: Vec<String> = expected
            .iter()
            .map(|cause| format!(".properties[a]{cause}"))
            .collect();
        assert_causes(
            strategy::create(
                &KIND.to_kind(),
                &mut widgets(&json!({}), &version),
                &context(),
            ),
            &expected,
        );
    }
}

#[test]
fn updates_record_stored_versions_and_keep_immutable_fields() {
    let mut old = created();
    assert_eq!(
        old["spec"]["names"],
        json!({"kind": "Widget", "plural": "widgets", "singular": "widget", "listKind": "WidgetList"})
    );
    let update = |old: &Value, patch: Value| {
        let mut new = old.clone();
        json_patch::merge(&mut new, &patch);
        (
            strategy::update(&KIND.to_kind(), old, &mut new, &context()),
            new,
        )
    };
    let version = |name: &str, type_: &str| json!({"name": name, "storage": name == "v2", "schema": {"openAPIV3Schema": {"type": type_}}});
    let (result, new) = update(
        &old,
        json!({"spec": {"versions": [version("v1", "object"), version("v2", "object")]}}),
    );
    assert_eq!(result, Ok(Vec::new()));
    assert_eq!(
        (
            &new["status"]["storedVersions"],
            &new["metadata"]["generation"]
        ),
        (&json!(["v1", "v2"]), &json!(2))
    );
    assert_causes(update(&old, json!({"spec": {"scope": "Cluster"}})).0, &[]);

    old["status"]["conditions"] = json!([{"type": "Established", "status": "True"}]);
    let webhook = json!({"conversionReviewVersions": ["v1"], "clientConfig": {"url": "https://a", "caBundle": "Cg=="}});
    let rows = [
        (
            json!({"versions": [version("v2", "object")]}),
            "status.storedVersions[0]: …missing from spec.versions",
        ),
        (
            json!({"versions": [version("v1", "object"), version("v2", "string")]}),
            "spec.versions[1].schema.openAPIV3Schema.type: ",
        ),
        (json!({"scope": "Cluster"}), "spec.scope: …immutable"),
        (json!({"group": "example.org"}), "spec.group: …immutable"),
        (
            json!({"conversion": {"strategy": "Webhook", "webhook": webhook}}),
            "spec.conversion.webhookClientConfig.caBundle: ",
        ),
    ];
    for (spec, expected) in rows {
        assert_causes(
            update(&old, json!({"spec": spec})).0,
            &[expected.to_owned()],
        );
    }
}

#[test]
fn deletion_adds_a_finalizer_that_updates_accept() {
    let mut crd = created();
    assert!(
        KIND.to_kind()
            .strategy
            .hold_for_contents(&mut crd, "2026-01-02T03:04:05Z")
    );
    assert_eq!(crd["metadata"]["finalizers"], json!([CLEANUP_FINALIZER]));
    assert_eq!(
        conditions::find(&crd["status"], "Terminating").unwrap()["reason"],
        "InstanceDeletionPending"
    );
    assert_eq!(
        strategy::update_status(&KIND.to_kind(), &crd, &mut crd.clone(), &context()),
        Ok(Vec::new())
    );
}

#[test]
fn unrecognized_formats_get_a_warning() {
    let properties = json!({"a": {"type": "string", "format": "url"}, "b": {"type": "integer", "format": "int32"}});
    let mut crd = widgets(
        &json!({}),
        &json!({"schema": {"openAPIV3Schema": {"properties": properties}}}),
    );
    assert_eq!(
        strategy::create(&KIND.to_kind(), &mut crd, &context()).unwrap(),
        ["unrecognized format \"url\""]
    );
    assert_eq!(schema::format_warnings(Some(&crd), &crd), [""; 0]);
}

#[test]
fn nested_schemas_are_decoded_faithfully() {
    let read = |schema: &str| {
        let body =
            format!(r#"{{"spec":{{"versions":[{{"schema":{{"openAPIV3Schema":{schema}}}}}]}}}}"#);
        let (crd, _) = decode(
            KIND.to_kind().schema(),
            Body::Json(body.as_bytes()),
            FieldValidation::Warn,
        )?;
        Ok::<_, StatusError>(crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"].to_string())
    };
    let same = |schema| (schema, schema);
    let rows = [
        same(r#"{"items":{"maximum":9223372036854775807,"minimum":0,"multipleOf":0.1}}"#),
        same(
            r#"{"additionalProperties":false,"default":{"a":[0,false,null]},"enum":["",0,null],"maxItems":0}"#,
        ),
        same(r#"{"dependencies":{"a":["b"],"c":{"type":"string"}},"items":[{"type":"string"}]}"#),
        (
            r#"{"additionalProperties":{"maximum":1e3,"nullable":false,"unknown":1}}"#,
            r#"{"additionalProperties":{"maximum":1000}}"#,
        ),
    ];
    for (given, expected) in rows {
        assert_eq!(read(given).unwrap(), expected);
    }
    let deep = format!("{}{{}}{}", r#"{"items":"#.repeat(200), "}".repeat(200));
    let refused = [
        (r#"{"items":{"type":1}}"#, "cannot unmarshal number"),
        (
            r#"{"additionalProperties":1}"#,
            "boolean or JSON schema expected",
        ),
        (&deep, "nested more than 100 levels"),
    ];
    for (given, expected) in refused {
        assert!(
            read(given).unwrap_err().message.contains(expected),
            "{expected}"
        );
    }
}
