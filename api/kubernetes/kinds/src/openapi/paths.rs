//! The `paths` of an OpenAPI document: each kind's operations, with their parameters and bodies.

use super::format::Format::{self, V2, V3};
use super::format::{META, reference};
use crate::kind::{Kind, Subresource, VirtualKind};
use schema::{Schema, SchemaSet};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

/// Custom kinds lack the last of each.
const MEDIA_TYPES: [&str; 3] = [
    "application/json",
    "application/yaml",
    "application/vnd.kubernetes.protobuf",
];
const PATCH_TYPES: [&str; 4] = [
    "application/apply-patch+yaml",
    "application/json-patch+json",
    "application/merge-patch+json",
    "application/strategic-merge-patch+json",
];
const LIST_PARAMETERS: [(&str, &str); 11] = [
    ("allowWatchBookmarks", "boolean"),
    ("continue", "string"),
    ("fieldSelector", "string"),
    ("labelSelector", "string"),
    ("limit", "integer"),
    ("resourceVersion", "string"),
    ("resourceVersionMatch", "string"),
    ("sendInitialEvents", "boolean"),
    ("shardSelector", "string"),
    ("timeoutSeconds", "integer"),
    ("watch", "boolean"),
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

/// A path that tells what the server has, such as `/apis/apps`.
#[derive(Clone, Debug)]
pub(super) struct Listing {
    /// The path without its slashes.
    pub name: String,
    operation: String,
    /// Empty if the response has none.
    schema: String,
}

impl Listing {
    /// `versions` has each group with each of its versions.
    pub fn all(versions: &BTreeSet<(&str, &str)>) -> Vec<Self> {
        let listing = |name: &str, operation: &str, schema: String| Self {
            name: name.to_owned(),
            operation: operation.to_owned(),
            schema,
        };
        let of_group = |group: &str| match group {
            "" => listing("api", "getCoreAPIVersions", format!("{META}.APIVersions")),
            _ => listing(
                &format!("apis/{group}"),
                &format!("get{}APIGroup", group_word(group)),
                format!("{META}.APIGroup"),
            ),
        };
        let of_version = |&(group, version): &(&str, &str)| {
            listing(
                &document_name(group, version),
                &format!("get{}{}APIResources", group_word(group), capital(version)),
                format!("{META}.APIResourceList"),
            )
        };
        let roots = [
            listing("apis", "getAPIVersions", format!("{META}.APIGroupList")),
            listing(
                "version",
                "getCodeVersion",
                "io.k8s.apimachinery.pkg.version.Info".to_owned(),
            ),
            listing(
                ".well-known/openid-configuration",
                "getServiceAccountIssuerOpenIDConfiguration",
                String::new(),
            ),
            listing(
                "openid/v1/jwks",
                "getServiceAccountIssuerOpenIDKeyset",
                String::new(),
            ),
        ];

        let groups = BTreeSet::from_iter(versions.iter().map(|(group, _)| *group));
        let groups = groups.into_iter().map(of_group);
        let versions = versions.iter().map(of_version);
        groups.chain(versions).chain(roots).collect()
    }
}

/// Collects paths, and the schemas that they refer to.
pub(super) struct Paths<'a> {
    format: Format,
    pub paths: Map<String, Value>,
    pub schemas: Vec<&'a Schema>,
}

/// What the operations of one path have in common.
#[derive(Clone, Copy)]
struct Target<'a, 'b> {
    group: &'b str,
    version: &'b str,
    /// The end of an operation's id: `NamespacedDeploymentStatus`.
    noun: &'b str,
    schema: &'a Schema,
    list: Option<&'a Schema>,
    is_custom: bool,
}

impl<'a> Paths<'a> {
    pub fn new(format: Format) -> Self {
        Self {
            format,
            paths: Map::new(),
            schemas: Vec::new(),
        }
    }

