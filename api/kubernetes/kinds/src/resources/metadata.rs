//! The rules of `metadata`, the same for every kind: what a client may set, how it is checked, what an update may change.
//! Stamps (uid, resourceVersion, the times) are apply's: here they are only taken off, carried over and compared.

use super::checks::{Findings, NOT_NEGATIVE};
use super::formats::indexed;
use crate::kind::{Context, Kind, NameRule};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{entries, items, object_at, take_from, text};
use types::names;

/// Longest generated name (Kubernetes: `names.SimpleNameGenerator`).
const GENERATED_MAX: usize = 63;
const ANNOTATIONS_MAX_BYTES: usize = 256 << 10;
pub const STANDARD_FINALIZERS: &[&str] = &["kubernetes", "orphan", "foregroundDeletion"];

/// What the log stamps, or the start of a deletion sets. No client's word counts here.
const STAMPED: &[&str] = &[
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
];

/// Before a create: takes off what is stamped, starts the generation (of a kind that has none a client's number stays, as in
/// Kubernetes), makes a name out of `generateName`.
pub fn prepare_create(kind: &Kind, object: &mut Value, context: &Context) {
    let Some(metadata) = object_at(object, "metadata") else {
        return;
    };
    for key in STAMPED.iter().chain(&["resourceVersion", "selfLink"]) {
        metadata.shift_remove(*key);
    }
    if !kind.strategy.needs_uid() {
        metadata.shift_remove("uid");
    }
    if kind.generation {
        metadata.insert("generation".to_owned(), json!(1));
    }
    let named = metadata
        .get("name")
        .is_some_and(|name| !text(name).is_empty());
    let prefix = metadata.get("generateName").map_or_default(text).to_owned();
    if !named && !prefix.is_empty() {
        metadata.insert(
            "name".to_owned(),
            json!(generated_name(&prefix, &context.suffix)),
        );
    }
}

/// `web-` and `x7k2m` make `web-x7k2m`; a long prefix is cut.
pub fn generated_name(prefix: &str, suffix: &str) -> String {
    let mut end = prefix.len().min(GENERATED_MAX - names::SUFFIX_LEN);
    while !prefix.is_char_boundary(end) {
        end -= 1;
    }
    format!("{}{suffix}", &prefix[..end])
}

/// Before an update: what is stamped, and the generation, stays as it is. A uid that the client names is compared later.
pub fn prepare_update(old: &Value, new: &mut Value) {
    let old = &old["metadata"];
    let Some(metadata) = new.get_mut("metadata") else {
        return;
    };
    for key in STAMPED.iter().chain(&["generation", "selfLink"]) {
        take_from(old, metadata, key);
    }
    for key in ["uid", "namespace", "name"] {
        if text(&metadata[key]).is_empty() {
            take_from(old, metadata, key);
        }
    }
}

/// True while a create is validated: only a stored object has a creation time.
pub fn is_new(object: &Value) -> bool {
    object["metadata"]["creationTimestamp"].is_null()
}

pub fn validate(kind: &Kind, object: &Value) -> Vec<FieldError> {
    let rules = Rules {
        name: kind.name_rule,
        namespaced: kind.namespaced,
        finalizers_need_domain: !kind.is_custom() && kind.group != "apiextensions.k8s.io",
    };
    validate_by(rules, &object["metadata"])
}

/// The metadata of a resource that is embedded in a custom resource. It needs no name.
pub fn validate_embedded(metadata: &Value) -> Vec<FieldError> {
    let rules = Rules {
        name: NameRule::PathSegment,
        namespaced: !text(&metadata["namespace"]).is_empty(),
        finalizers_need_domain: false,
    };
    let mut errors = validate_by(rules, metadata);
    errors.retain(|error| error.path != "metadata.name" || !text(&metadata["name"]).is_empty());
    errors
}

/// What differs between kinds.
#[derive(Clone, Copy)]
struct Rules {
    name: NameRule,
    namespaced: bool,
    finalizers_need_domain: bool,
}

fn validate_by(rules: Rules, metadata: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    validate_name(rules, metadata, &mut found);
    if metadata["generation"]
        .as_i64()
        .is_some_and(|generation| generation < 0)
    {
        found.invalid(
            "metadata.generation",
            metadata["generation"].clone(),
            NOT_NEGATIVE,
        );
    }
    validate_labels(&metadata["labels"], "metadata.labels", &mut found);
    validate_annotations(&metadata["annotations"], "metadata.annotations", &mut found);
    validate_owners(&metadata["ownerReferences"], &mut found);
    validate_finalizers(rules, &metadata["finalizers"], &mut found);
    found.0
}

/// Besides `validate` of the new object.
pub fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let (old, new) = (&old["metadata"], &new["metadata"]);
    let mut found = Findings::new();
    if !old["deletionTimestamp"].is_null() {
        let had: Vec<&str> = items(&old["finalizers"]).iter().map(text).collect();
        let added: Vec<String> = items(&new["finalizers"])
            .iter()
            .map(text)
            .filter(|name| !had.contains(name))
            .map(|name| format!("{name:?}"))
            .collect();
        if !added.is_empty() {
            found.forbidden(
                "metadata.finalizers",
                format!(
                    "no new finalizers can be added if the object is being deleted, found new finalizers []string{{{}}}",
                    added.join(", ")
                ),
            );
        }
    }
    for key in ["name", "namespace"] {
        found.immutable(format!("metadata.{key}"), &old[key], &new[key]);
    }
    for key in ["uid", "deletionTimestamp", "deletionGracePeriodSeconds"] {
        // An object that was never stamped (a dry run, a test) has no uid to keep.
        if !(key == "uid" && old[key].is_null()) {
            found.declared_immutable(format!("metadata.{key}"), &old[key], &new[key]);
        }
    }
    found.0
}

