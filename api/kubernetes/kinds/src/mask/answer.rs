//! Masks the Secrets in an answer of Reckon's own API, wherever it has an object or a diff beside that object's key.

use serde_json::Value;
use types::json::text;

use super::{at_path, is_mask, pair};
use crate::catalog::Catalog;

/// The fields in which an answer has an object, or a part of one.
const OBJECTS: [&str; 4] = ["object", "recorded", "wanted", "patch"];

/// For a whole object of any kind.
pub fn any_object(object: &mut Value) {
    if object["apiVersion"] == "v1" && object["kind"] == "Secret" {
        pair("secrets", Some(object), None);
    }
}

/// Masks an answer, or a part of one. It does not search inside objects and diffs, whose content users choose.
pub fn answer(part: &mut Value) {
    let resource = text(&part["key"]["resource"]).to_owned();
    items(part).for_each(answer);

    for (name, field) in part.as_object_mut().into_iter().flatten() {
        match name.as_str() {
            "diff" => items(field).for_each(|line| diff_line(&resource, line)),
            "apply" => items(field).for_each(any_object),
            name if OBJECTS.contains(&name) => pair(&resource, Some(field), None),
            _ => answer(field),
        }
    }
}

fn diff_line(resource: &str, line: &mut Value) {
    let catalog = Catalog::builtin();
    let Some(kind) = catalog.by_resource(resource) else {
        return;
    };

    let path = text(&line["path"]).to_owned();
    for side in ["from", "to"] {
        // The server's own masks tell that a value has changed.
        if let Some(value) = line.get_mut(side).filter(|it| !is_mask(text(it))) {
            at_path(kind, &path, value);
        }
    }
}

fn items(list: &mut Value) -> impl Iterator<Item = &mut Value> {
    list.as_array_mut().into_iter().flatten()
}
