//! The objects that a binding gives its policy as `params`.

use super::decoded::Decoded;
use crate::Overlay;
use eventstore::Key;
use kinds::catalog::Catalog;
use kinds::kind::{Kind, split_group};
use serde_json::Value;
use std::sync::Arc;
use types::json::text;
use types::selector::{LabelSelector, SelectorError};

/// The objects that one selector may match. The policy is evaluated once for each.
const MAX_PARAMS: usize = 1_000;

pub(super) struct ParamKind {
    api_version: String,
    kind: String,
}

pub(super) struct ParamRef {
    namespace: String,
    name: String,
    selector: Result<LabelSelector, SelectorError>,
    /// `parameterNotFoundAction: Allow`
    is_optional: bool,
}

impl ParamKind {
    pub fn of(param_kind: &Value) -> Option<Self> {
        (!param_kind.is_null()).then(|| Self {
            api_version: text(&param_kind["apiVersion"]).to_owned(),
            kind: text(&param_kind["kind"]).to_owned(),
        })
    }

    pub fn resolve<'a>(&self, catalog: &'a Catalog) -> Result<&'a Kind, String> {
        let ((group, version), kind) = (split_group(&self.api_version), &self.kind);
        catalog.by_kind(&self.api_version, kind).ok_or_else(|| {
            format!(
                "failed to find resource referenced by paramKind: '{group}/{version}, Kind={kind}'"
            )
        })
    }
}

impl ParamRef {
    pub fn of(reference: &Value) -> Option<Self> {
        (!reference.is_null()).then(|| Self {
            namespace: text(&reference["namespace"]).to_owned(),
            name: text(&reference["name"]).to_owned(),
            selector: LabelSelector::from_object(Some(&reference["selector"])),
            is_optional: reference["parameterNotFoundAction"] == "Allow",
        })
    }
}

/// One value for each evaluation: a single Null if the policy or the binding names no params. `namespace` is the request's.
pub(super) fn collect(
    kind: Option<&Kind>,
    reference: Option<&ParamRef>,
    namespace: &str,
    cluster: &Overlay,
    decoded: &Decoded,
) -> Result<Vec<Arc<Value>>, String> {
    let (Some(kind), Some(reference)) = (kind, reference) else {
        return Ok(vec![Arc::default()]);
    };
    let namespace = match (kind.namespaced, reference.namespace.as_str()) {
        (false, "") => Ok(""),
        (false, _) => {
            Err("paramRef.namespace must not be provided for a cluster-scoped `paramKind`")
        }
        (true, "") if namespace.is_empty() => Err(
            "cannot use namespaced paramRef in policy binding that matches cluster-scoped resources",
        ),
        (true, "") => Ok(namespace),
        (true, own) => Ok(own),
    }?;
    let found: Vec<_> = if reference.name.is_empty() {
        let selector = reference.selector.as_ref().map_err(ToString::to_string)?;
        let all = cluster.list(&kind.resource(), namespace);
        all.map(|object| (&object.key, decoded.get(object)))
            .filter(|(_, object)| selector.matches(&object["metadata"]["labels"]))
            .take(MAX_PARAMS + 1)
            .collect()
    } else {
        let key = Key::new(kind.resource(), namespace, reference.name.as_str());
        Vec::from_iter(
            cluster
                .get(&key)
                .map(|object| (&object.key, decoded.get(object))),
        )
    };
    match found.len() {
        0 if !reference.is_optional => {
            Err("no params found for policy binding with `Deny` parameterNotFoundAction".into())
        }
        0..=MAX_PARAMS => found
            .into_iter()
            .map(|(key, stored)| served(kind, key, stored, decoded))
            .collect(),
        _ => Err(format!(
            "paramRef.selector matches more than {MAX_PARAMS} objects"
        )),
    }
}

/// A stored object as a read in this version returns it.
fn served(
    kind: &Kind,
    key: &Key,
    stored: Arc<Value>,
    decoded: &Decoded,
) -> Result<Arc<Value>, String> {
    if let Some(open) = decoded
        .open_secret
        .as_ref()
        .filter(|_| key.resource == "secrets")
    {
        let mut secret = Value::clone(&stored);
        open(key, &mut secret).map_err(|error| error.message)?;
        return Ok(Arc::new(secret));
    }
    if !kind.converts() && !kind.schema().normalizes_stored() {
        return Ok(stored);
    }
    let (name, stored_as) = (&stored["metadata"]["name"], text(&stored["apiVersion"]));
    if kind.webhook().is_some() && stored_as != kind.api_version() {
        return Err(format!(
            "param {name} is stored as {stored_as}, and no conversion webhook is called for params; name that version in paramKind"
        ));
    }
    let converted = kind.from_storage(Value::clone(&stored));
    converted.map(Arc::new).map_err(|error| error.message)
}