    pub fn add_kind(&mut self, kind: &'a Kind) {
        let (collection, noun) = collection(
            &kind.group,
            kind.version(),
            &kind.plural,
            &kind.kind,
            kind.namespaced,
        );
        let item = format!("{collection}/{{name}}");
        let target = Target {
            group: &kind.group,
            version: kind.version(),
            noun: &noun,
            schema: kind.schema(),
            list: kind.list_schema(),
            is_custom: kind.is_custom(),
        };
        for verb in &kind.verbs {
            match verb.as_str() {
                "list" | "create" | "deletecollection" => self.add(&collection, verb, target),
                _ => self.add(&item, verb, target),
            }
        }
        if kind.namespaced && kind.allows("list") {
            let path = format!(
                "/{}/{}",
                document_name(&kind.group, kind.version()),
                kind.plural
            );
            let noun = &format!("{}ForAllNamespaces", kind.kind);
            self.add(&path, "list", Target { noun, ..target });
        }
        for subresource in kind.subresources() {
            let path = format!("{item}/{}", subresource.name());
            let noun = &format!("{noun}{}", capital(subresource.name()));
            let other_kind = subresource.other_kind(&kind.kind);
            let schema = match other_kind {
                None => Some(kind.schema()),
                Some((group, version, name)) => SchemaSet::builtin().of_kind(group, version, name),
            };
            for verb in subresource.verbs() {
                match schema.filter(|_| *subresource != Subresource::Log) {
                    Some(schema) => self.add(
                        &path,
                        verb,
                        Target {
                            noun,
                            schema,
                            ..target
                        },
                    ),
                    None => self.add_stream(&path, verb, Target { noun, ..target }, other_kind),
                }
            }
        }
    }

    pub fn add_virtual(&mut self, kind: &VirtualKind) {
        let Some(schema) = SchemaSet::builtin().of_kind(kind.group, kind.version, kind.kind) else {
            return;
        };
        let (path, noun) = collection(
            kind.group,
            kind.version,
            kind.plural,
            kind.kind,
            kind.namespaced,
        );
        let target = Target {
            group: kind.group,
            version: kind.version,
            noun: &noun,
            schema,
            list: None,
            is_custom: false,
        };
        self.add(&path, "create", target);
    }

    pub fn add_listing(&mut self, listing: &Listing) {
        let mut operation = json!({"operationId": listing.operation});
        self.answers(
            &mut operation,
            SchemaSet::builtin().get(&listing.schema),
            &MEDIA_TYPES[..1],
        );
        self.insert(&format!("/{}/", listing.name), "get", operation);
    }