pub fn validate_labels(labels: &Value, path: &str, found: &mut Findings) {
    for (key, value) in entries(labels) {
        found.all(path, key, names::qualified_name(key));
        found.all(path, text(value), names::label_value(text(value)));
    }
}

pub fn validate_annotations(annotations: &Value, path: &str, found: &mut Findings) {
    let mut bytes = 0;
    for (key, value) in entries(annotations) {
        // Upper case is allowed in the prefix here, and nowhere else.
        for message in names::qualified_name(&key.to_lowercase()) {
            found.invalid(path, key.as_str(), message);
        }
        bytes += key.len() + text(value).len();
    }
    if bytes > ANNOTATIONS_MAX_BYTES {
        found.too_long(path, ANNOTATIONS_MAX_BYTES);
    }
}

fn validate_name(rules: Rules, metadata: &Value, found: &mut Findings) {
    let prefix = text(&metadata["generateName"]);
    if !prefix.is_empty() {
        found.all(
            "metadata.generateName",
            prefix,
            object_name(rules.name, prefix, true),
        );
    }
    match text(&metadata["name"]) {
        "" => found.required("metadata.name", "name or generateName is required"),
        name => found.all("metadata.name", name, object_name(rules.name, name, false)),
    }
    match (rules.namespaced, text(&metadata["namespace"])) {
        (true, "") => found.required("metadata.namespace", ""),
        (true, namespace) => found.all("metadata.namespace", namespace, names::label(namespace)),
        (false, "") => {}
        (false, _) => found.forbidden("metadata.namespace", "not allowed on this type"),
    }
}

fn validate_owners(owners: &Value, found: &mut Findings) {
    let path = "metadata.ownerReferences";
    let mut controller: Option<String> = None;
    for (at, owner) in indexed(owners, path) {
        let version = text(&owner["apiVersion"]);
        if version.ends_with('/') {
            let why = "must be <group>/<version> or <version>";
            found.invalid(format!("{at}.apiVersion"), version, why);
        }
        found.requires_fields(&at, owner, &["apiVersion", "kind", "name", "uid"]);
        if version == "v1" && owner["kind"] == "Event" {
            let why = "/v1, Kind=Event is disallowed from being an owner";
            found.invalid(at, owner.clone(), why);
        }

        if owner["controller"] == true {
            let name = format!("{}/{}", text(&owner["kind"]), text(&owner["name"]));
            match &controller {
                None => controller = Some(name),
                Some(first) => found.invalid(
                    path,
                    owners.clone(),
                    format!(
                        "Only one reference can have Controller set to true. Found \"true\" in references for {first} and {name}"
                    ),
                ),
            }
        }
    }
}

fn validate_finalizers(rules: Rules, finalizers: &Value, found: &mut Findings) {
    let path = "metadata.finalizers";
    for (index, finalizer) in items(finalizers).iter().enumerate() {
        let name = text(finalizer);
        if !rules.finalizers_need_domain {
            found.all(path, name, names::qualified_name(name));
            continue;
        }
        let at = format!("{path}[{index}]");
        found.all(&at, name, names::qualified_name(name));
        if !name.contains('/') && !STANDARD_FINALIZERS.contains(&name) {
            found.invalid(
                at,
                name,
                "name is neither a standard finalizer name nor is it fully qualified",
            );
        }
    }
    let has = |name: &str| items(finalizers).iter().any(|finalizer| finalizer == name);
    if has("orphan") && has("foregroundDeletion") {
        found.invalid(
            path,
            finalizers.clone(),
            "finalizer orphan and foregroundDeletion cannot be both set",
        );
    }
}

/// The messages about an object's name. `prefix`: it is a `generateName`, which a suffix will follow.
fn object_name(rule: NameRule, name: &str, prefix: bool) -> Vec<String> {
    // A generated suffix starts with a letter or digit, so a trailing dash of a prefix is allowed.
    let masked = if prefix && name.ends_with('-') {
        format!("{}a", &name[..name.len() - 1])
    } else {
        name.to_owned()
    };
    match rule {
        NameRule::Subdomain => names::subdomain(&masked),
        NameRule::Label => names::label(&masked),
        NameRule::PathSegment => names::path_segment(name, prefix),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::recorded::messages;

    #[test]
    fn an_invalid_owner_is_named_by_its_index() {
        let owners = json!([
            {"apiVersion": "v1", "kind": "Pod", "name": "a", "uid": "1", "controller": true},
            {"kind": "Pod", "name": "b", "uid": "2"},
            {"apiVersion": "apps/", "kind": "Deployment", "name": "c", "uid": "3", "controller": true},
            {"apiVersion": "v1", "kind": "Event", "name": "d", "uid": "4"},
        ]);
        let mut found = Findings::new();
        validate_owners(&owners, &mut found);
        messages(
            "owners",
            found.0,
            &[
                "metadata.ownerReferences[1].apiVersion ",
                "metadata.ownerReferences[2].apiVersion must be <group>/<version> or <version>",
                "metadata.ownerReferences Only one reference can have Controller set to true. Found \"true\" in references for Pod/a and Deployment/c",
                "metadata.ownerReferences[3] /v1, Kind=Event is disallowed",
            ],
        );
    }

    #[test]
    fn prefixes_may_end_in_a_dash() {
        assert!(object_name(NameRule::Subdomain, "web-", true).is_empty());
        assert_eq!(object_name(NameRule::Subdomain, "web-", false).len(), 1);
        assert_eq!(
            object_name(NameRule::PathSegment, "a/b", false),
            ["may not contain '/'"]
        );
    }
}
