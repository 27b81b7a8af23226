//! CustomResourceDefinition: its defaults, the part of its status that writes maintain, and its deletion.
//! [`crate::custom`] makes the resource that it defines.

mod conversion;
mod defaults;
mod keywords;
mod restore;
mod schema;
mod structure;
#[cfg(test)]
mod tests;
mod validation;
mod version;

use crate::kind::column::CREATION_TIMESTAMP;
use crate::kind::{Column, Context, Hooks, KindRow, Subresource};
use crate::resources::strategy::{count_generation, keep_status};
use crate::table::{NAME, name};
use serde_json::{Value, json};
use std::borrow::Cow;
use types::conditions::{self, Condition};
use types::json::{ensure_list, items, object_at, set_default, set_default_zero, text};

/// Holds a deleted definition until its objects are gone.
pub const CLEANUP_FINALIZER: &str = "customresourcecleanup.apiextensions.k8s.io";

pub static KIND: KindRow = KindRow {
    group: "apiextensions.k8s.io",
    kind: "CustomResourceDefinition",
    plural: "customresourcedefinitions",
    singular: "customresourcedefinition",
    short_names: &["crd", "crds"],
    categories: &["api-extensions"],
    namespaced: false,
    subresources: &[Subresource::Status],
    schema: "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinition",
    columns: COLUMNS,
    unconditional_update: false,
    generation: true,
    hooks: Hooks {
        default,
        prepare_create,
        prepare_update,
        validate_create: |crd| validation::validate(None, crd),
        validate_update: |old, new| validation::validate(Some(old), new),
        validate_status: |_, new| validation::validate_status(new),
        warnings: schema::format_warnings,
        cells: |crd, _| vec![name(crd), crd["metadata"]["creationTimestamp"].clone()],
        hold_for_contents,
        restore: &restore::Restore,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    Column {
        name: Cow::Borrowed("Created At"),
        type_: Cow::Borrowed("date"),
        format: Cow::Borrowed(""),
        description: Cow::Borrowed(CREATION_TIMESTAMP),
        priority: 0,
    },
];

fn default(crd: &mut Value) {
    if let Some(spec) = object_at(crd, "spec") {
        set_default(spec, "conversion", json!({"strategy": "None"}));
    }
    if let Some(Value::Object(names)) = crd.pointer_mut("/spec/names") {
        let kind = names.get("kind").map_or_default(text).to_owned();
        if !kind.is_empty() {
            set_default_zero(names, "singular", kind.to_lowercase());
            set_default_zero(names, "listKind", format!("{kind}List"));
        }
    }
    if let Some(Value::Object(service)) =
        crd.pointer_mut("/spec/conversion/webhook/clientConfig/service")
    {
        set_default(service, "port", 443);
    }
    if items(&crd["status"]["storedVersions"]).is_empty() {
        record_storage_version(crd);
    }
}

fn prepare_create(crd: &mut Value, _: &Context) {
    crd["status"] = json!({"conditions": null, "acceptedNames": {"plural": "", "kind": ""}, "storedVersions": null});
    record_storage_version(crd);
}

fn prepare_update(old: &Value, new: &mut Value, _: &Context) {
    keep_status(old, new);
    count_generation(old, new, old["spec"] != new["spec"]);
    record_storage_version(new);
}

/// Adds the storage version to `status.storedVersions`, which lists the versions that objects may be stored in.
fn record_storage_version(crd: &mut Value) {
    let storage = items(&crd["spec"]["versions"])
        .iter()
        .find(|version| version["storage"] == true);
    if let Some(name) = storage.map(|version| version["name"].clone()) {
        add_once(&mut crd["status"]["storedVersions"], name);
    }
}

fn hold_for_contents(crd: &mut Value, now: &str) -> bool {
    add_once(&mut crd["metadata"]["finalizers"], json!(CLEANUP_FINALIZER));
    let message =
        "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon";
    let terminating = Condition::new("Terminating", "True", "InstanceDeletionPending", message);
    conditions::set(&mut crd["status"], &terminating, &Value::Null, now);
    true
}

fn add_once(list: &mut Value, item: Value) {
    let list = ensure_list(list);
    if !list.contains(&item) {
        list.push(item);
    }
}
