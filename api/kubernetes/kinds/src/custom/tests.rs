//! Custom resources through decoding, patches and the strategy.

mod rules;

use super::*;
use crate::kind::Kind;
use crate::patch::PatchType;
use crate::patch::apply::{Apply, apply};
use crate::resources::apiextensions::definition;
use crate::resources::recorded::{context, decoded};
use crate::resources::{scale, strategy as steps};
use crate::selector::FieldSelector;
use encoding::yaml;
use schema::decode::{Body, FieldValidation, decode};
use schema::defaults;
use serde_json::json;
use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;
use types::error::StatusError;

const WIDGETS: &str = r#"
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Cluster
  names: {plural: widgets, kind: Widget, listKind: Widgets}
  versions:
  - name: v1
    served: true
    storage: true
    subresources:
      status: {}
      scale: {specReplicasPath: .spec.scale.count, statusReplicasPath: .status.count, labelSelectorPath: .status.selector}
    selectableFields: [{jsonPath: .spec.size}]
    additionalPrinterColumns:
    - {name: Size, type: integer, jsonPath: .spec.size}
    - {name: Tags, type: string, jsonPath: .spec.tags}
    - {name: Wrong, type: boolean, jsonPath: .spec.size}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              size: {type: integer, maximum: 10, default: 1}
              tags: {type: array, items: {type: string}, x-kubernetes-list-type: set}
              scale: {type: object, properties: {count: {type: integer}}}
              template: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
          status:
            type: object
            default: {count: 0}
            properties: {count: {type: integer}, selector: {type: string}}
"#;

fn installed(crd: Value) -> Result<Value, StatusError> {
    let kind = definition::KIND.to_kind();
    let body = crd.to_string();
    let (crd, _) = decode(
        kind.schema(),
        Body::Json(body.as_bytes()),
        FieldValidation::Strict,
    )?;
    let mut crd = decoded(&kind, crd);
    steps::create(&kind, &mut crd, &context())?;
    Ok(crd)
}

/// The definition of widgets, with a merge patch of its version.
fn widgets_with(version: Value) -> Value {
    let mut crd = yaml::parse(WIDGETS.as_bytes()).unwrap().0;
    json_patch::merge(&mut crd["spec"]["versions"][0], &version);
    installed(crd).unwrap()
}

fn kind_of(crd: &Value) -> Kind {
    Kind::new(to_resource(crd).unwrap()).unwrap()
}

fn widgets() -> Kind {
    kind_of(&widgets_with(json!({})))
}

fn widget(patch: &Value) -> Value {
    let mut object = json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w"}, "spec": {}});
    json_patch::merge(&mut object, patch);
    object
}

fn create(
    kind: &Kind,
    object: &Value,
    validation: FieldValidation,
) -> Result<(Value, Vec<String>), StatusError> {
    let (mut object, mut warnings) = decode(
        kind.schema(),
        Body::Json(object.to_string().as_bytes()),
        validation,
    )?;
    defaults::default(kind.schema(), &mut object);
    warnings.extend(steps::create(kind, &mut object, &context())?);
    Ok((object, warnings))
}

fn stored(kind: &Kind, patch: Value) -> Value {
    create(kind, &widget(&patch), FieldValidation::Strict)
        .unwrap()
        .0
}

#[test]
fn a_definition_becomes_a_resource_under_its_accepted_names() {
    let mut crd = widgets_with(json!({}));
    let kind = kind_of(&crd);
    assert_eq!(
        (kind.resource().as_str(), kind.namespaced),
        ("example.com/widgets", false)
    );
    assert_eq!(kind.list_schema().unwrap().name, "com.example.v1.Widgets");
    assert_eq!(
        kind.subresources(),
        [Subresource::Status, Subresource::Scale]
    );
    crd["status"]["acceptedNames"] =
        json!({"plural": "widgets", "kind": "Widget", "shortNames": ["wd"]});
    assert_eq!(kind_of(&crd).short_names, ["wd"]);
    assert_eq!(
        PatchType::Strategic.check(kind.schema()).unwrap_err().code,
        415
    );
}