    fn add(&mut self, path: &str, verb: &str, target: Target<'a, '_>) {
        let meta = |name: &str| SchemaSet::builtin().get(&format!("{META}.{name}"));
        let own = Some(target.schema);
        let (method, action, word, parameters, sent, answer) = match verb {
            "get" => ("get", "get", "read", Vec::new(), None, own),
            "list" => (
                "get",
                "list",
                "list",
                LIST_PARAMETERS.to_vec(),
                None,
                target.list.or(own),
            ),
            "create" => (
                "post",
                "post",
                "create",
                WRITE_PARAMETERS.to_vec(),
                own,
                own,
            ),
            "update" => ("put", "put", "replace", WRITE_PARAMETERS.to_vec(), own, own),
            "patch" => (
                "patch",
                "patch",
                "patch",
                [&WRITE_PARAMETERS[..], &[("force", "boolean")]].concat(),
                meta("Patch"),
                own,
            ),
            "delete" => (
                "delete",
                "delete",
                "delete",
                DELETE_PARAMETERS.to_vec(),
                meta("DeleteOptions"),
                meta("Status"),
            ),
            "deletecollection" => {
                let parameters = [&LIST_PARAMETERS[..], &DELETE_PARAMETERS].concat();
                (
                    "delete",
                    verb,
                    "deleteCollection",
                    parameters,
                    meta("DeleteOptions"),
                    meta("Status"),
                )
            }
            _ => return,
        };
        let served =
            |types: &'static [&'static str]| &types[..types.len() - usize::from(target.is_custom)];
        let mut operation = target.operation(action, word);
        let mut parameters = Vec::from_iter(
            parameters
                .into_iter()
                .map(|(name, ty)| self.parameter(name, "query", ty)),
        );
        if let Some(sent) = sent {
            self.schemas.push(sent);
            let types = if verb == "patch" {
                served(&PATCH_TYPES)
            } else {
                &["*/*"]
            };
            match self.format {
                V2 => {
                    operation["consumes"] = json!(types);
                    parameters.push(
                        json!({"name": "body", "in": "body", "schema": reference(&sent.name, V2)}),
                    );
                }
                V3 => {
                    operation["requestBody"] =
                        json!({"content": contents(types, sent), "required": method != "delete"})
                }
            }
        }
        if !parameters.is_empty() {
            operation["parameters"] = parameters.into();
        }
        self.answers(&mut operation, answer, served(&MEDIA_TYPES));
        self.insert(path, method, operation);
    }

    /// A log or a connection, whose content has no schema. `options`: the group, version and kind of a connection's options.
    fn add_stream(
        &mut self,
        path: &str,
        verb: &str,
        target: Target<'a, '_>,
        options: Option<(&str, &str, &str)>,
    ) {
        let method = match verb {
            "create" => "post",
            "update" => "put",
            other => other,
        };
        let mut operation = target.operation("connect", &format!("connect{}", capital(method)));
        // kubectl takes any PATCH of a kind to decide whether the server validates that kind's fields.
        if let Some((group, version, kind)) = options {
            operation["x-kubernetes-group-version-kind"] =
                json!({"group": group, "version": version, "kind": kind});
        }
        self.answers(&mut operation, None, &[]);
        self.insert(path, method, operation);
    }

    fn answers(&mut self, operation: &mut Value, schema: Option<&'a Schema>, types: &[&str]) {
        let mut response = json!({"description": "OK"});
        match (schema, self.format) {
            (None, _) => {}
            (Some(schema), V2) => {
                operation["produces"] = json!(types);
                response["schema"] = reference(&schema.name, V2);
            }
            (Some(schema), V3) => response["content"] = contents(types, schema),
        }
        operation["responses"]["200"] = response;
        self.schemas.extend(schema);
    }

    fn insert(&mut self, path: &str, method: &str, operation: Value) {
        let names = ["name", "namespace"]
            .into_iter()
            .filter(|name| path.contains(&format!("{{{name}}}")));
        let parameters: Vec<Value> = names
            .map(|name| self.parameter(name, "path", "string"))
            .collect();
        let item = self.paths.entry(path).or_insert(Value::Null);
        item[method] = operation;
        // Go clients drop an empty list, so the document would change when they write it again.
        if !parameters.is_empty() {
            item["parameters"] = parameters.into();
        }
    }

    fn parameter(&self, name: &str, place: &str, ty: &str) -> Value {
        let mut parameter = match self.format {
            V2 => json!({"name": name, "in": place, "type": ty}),
            V3 => json!({"name": name, "in": place, "schema": {"type": ty}}),
        };
        if place == "path" {
            parameter["required"] = true.into();
        }
        parameter
    }
}

impl Target<'_, '_> {
    /// The id is like `patchAppsV1NamespacedDeploymentStatus`.
    fn operation(&self, action: &str, word: &str) -> Value {
        let (group, version, kind) = self.schema.gvk.clone().unwrap_or_default();
        let own_group = group_word(self.group);
        json!({
            "tags": [format!("{}{}_{}", own_group[..1].to_lowercase(), &own_group[1..], self.version)],
            "operationId": format!("{word}{own_group}{}{}", capital(self.version), self.noun),
            "x-kubernetes-action": action,
            "x-kubernetes-group-version-kind": {"group": group, "version": version, "kind": kind},
        })
    }
}

/// The path of a kind's collection, and the kind's part of an operation's id.
fn collection(
    group: &str,
    version: &str,
    plural: &str,
    kind: &str,
    namespaced: bool,
) -> (String, String) {
    let root = document_name(group, version);
    if namespaced {
        (
            format!("/{root}/namespaces/{{namespace}}/{plural}"),
            format!("Namespaced{kind}"),
        )
    } else {
        (format!("/{root}/{plural}"), kind.to_owned())
    }
}

/// `RbacAuthorization` for `rbac.authorization.k8s.io`. Never empty.
fn group_word(group: &str) -> String {
    let word: String = group
        .trim_end_matches(".k8s.io")
        .split(['.', '-'])
        .map(capital)
        .collect();
    if word.is_empty() {
        "Core".to_owned()
    } else {
        word
    }
}

fn capital(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or(String::new(), |first| {
        first.to_ascii_uppercase().to_string() + chars.as_str()
    })
}

fn contents(types: &[&str], schema: &Schema) -> Value {
    types
        .iter()
        .map(|media| (*media, json!({"schema": reference(&schema.name, V3)})))
        .collect()
}
