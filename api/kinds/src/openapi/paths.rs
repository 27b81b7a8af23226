//! The `paths` of an OpenAPI document: each kind's operations, with their parameters and bodies.

use super::format::Format::{self, V2, V3};
use super::format::{META, reference};
use crate::kind::{Kind, Subresource};
use crate::schema::{Schema, SchemaSet};
use serde_json::{Map, Value, json};

const MEDIA_TYPES: [&str; 2] = ["application/json", "application/yaml"];
const PATCH_TYPES: [&str; 4] = [
    "application/apply-patch+yaml",
    "application/json-patch+json",
    "application/merge-patch+json",
    "application/strategic-merge-patch+json",
];
const LIST_PARAMETERS: [(&str, &str); 9] = [
    ("allowWatchBookmarks", "boolean"),
    ("continue", "string"),
    ("fieldSelector", "string"),
    ("labelSelector", "string"),
    ("limit", "integer"),
    ("resourceVersion", "string"),
    ("resourceVersionMatch", "string"),
    ("sendInitialEvents", "boolean"),
    ("timeoutSeconds", "integer"),
];
const WRITE_PARAMETERS: [(&str, &str); 3] = [
    ("dryRun", "string"),
    ("fieldManager", "string"),
    ("fieldValidation", "string"),
];
const DELETE_PARAMETERS: [(&str, &str); 4] = [
    ("dryRun", "string"),
    ("gracePeriodSeconds", "integer"),
    ("orphanDependents", "boolean"),
    ("propagationPolicy", "string"),
];

/// `api/v1`, `apis/apps/v1`
pub(super) fn document_name(group: &str, version: &str) -> String {
    if group.is_empty() {
        format!("api/{version}")
    } else {
        format!("apis/{group}/{version}")
    }
}

/// The schema of a subresource's body, if it has one, and its methods.
pub(super) fn body_of(
    kind: &Kind,
    subresource: Subresource,
) -> (Option<&Schema>, &'static [&'static str]) {
    let builtin = |name| SchemaSet::builtin().get(name);
    match subresource {
        Subresource::Status
        | Subresource::Finalize
        | Subresource::Approval
        | Subresource::EphemeralContainers
        | Subresource::Resize => (Some(kind.schema()), &["get", "put", "patch"]),
        Subresource::Scale => (
            builtin("io.k8s.api.autoscaling.v1.Scale"),
            &["get", "put", "patch"],
        ),
        Subresource::Binding => (builtin("io.k8s.api.core.v1.Binding"), &["post"]),
        Subresource::Eviction => (builtin("io.k8s.api.policy.v1.Eviction"), &["post"]),
        Subresource::Token => (
            builtin("io.k8s.api.authentication.v1.TokenRequest"),
            &["post"],
        ),
        _ => (None, &["get"]),
    }
}

pub(super) fn paths(kinds: &[Kind], format: Format) -> Value {
    let mut paths = Map::new();
    for kind in kinds {
        let root = format!("/{}", document_name(&kind.group, kind.version()));
        let (all, one) = (
            format!("{root}/{}", kind.plural),
            format!("{root}/namespaces/{{namespace}}/{}", kind.plural),
        );
        let collection = if kind.namespaced { one } else { all.clone() };
        let has = |verb: &str| kind.allows(verb);
        let name = kind.schema().name.as_str();
        let list = kind.list_schema().map_or(name, |list| &list.name);
        let own = Target {
            kind,
            schema: Some(kind.schema()),
            subresource: "",
        };
        let mut operations = Map::new();
        for (verb, method, action, schema, parameters) in [
            ("list", "get", "list", list, &LIST_PARAMETERS[..]),
            ("create", "post", "post", name, &WRITE_PARAMETERS[..]),
            (
                "deletecollection",
                "delete",
                "deletecollection",
                "",
                &LIST_PARAMETERS[..],
            ),
        ] {
            if has(verb) {
                operations.insert(
                    method.into(),
                    own.operation(action, schema, parameters, format),
                );
            }
        }
        insert(
            &mut paths,
            format,
            collection.clone(),
            operations,
            kind.namespaced,
            false,
        );
        if kind.namespaced && has("list") {
            let list = own.operation("list", list, &LIST_PARAMETERS, format);
            insert(
                &mut paths,
                format,
                all,
                Map::from_iter([("get".to_owned(), list)]),
                false,
                false,
            );
        }
        let mut operations = Map::new();
        for (verb, method, action, parameters) in [
            ("get", "get", "get", &[][..]),
            ("update", "put", "put", &WRITE_PARAMETERS[..]),
            ("patch", "patch", "patch", &WRITE_PARAMETERS[..]),
            ("delete", "delete", "delete", &DELETE_PARAMETERS[..]),
        ] {
            if has(verb) {
                operations.insert(
                    method.into(),
                    own.operation(action, name, parameters, format),
                );
            }
        }
        let item = format!("{collection}/{{name}}");
        insert(
            &mut paths,
            format,
            item.clone(),
            operations,
            kind.namespaced,
            true,
        );
        for subresource in kind.subresources() {
            let (schema, methods) = body_of(kind, *subresource);
            let target = Target {
                kind,
                schema,
                subresource: subresource.name(),
            };
            let body = schema.map_or("", |schema| &schema.name);
            let operation = |method: &&str| {
                let parameters = if *method == "get" {
                    &[][..]
                } else {
                    &WRITE_PARAMETERS[..]
                };
                (
                    (*method).to_owned(),
                    target.operation(method, body, parameters, format),
                )
            };
            let operations = methods.iter().map(operation).collect();
            insert(
                &mut paths,
                format,
                format!("{item}/{}", subresource.name()),
                operations,
                kind.namespaced,
                true,
            );
        }
    }
    Value::Object(paths)
}