#[test]
fn a_create_is_pruned_and_defaulted() {
    let template = json!({"kind": "Pod", "apiVersion": "v1", "metadata": {"y": 1}, "free": 1});
    let sent = json!({"metadata": {"x": 1, "finalizers": ["a.b"]}, "spec": {"z": 1, "template": template}, "status": {"count": 3}});
    let (object, warnings) = create(&widgets(), &widget(&sent), FieldValidation::Warn).unwrap();
    assert_eq!(
        object["spec"].to_string(),
        r#"{"size":1,"template":{"apiVersion":"v1","free":1,"kind":"Pod","metadata":{}}}"#
    );
    assert_eq!(
        (&object["status"], &object["metadata"]["generation"]),
        (&json!({"count": 0}), &json!(1))
    );
    let unknown = ["metadata.x", "spec.z", "spec.template.metadata.y"]
        .map(|path| format!("unknown field {path:?}"));
    assert_eq!(warnings[..3], unknown);
    assert!(warnings[3].contains("prefer a domain-qualified finalizer name including a path"));
}

#[test]
fn bad_objects_are_refused() {
    let template = |metadata: Value| json!({"spec": {"template": {"apiVersion": "v1", "kind": "Pod", "metadata": metadata}}});
    let rows = [
        (
            json!({"spec": {"z": 1}}),
            400,
            "strict decoding error: unknown field \"spec.z\"",
        ),
        (json!({"kind": null}), 400, "Object 'Kind' is missing"),
        (
            json!({"apiVersion": "example.com/v2"}),
            400,
            "does not match the expected API version",
        ),
        (
            json!({"metadata": {"labels": {"a": 1}}}),
            400,
            "cannot unmarshal number",
        ),
        (
            json!({"kind": "Gadget"}),
            422,
            "kind: Invalid value: \"Gadget\": must be Widget",
        ),
        (
            json!({"spec": {"size": "1"}}),
            422,
            "spec.size in body must be of type integer",
        ),
        (
            json!({"spec": {"tags": ["a", "a"]}}),
            422,
            "spec.tags[1]: Duplicate value",
        ),
        (
            json!({"spec": {"scale": {"count": -1}}}),
            422,
            ".spec.scale.count: Invalid value: -1: should be a non-negative integer",
        ),
        (
            json!({"spec": {"template": {"kind": "Pod"}}}),
            422,
            "spec.template.apiVersion: Required value",
        ),
        (
            template(json!({"name": "a/b"})),
            422,
            "spec.template.metadata.name: Invalid value",
        ),
        (
            template(json!({"name": 1})),
            400,
            "spec.template.metadata: Invalid value",
        ),
    ];
    let kind = widgets();
    for (patch, code, message) in rows {
        let error = create(&kind, &widget(&patch), FieldValidation::Strict).unwrap_err();
        assert!(
            error.code == code && error.message.contains(message),
            "{patch}: {error:?}"
        );
    }
}

