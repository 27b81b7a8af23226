//! Conversion of objects between the versions of a resource.
//!
//! An object's own `apiVersion` says where it starts, because objects stay in the version that they were written in when the storage
//! version changes. As with Kubernetes' conversion webhooks, a conversion can change no metadata but labels and annotations, so
//! `managedFields` entries keep the `apiVersion` that their manager used.

use super::handle::{Access, Kind};
use super::webhook::ConversionWebhook;
use schema::decode;
use serde::Deserialize;
use serde_json::{Value, json};
use std::borrow::Cow;
use std::sync::Arc;
use types::error::StatusError;

/// Gets an object, its version and the wanted version (`v1`, `v2`). The caller sets `apiVersion`.
type Convert = dyn Fn(Value, &str, &str) -> Result<Value, String> + Send + Sync;

/// How a resource's objects get from one version to another.
#[derive(Clone)]
pub enum Conversion {
    /// Only `apiVersion` changes.
    None,
    /// A pure function converts between any two versions. Its result is checked against the schema of the wanted version, and pruned.
    Function(Arc<Convert>),
    /// A custom resource's webhook converts.
    Webhook(Arc<ConversionWebhook>),
}

impl Conversion {
    pub fn function(
        convert: impl Fn(Value, &str, &str) -> Result<Value, String> + Send + Sync + 'static,
    ) -> Self {
        Self::Function(Arc::new(convert))
    }
}

