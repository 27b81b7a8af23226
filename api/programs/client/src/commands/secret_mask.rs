//! Masks the Secrets in an answer of a route that sends their values, for a command without `--show-secrets`.

use anyhow::{Context, Result};
use kinds::catalog::Catalog;
use kinds::mask;
use protocol::Received;
use serde::de::DeserializeOwned;
use serde_json::Value;
use types::json::text;

/// The fields in which an answer has an object, or a part of one, beside that object's `key`.
const OBJECTS: [&str; 4] = ["object", "recorded", "wanted", "patch"];

/// It masks the received text, from which JSON and YAML are printed, and decodes that again. Earlier changes to the message are lost.
pub fn masked<T: DeserializeOwned>(answer: &Received<T>) -> Result<Received<T>> {
    let mut value = serde_json::to_value(answer).context("failed to mask Secrets")?;
    mask_below(&mut value);
    serde_json::from_value(value).context("failed to mask Secrets")
}

/// For a whole object of any kind.
pub fn mask_object(object: &mut Value) {
    if object["apiVersion"] == "v1" && object["kind"] == "Secret" {
        mask::pair("secrets", Some(object), None);
    }
}

/// It does not search inside objects and diffs, whose content users choose.
fn mask_below(part: &mut Value) {
    let resource = text(&part["key"]["resource"]).to_owned();
    items(part).for_each(mask_below);

    for (name, field) in part.as_object_mut().into_iter().flatten() {
        match name.as_str() {
            "diff" => items(field).for_each(|line| mask_line(&resource, line)),
            "apply" => items(field).for_each(mask_object),
            name if OBJECTS.contains(&name) => mask::pair(&resource, Some(field), None),
            _ => mask_below(field),
        }
    }
}

fn mask_line(resource: &str, line: &mut Value) {
    let catalog = Catalog::builtin();
    let Some(kind) = catalog.by_resource(resource) else {
        return;
    };

    let path = text(&line["path"]).to_owned();
    for side in ["from", "to"] {
        // The server's own masks tell that a value has changed.
        if let Some(value) = line.get_mut(side).filter(|it| !mask::is_mask(text(it))) {
            mask::at_path(kind, &path, value);
        }
    }
}

fn items(list: &mut Value) -> impl Iterator<Item = &mut Value> {
    list.as_array_mut().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::RestoreResult;
    use serde_json::json;

    #[test]
    fn a_mirrors_answer_loses_only_the_values_of_secrets() {
        let answer = |value: &str| {
            let secret = json!({"apiVersion": "v1", "kind": "Secret", "data": {"a": value}});
            let wrapper = json!({"kind": "Wrapper", "spec": {"apiVersion": "v1", "kind": "Secret", "data": {"a": "eA=="}}});
            let key = |resource| json!({"resource": resource, "namespace": "shop", "name": "db"});
            json!({
                "unknownToThisRelease": 1,
                "items": [
                    {"key": key("secrets"), "diff": [{"path": "data", "from": null, "to": {"a": value}}]},
                    {"key": key("configmaps"), "diff": [{"path": "data.a", "from": "x", "to": "y"}]},
                ],
                "manifests": {
                    "apply": [secret, wrapper],
                    "patches": [{"key": key("secrets"), "patch": {"data": {"a": value}}}],
                    "source": {"steps": [{"key": key("secrets"), "recorded": secret, "wanted": secret}]},
                },
            })
        };

        let received: Received<RestoreResult> = serde_json::from_value(answer("eA==")).unwrap();
        let shown = masked(&received).unwrap();
        assert_eq!(json!(shown), answer("***"));
        assert_eq!(shown.items.as_ref().unwrap()[0].diff[0].to["a"], "***");
    }
}
