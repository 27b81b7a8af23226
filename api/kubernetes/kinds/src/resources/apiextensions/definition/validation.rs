//! Validates a CustomResourceDefinition: its names, its list of versions, its stored versions, and what an update may change.

use super::{conversion, version};
use crate::resources::apiextensions::names;
use crate::resources::checks::Findings;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::conditions;
use types::error::FieldError;
use types::json::{items, text};

const APPROVAL: &str = "api-approved.kubernetes.io";
const APPROVAL_URL: &str = "https://github.com/kubernetes/enhancements/pull/1111";

/// `old` is None for a create.
pub(super) fn validate(old: Option<&Value>, crd: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    let (name, spec) = (text(&crd["metadata"]["name"]), &crd["spec"]);
    let expected = format!(
        "{}.{}",
        text(&spec["names"]["plural"]),
        text(&spec["group"])
    );
    if old.is_none() && !name.is_empty() && name != expected {
        found.invalid(
            "metadata.name",
            name,
            r#"must be spec.names.plural+"."+spec.group"#,
        );
    }
    validate_group(text(&spec["group"]), &mut found);
    found.one_of("spec.scope", &spec["scope"], &["Cluster", "Namespaced"]);
    let old_versions = old.map(|old| items(&old["spec"]["versions"]));
    let versions =
        version::Versions::new(items(&spec["versions"]), old_versions.unwrap_or_default());
    versions.validate_each(&mut found);
    validate_version_list(items(&spec["versions"]), &mut found);
    for key in ["plural", "singular", "kind", "listKind"] {
        if text(&spec["names"][key]).is_empty() {
            found.required(format!("spec.names.{key}"), "");
        }
    }
    names::validate(&spec["names"], "spec.names", &mut found);
    versions.validate_shared(&mut found);
    let established = old.filter(|old| is_established(old));
    conversion::validate(
        &spec["conversion"],
        established.map(|old| &old["spec"]["conversion"]),
        &mut found,
    );
    let immutable = [
        (established, "/spec/scope"),
        (established, "/spec/names/kind"),
        (old, "/spec/group"),
        (old, "/spec/names/plural"),
    ];
    for (old, pointer) in immutable {
        if let (Some(old), Some(new)) = (
            old.and_then(|old| old.pointer(pointer)),
            crd.pointer(pointer),
        ) {
            found.immutable(pointer[1..].replace('/', "."), old, new);
        }
    }
    found.extend(validate_status(crd));
    validate_stored_versions(crd, &mut found);
    validate_approval(old, crd, &mut found);
    if spec["preserveUnknownFields"] == true {
        let detail = "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead";
        found.invalid("spec.preserveUnknownFields", true, detail);
    }
    found.0
}

pub(super) fn validate_status(crd: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    names::validate(
        &crd["status"]["acceptedNames"],
        "status.acceptedNames",
        &mut found,
    );
    found.0
}

fn is_established(crd: &Value) -> bool {
    conditions::find(&crd["status"], "Established")
        .is_some_and(|condition| condition["status"] == "True")
}

fn validate_group(group: &str, found: &mut Findings) {
    let messages = types::names::subdomain(group);
    if group.is_empty() {
        found.required("spec.group", "");
    } else if !messages.is_empty() {
        found.invalid("spec.group", group, messages.join(","));
    } else if !group.contains('.') {
        found.invalid(
            "spec.group",
            group,
            "should be a domain with at least one dot",
        );
    }
}

fn validate_version_list(versions: &[Value], found: &mut Findings) {
    let summary = |version: &Value| json!({"Name": version["name"], "Served": version["served"], "Storage": version["storage"]});
    let shown = || Value::from_iter(versions.iter().map(summary));
    if version_names(versions).len() < versions.len() {
        found.invalid(
            "spec.versions",
            shown(),
            "must contain unique version names",
        );
    }
    if versions
        .iter()
        .filter(|version| version["storage"] == true)
        .count()
        != 1
    {
        found.invalid(
            "spec.versions",
            shown(),
            "must have exactly one version marked as storage version",
        );
    }
    if let Some(first) = versions
        .first()
        .map(|first| text(&first["name"]))
        .filter(|name| !name.is_empty())
    {
        names::check_label(first, "spec.version".to_owned(), found);
    }
}

fn version_names(versions: &[Value]) -> BTreeSet<&str> {
    versions
        .iter()
        .map(|version| text(&version["name"]))
        .collect()
}

fn validate_stored_versions(crd: &Value, found: &mut Findings) {
    let (path, stored) = ("status.storedVersions", &crd["status"]["storedVersions"]);
    if items(stored).is_empty() {
        found.invalid(
            path,
            stored.clone(),
            "must have at least one stored version",
        );
    }
    let defined = version_names(items(&crd["spec"]["versions"]));
    for (index, name) in items(stored).iter().map(text).enumerate() {
        if !defined.contains(name) {
            let detail = format!(
                "missing from spec.versions; {name} was previously a storage version, and must remain in spec.versions until a storage \
                 migration ensures no data remains persisted in {name} and removes {name} from status.storedVersions"
            );
            found.invalid(format!("{path}[{index}]"), name, detail);
        }
    }
}

/// The groups of the Kubernetes project need a link to their API review (KEP-2337).
fn validate_approval(old: Option<&Value>, crd: &Value, found: &mut Findings) {
    let group = format!(".{}", text(&crd["spec"]["group"]));
    let approval = &crd["metadata"]["annotations"][APPROVAL];
    let is_protected = group.ends_with(".k8s.io") || group.ends_with(".kubernetes.io");
    if !is_protected || old.is_some_and(|old| old["metadata"]["annotations"][APPROVAL] == *approval)
    {
        return;
    }
    let path = format!("metadata.annotations[{APPROVAL}]");
    let rule = format!("protected groups must have approval annotation {APPROVAL:?}");
    match text(approval) {
        "" => found.required(path, format!("{rule}, see {APPROVAL_URL}")),
        reason if reason.starts_with("unapproved") => {}
        link if url::Url::parse(link).is_ok_and(|url| url.has_host()) => {}
        other => {
            let detail = format!(
                "{rule} with either a URL or a reason starting with \"unapproved\", see {APPROVAL_URL}"
            );
            found.invalid(path, other, detail);
        }
    }
}