impl Kind {
    /// False if a stored object's bytes can be served in this version as they are.
    pub fn needs_conversion(&self, stored: &[u8]) -> bool {
        #[derive(Deserialize)]
        struct TypeMeta<'a> {
            #[serde(borrow, rename = "apiVersion")]
            api_version: Cow<'a, str>,
        }
        if self.versions.len() == 1 && self.definition.is_none() {
            return self.alias.is_some();
        }
        // The store writes the type first, so most objects need not be parsed.
        let (kind, api_version) = (&self.kind, self.api_version());
        if stored
            .starts_with(format!(r#"{{"kind":"{kind}","apiVersion":"{api_version}","#).as_bytes())
        {
            return false;
        }
        match serde_json::from_slice::<TypeMeta>(stored) {
            Ok(object) => !self.has_api_version(&object.api_version),
            Err(_) => self.version() != self.storage_version,
        }
    }

    /// Converts stored objects to this version, in order. Fails with 500 if any of them cannot be converted.
    pub fn convert(&self, objects: Vec<Value>) -> Result<Vec<Value>, StatusError> {
        objects
            .into_iter()
            .map(|object| self.from_storage(object))
            .collect()
    }

    /// Converts a stored object to this version. One without an `apiVersion` is taken to be in the storage version.
    pub fn from_storage(&self, object: Value) -> Result<Value, StatusError> {
        if let Some(alias) = &self.alias {
            return Ok((alias.from_stored)(object));
        }
        if self.definition.is_some() {
            return self.read_custom(object);
        }
        if self.versions.len() == 1 {
            return Ok(object);
        }
        let source = match object["apiVersion"].as_str() {
            None => self.storage(),
            Some(stored) => self.in_api_version(stored).ok_or_else(|| {
                failed(
                    &object["metadata"],
                    stored,
                    self,
                    "the resource has no such version",
                )
            })?,
        };
        source.convert_to(self, object)
    }

    /// Converts an object of this version to the storage version.
    pub fn to_storage(&self, object: Value) -> Result<Value, StatusError> {
        if let Some(alias) = &self.alias {
            return Ok((alias.to_stored)(object));
        }
        match self.access() {
            Access::Pinned => Ok(object),
            Access::Catalog | Access::Request(_) => self.convert_to(&self.storage(), object),
        }
    }

    /// Converts an object of this version to `target`, another version of the same resource.
    pub fn convert_to(&self, target: &Self, mut object: Value) -> Result<Value, StatusError> {
        if self.version() == target.version() {
            return Ok(object);
        }
        if self.definition.is_some() {
            return target.convert_custom(&self.api_version(), object);
        }
        let metadata = object["metadata"].clone();
        let fail = |cause: &str| failed(&metadata, &self.api_version(), target, cause);
        if let Conversion::Function(convert) = &self.conversion {
            object =
                convert(object, self.version(), target.version()).map_err(|cause| fail(&cause))?;
        }
        let Some(fields) = object.as_object_mut() else {
            return Err(fail("the result is not an object"));
        };
        fields.insert("kind".into(), json!(target.kind));
        fields.insert("apiVersion".into(), json!(target.api_version()));
        if let Conversion::Function(_) = &self.conversion {
            return target
                .finish_conversion(metadata.clone(), object)
                .map_err(|cause| fail(&cause));
        }
        Ok(object)
    }

    /// Prunes an object that was converted to this version, and gives it the `metadata` that it had.
    pub(crate) fn finish_conversion(
        &self,
        metadata: Value,
        object: Value,
    ) -> Result<Value, String> {
        let mut object = decode::convert(self.schema(), object)?.value;
        object["metadata"] = with_labels_and_annotations(metadata, &object["metadata"]);
        Ok(object)
    }
}

fn with_labels_and_annotations(mut original: Value, converted: &Value) -> Value {
    if let Some(fields) = original.as_object_mut() {
        for name in ["labels", "annotations"] {
            match converted.get(name) {
                Some(value) => fields.insert(name.into(), value.clone()),
                None => fields.shift_remove(name),
            };
        }
    }
    original
}

fn failed(metadata: &Value, from: &str, target: &Kind, cause: &str) -> StatusError {
    let name = metadata["name"].as_str().unwrap_or_default();
    StatusError::internal(&format!(
        "failed to convert {} {name:?} from {from} to {}: {cause}",
        target.kind,
        target.api_version()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kind::Resource;
    use crate::testing::example;

    fn v1(conversion: Conversion) -> Kind {
        let resource = Resource {
            conversion,
            ..example::widgets()
        };
        Kind::new(resource).unwrap().in_version("v1").unwrap()
    }

    fn widget(version: &str, spec: Value) -> Value {
        let entry = json!({"manager": "a", "apiVersion": "example.com/v1"});
        json!({"kind": "Widget", "apiVersion": format!("example.com/{version}"), "metadata": {"name": "a", "managedFields": [entry]}, "spec": spec})
    }

    #[test]
    fn a_function_converts_both_ways_and_managed_fields_keep_their_version() {
        let kind = example::widget("v1");
        let (old, new) = (
            widget("v1", json!({"size": 3})),
            widget("v2", json!({"replicas": 3})),
        );
        assert_eq!(kind.to_storage(old.clone()).as_ref(), Ok(&new));
        // The first was stored while v1 was the storage version.
        assert_eq!(
            kind.convert(vec![old.clone(), new]),
            Ok(vec![old.clone(), old])
        );
    }

    #[test]
    fn without_a_function_only_the_api_version_changes() {
        let spec = json!({"size": 3});
        assert_eq!(
            v1(Conversion::None).to_storage(widget("v1", spec.clone())),
            Ok(widget("v2", spec))
        );
    }

    #[test]
    fn a_function_changes_no_metadata_but_labels_and_annotations() {
        let kind = v1(Conversion::function(|_, _, _| {
            Ok(json!({"metadata": {"name": "b", "labels": {"a": "1"}}, "spec": {"unknown": 1}}))
        }));
        let mut expected = widget("v2", json!({}));
        expected["metadata"]["labels"] = json!({"a": "1"});
        assert_eq!(kind.to_storage(widget("v1", json!({}))), Ok(expected));
    }

    #[test]
    fn failures_name_the_object_and_both_versions() {
        let rows = [
            ("v2", Err("no".to_owned()), "no"),
            ("v2", Ok(json!(1)), "the result is not an object"),
            (
                "v2",
                Ok(json!({"spec": 1})),
                "json: cannot unmarshal number into Go struct field Widget.spec of type Widget.spec",
            ),
            ("v0", Ok(json!({})), "the resource has no such version"),
        ];
        for (stored, result, cause) in rows {
            let kind = v1(Conversion::function(move |_, _, _| result.clone()));
            let expected = format!(
                "failed to convert Widget \"a\" from example.com/{stored} to example.com/v1: {cause}"
            );
            assert_eq!(
                kind.convert(vec![widget(stored, json!({}))]),
                Err(StatusError::internal(&expected))
            );
        }
    }

    #[test]
    fn stored_bytes_need_conversion_only_to_another_version() {
        for (stored, wanted, expected) in [
            ("v1", "v1", false),
            ("v2", "v2", false),
            ("v1", "v2", true),
            ("v2", "v1", true),
        ] {
            let bytes = widget(stored, json!({})).to_string();
            assert_eq!(
                example::widget(wanted).needs_conversion(bytes.as_bytes()),
                expected,
                "{stored} {wanted}"
            );
        }
    }
}