fn insert(
    paths: &mut Map<String, Value>,
    format: Format,
    path: String,
    mut operations: Map<String, Value>,
    namespaced: bool,
    named: bool,
) {
    if operations.is_empty() {
        return;
    }
    let in_path = [("name", named), ("namespace", namespaced)]
        .into_iter()
        .filter(|(_, there)| *there);
    let in_path = in_path.map(|(name, _)| match format {
        V2 => json!({"name": name, "in": "path", "required": true, "type": "string"}),
        V3 => json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}}),
    });
    operations.insert("parameters".into(), in_path.collect());
    paths.insert(path, Value::Object(operations));
}

struct Target<'a> {
    kind: &'a Kind,
    schema: Option<&'a Schema>,
    subresource: &'a str,
}

impl Target<'_> {
    /// `body` is the schema of what goes in and comes out; empty for a Status.
    fn operation(
        &self,
        action: &str,
        body: &str,
        parameters: &[(&str, &str)],
        format: Format,
    ) -> Value {
        let gvk = self.schema.and_then(|schema| schema.gvk.clone());
        let (group, version, kind) = gvk.unwrap_or_else(|| {
            (
                self.kind.group.clone(),
                self.kind.version().to_owned(),
                self.kind.kind.clone(),
            )
        });
        let query = |(name, typ): &(&str, &str)| match format {
            V2 => json!({"name": name, "in": "query", "type": typ, "uniqueItems": true}),
            V3 => {
                json!({"name": name, "in": "query", "schema": {"type": typ, "uniqueItems": true}})
            }
        };
        let mut parameters: Vec<Value> = parameters.iter().map(query).collect();
        if action == "patch" {
            parameters.push(query(&("force", "boolean")));
        }
        let answer = if body.is_empty() || action == "delete" {
            format!("{META}.Status")
        } else {
            body.to_owned()
        };
        let sent = match action {
            "post" | "put" => Some(body.to_owned()),
            "patch" => Some(format!("{META}.Patch")),
            "delete" | "deletecollection" => Some(format!("{META}.DeleteOptions")),
            _ => None,
        };
        let mut operation = json!({"tags": [self.tag()], "operationId": self.id(action)});
        match format {
            V2 => {
                let body = |schema: &String| json!({"name": "body", "in": "body", "schema": reference(schema, V2)});
                parameters.extend(sent.as_ref().map(body));
                operation["consumes"] = if action == "patch" {
                    json!(PATCH_TYPES)
                } else {
                    json!(["*/*"])
                };
                operation["produces"] = json!(MEDIA_TYPES);
                operation["responses"] =
                    json!({"200": {"description": "OK", "schema": reference(&answer, V2)}});
            }
            V3 => {
                if let Some(sent) = &sent {
                    let types: &[&str] = if action == "patch" {
                        &PATCH_TYPES
                    } else {
                        &["*/*"]
                    };
                    operation["requestBody"] = json!({"content": contents(types, sent), "required": !action.starts_with("delete")});
                }
                operation["responses"] = json!({"200": {"description": "OK", "content": contents(&MEDIA_TYPES, &answer)}});
            }
        }
        operation["parameters"] = Value::Array(parameters);
        operation["x-kubernetes-action"] = json!(action);
        operation["x-kubernetes-group-version-kind"] =
            json!({"group": group, "version": version, "kind": kind});
        operation
    }

    /// `apps_v1`
    fn tag(&self) -> String {
        let group = self
            .kind
            .group
            .split('.')
            .next()
            .filter(|group| !group.is_empty())
            .unwrap_or("core");
        format!("{group}_{}", self.kind.version())
    }

    /// `patchAppsV1NamespacedDeploymentStatus`
    fn id(&self, action: &str) -> String {
        let verb = match action {
            "get" => "read",
            "post" => "create",
            "put" => "replace",
            "deletecollection" => "deleteCollection",
            other => other,
        };
        let namespaced = if self.kind.namespaced {
            "Namespaced"
        } else {
            ""
        };
        let camel = |text: &str| text.split('_').map(capital).collect::<String>();
        format!(
            "{verb}{}{namespaced}{}{}",
            camel(&self.tag()),
            self.kind.kind,
            capital(self.subresource)
        )
    }
}

fn capital(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or(String::new(), |first| {
        first.to_ascii_uppercase().to_string() + chars.as_str()
    })
}

fn contents(types: &[&str], schema: &str) -> Value {
    types
        .iter()
        .map(|media| {
            (
                (*media).to_owned(),
                json!({"schema": reference(schema, V3)}),
            )
        })
        .collect::<Map<_, _>>()
        .into()
}