#[test]
fn a_patch_cannot_change_the_kind() {
    let kind = widgets();
    let (old, body) = (stored(&kind, json!({})), br#"{"kind":"Gadget"}"#);
    let patched = crate::patch::patch(
        kind.schema(),
        PatchType::Merge,
        &old,
        body,
        FieldValidation::Warn,
    );
    assert!(patched.unwrap_err().message.ends_with("must be Widget"));
}

#[test]
fn the_status_subresource_separates_status_from_the_rest() {
    let (with, without) = (
        widgets(),
        kind_of(&widgets_with(json!({"subresources": null}))),
    );
    let (label, status) = (
        json!({"metadata": {"labels": {"a": "b"}}}),
        json!({"status": {"count": 2}}),
    );
    let all =
        json!({"metadata": {"labels": {"a": "b"}}, "spec": {"size": 2}, "status": {"count": 2}});
    let rows = [
        (&with, false, &label, json!([1, "b", 1, 0])),
        (&with, false, &status, json!([1, null, 1, 0])),
        (&with, false, &all, json!([2, "b", 2, 0])),
        (&with, true, &all, json!([1, null, 1, 2])),
        (&without, false, &status, json!([2, null, 1, 2])),
    ];
    for (kind, is_status, patch, expected) in rows {
        let old = stored(kind, json!({}));
        let mut new = old.clone();
        json_patch::merge(&mut new, patch);
        let update = if is_status {
            steps::update_status
        } else {
            steps::update
        };
        update(kind, &old, &mut new, &context()).unwrap();
        let metadata = &new["metadata"];
        assert_eq!(
            json!([
                metadata["generation"],
                metadata["labels"]["a"],
                new["spec"]["size"],
                new["status"]["count"]
            ]),
            expected
        );
    }
}

#[test]
fn an_object_that_a_newer_schema_refuses_can_still_be_updated() {
    let kind = widgets();
    let mut old = stored(&kind, json!({}));
    old["spec"] = json!({"size": 11, "tags": ["a", "a"]});
    for (size, is_accepted) in [(11, true), (12, false)] {
        let mut new = old.clone();
        new["spec"] = json!({"size": size, "tags": ["a", "a", "b"]});
        assert_eq!(
            steps::update(&kind, &old, &mut new, &context()).is_ok(),
            is_accepted
        );
    }
}

#[test]
fn stored_objects_follow_a_changed_schema() {
    let mut crd = widgets_with(json!({}));
    assert!(!kind_of(&crd).schema().normalizes_stored());
    crd["metadata"]["generation"] = json!(2);
    let kind = kind_of(&crd);
    let mut object = widget(&json!({"spec": {"removed": 1}}));
    assert!(kind.schema().normalize_stored(&mut object));
    assert_eq!(
        object,
        widget(&json!({"spec": {"size": 1}, "status": {"count": 0}}))
    );
    assert!(!kind.schema().normalize_stored(&mut object));
}

#[test]
fn scale_reads_and_writes_the_paths_of_the_definition() {
    let kind = widgets();
    let mut object = widget(&json!({"status": {"count": 2, "selector": "a=b"}}));
    assert!(
        scale::of(&kind, &object)
            .unwrap_err()
            .message
            .contains("\".spec.scale.count\" does not exist")
    );
    let mut asked = scale::before_patch(&kind, &object).unwrap();
    assert_eq!(asked["status"], json!({"replicas": 2, "selector": "a=b"}));
    asked["spec"]["replicas"] = json!(5);
    scale::apply(&kind, &asked, &mut object).unwrap();
    assert_eq!(object["spec"], json!({"scale": {"count": 5}}));
    assert_eq!(scale::of(&kind, &object), Ok(asked));
}

#[test]
fn columns_and_selectable_fields_read_the_object() {
    let kind = widgets();
    let object = widget(
        &json!({"metadata": {"creationTimestamp": "1970-01-01T00:00:00Z"}, "spec": {"size": 3, "tags": ["a"]}}),
    );
    assert_eq!(
        json!(kind.strategy.cells(&object, 5000)),
        json!(["w", 3, "[\"a\"]", null, "5s"])
    );
    let plain = kind_of(&widgets_with(
        json!({"additionalPrinterColumns": null, "selectableFields": null}),
    ));
    assert_eq!(plain.strategy.cells(&object, 5000), ["w", "5s"]);
    let selector = FieldSelector::parse("spec.size=3").unwrap();
    assert!(
        selector.check(&kind).is_ok()
            && selector.matches(|name| kind.strategy.field(&object, name))
    );
    assert_eq!(
        selector.check(&plain).unwrap_err().message,
        "field label not supported: spec.size"
    );
}

#[test]
fn server_side_apply_follows_the_schema() {
    let applied = |kind: &Kind, live: Option<&Value>, manager: &str, patch: Value| {
        let how = Apply {
            manager,
            force: false,
            subresource: "",
            now: "2026-01-02T03:04:05Z",
            validation: FieldValidation::Strict,
        };
        apply(kind, live, widget(&patch).to_string().as_bytes(), how).map(|(object, _)| object)
    };
    let kind = widgets();
    let first = applied(
        &kind,
        None,
        "a",
        json!({"spec": {"size": 2, "tags": ["x"]}}),
    )
    .unwrap();
    let second = applied(&kind, Some(&first), "b", json!({"spec": {"tags": ["y"]}})).unwrap();
    assert_eq!(second["spec"], json!({"size": 2, "tags": ["x", "y"]}));
    assert_eq!(
        applied(&kind, Some(&first), "b", json!({"spec": {"size": 3}}))
            .unwrap_err()
            .code,
        409
    );
    let error = applied(
        &kind,
        None,
        "a",
        json!({"spec": {"template": {"free": 1, "metadata": {"x": 1}}}}),
    )
    .unwrap_err();
    assert!(
        error
            .message
            .ends_with("): .spec.template.metadata.x: field not declared in schema"),
        "{error}"
    );
    for (subresources, is_owned) in [(json!({}), false), (json!(null), true)] {
        let kind = kind_of(&widgets_with(json!({"subresources": subresources})));
        let object = applied(&kind, None, "a", json!({"status": {"count": 1}})).unwrap();
        assert_eq!(
            object["metadata"]["managedFields"][0]["fieldsV1"]
                .get("f:status")
                .is_some(),
            is_owned
        );
    }
}

#[test]
fn a_deprecated_version_names_its_successor() {
    let kind = kind_of(&widgets_with(json!({"deprecated": true})));
    assert_eq!(
        kind.deprecation_warning(),
        Some("example.com/v1 Widget is deprecated")
    );
    let versions = json!([
        {"name": "v1alpha1", "deprecated": true, "deprecationWarning": "own"},
        {"name": "v1beta1", "deprecated": true},
        {"name": "v1", "served": true},
        {"name": "v2", "served": true, "deprecated": true},
    ]);
    let crd = json!({"spec": {"group": "a.io", "names": {"kind": "K"}, "versions": versions}});
    let found: Value = items(&versions)
        .iter()
        .map(|version| deprecation_warning(&crd, version))
        .collect();
    assert_eq!(
        found,
        json!([
            "own",
            "a.io/v1beta1 K is deprecated; use a.io/v1 K",
            null,
            "a.io/v2 K is deprecated"
        ])
    );
}

/// The YAML documents of each project's files, in order.
fn published_documents(manifests: &Path) -> Vec<String> {
    let list = |folder: &Path| {
        std::fs::read_dir(folder)
            .into_iter()
            .flatten()
            .map(|entry| entry.unwrap().path())
            .collect::<Vec<_>>()
    };
    let mut files: Vec<_> = list(manifests)
        .iter()
        .flat_map(|project| list(project))
        .collect();
    files.sort();
    let mut documents = Vec::new();
    for file in files {
        let mut content = String::new();
        match file.extension().and_then(|extension| extension.to_str()) {
            Some("yaml") => content = std::fs::read_to_string(&file).unwrap(),
            Some("gz") => {
                flate2::read::GzDecoder::new(std::fs::File::open(&file).unwrap())
                    .read_to_string(&mut content)
                    .unwrap();
            }
            _ => {}
        }
        documents.extend(content.split("\n---").map(str::to_owned));
    }
    documents
}

#[test]
fn published_definitions_and_their_objects_are_accepted() {
    let Some(manifests) = prerequisites::reference("manifests") else {
        return;
    };
    let documents = published_documents(&manifests);
    let is_of_kind = |document: &str, kind: &str| {
        document
            .lines()
            .any(|line| line.strip_prefix("kind: ") == Some(kind))
    };
    let parse = |document: &str| yaml::parse(document.as_bytes()).unwrap().0;
    let mut kinds = BTreeMap::new();
    for document in documents
        .iter()
        .filter(|document| is_of_kind(document, "CustomResourceDefinition"))
    {
        let crd = installed(parse(document)).unwrap_or_else(|error| panic!("{error}"));
        let kind = kind_of(&crd);
        for (version, own) in kind.all_versions().zip(items(&crd["spec"]["versions"])) {
            assert_eq!(
                version.columns().len(),
                1 + items(&own["additionalPrinterColumns"]).len().max(1),
                "{version:?}"
            );
        }
        kinds.insert(kind.resource(), kind);
    }
    let mut objects = 0;
    for kind in kinds.values() {
        for document in documents
            .iter()
            .filter(|document| is_of_kind(document, &kind.kind))
        {
            let mut object = parse(document);
            if let Some(version) = kind.in_api_version(text(&object["apiVersion"])) {
                object["metadata"]["namespace"] = json!(kind.namespaced.then_some("default"));
                create(&version, &object, FieldValidation::Strict)
                    .unwrap_or_else(|error| panic!("{error}"));
                objects += 1;
            }
        }
    }
    println!("{} definitions, {objects} objects", kinds.len());
    assert!(kinds.len() >= 100 && objects >= 20);
}
