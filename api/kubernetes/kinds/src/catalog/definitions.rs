//! The fold of CustomResourceDefinitions into kinds.
//!
//! Compiling a definition is expensive, so a fold takes over every kind whose spec and accepted names are unchanged. Such a kind is the
//! same registration, and its watches go on.

use crate::custom;
use crate::kind::{Conversion, ConversionWebhook, Kind};
use eventstore::{Digest, Object, Text};
use serde_json::Value;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use types::conditions;

const NAME_FIELDS: [&str; 6] = [
    "plural",
    "singular",
    "shortNames",
    "kind",
    "listKind",
    "categories",
];

/// A set of compiled definitions, by name.
#[derive(Clone, Default)]
pub struct Definitions(BTreeMap<Text, Definition>);

#[derive(Clone)]
struct Definition {
    object: Arc<Object>,
    /// Of all that `kind` was compiled from.
    digest: Digest,
    is_established: bool,
    kind: Result<Kind, String>,
}

impl Definitions {
    /// Compiles the definitions that none of `known` has.
    pub fn fold(objects: &[Arc<Object>], known: &[&Self]) -> Self {
        let compiled = objects.iter().map(|object| {
            let name = &object.key.name;
            let known = Vec::from_iter(known.iter().filter_map(|set| set.0.get(name)));
            (name.clone(), Definition::new(object, &known))
        });
        Self(compiled.collect())
    }

    /// The kinds to serve.
    pub fn established(&self) -> impl Iterator<Item = &Kind> {
        let established = self.0.values().filter(|one| one.is_established);
        established.filter_map(|one| one.kind.as_ref().ok())
    }

    /// The kinds of all definitions. A restore writes custom resources without waiting for their definition to be established.
    pub fn all(&self) -> impl Iterator<Item = &Kind> {
        self.0.values().filter_map(|one| one.kind.as_ref().ok())
    }

    /// Why the established definition of this name has no kind.
    pub fn failure(&self, name: &str) -> Option<&str> {
        let definition = self.0.get(name).filter(|one| one.is_established)?;
        definition.kind.as_ref().err().map(String::as_str)
    }
}

impl Definition {
    fn new(object: &Arc<Object>, known: &[&Self]) -> Self {
        let is_same = |one: &&&Self| {
            Arc::ptr_eq(&one.object, object)
                || (one.object.revision() == object.revision() && one.object.bytes == object.bytes)
        };
        if let Some(same) = known.iter().find(is_same) {
            return (*same).clone();
        }
        let mut value = object.to_value();
        let is_established = conditions::find(&value["status"], "Established")
            .is_some_and(|condition| condition["status"] == "True");
        let names = if is_established {
            &value["status"]["acceptedNames"]
        } else {
            &value["spec"]["names"]
        };
        let present = NAME_FIELDS.iter().filter(|field| !names[field].is_null());
        let names = Value::from_iter(present.map(|field| (*field, names[field].clone())));
        if let Some(spec) = value["spec"].as_object_mut() {
            spec.insert("names".into(), names);
        }
        // Without a status, the names in the spec count.
        value["status"].take();
        // A patch may reorder fields that it does not change.
        value["spec"].sort_all_objects();
        let digest = Digest::of(&[
            object.uid().as_bytes(),
            value["metadata"]["generation"].to_string().as_bytes(),
            value["spec"].to_string().as_bytes(),
        ]);
        let unchanged = known.iter().find(|one| one.digest == digest);
        Self {
            object: object.clone(),
            digest,
            is_established,
            kind: unchanged.map_or_else(|| compile(object, &value), |one| one.kind.clone()),
        }
    }
}

fn compile(object: &Object, value: &Value) -> Result<Kind, String> {
    // Every server folds every definition, so a panic would take all custom resources from all of them.
    let resource = catch_unwind(AssertUnwindSafe(|| custom::to_resource(value)));
    let mut resource = resource.map_err(|_| "compiling it panicked".to_owned())??;
    if let Some(webhook) = ConversionWebhook::read(&value["spec"]["conversion"]) {
        resource.conversion = Conversion::Webhook(Arc::new(webhook));
    }
    resource.definition = Some(object.uid().to_string());
    Kind::new(resource).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Catalog;
    use eventstore::{Body, Key, Salt, Stamps, Time};
    use serde_json::json;
    use types::definition::DEFINITIONS;

    fn definition(name: &str) -> Value {
        let (plural, group) = name.split_once('.').unwrap();
        let names = json!({"plural": plural, "singular": "widget", "kind": "Widget", "listKind": "WidgetList"});
        let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
        json!({
            "metadata": {"name": name},
            "spec": {"group": group, "scope": "Namespaced", "names": names, "versions": [version]},
            "status": {"acceptedNames": names, "conditions": [{"type": "Established", "status": "True"}]},
        })
    }

    fn fold(value: &Value, revision: u64, known: &Definitions) -> Definitions {
        let stamps = Stamps {
            uid: Default::default(),
            revision,
            created: Time::from_s(0),
            deletion: None,
        };
        let key = Key::new(DEFINITIONS, "", value["metadata"]["name"].as_str().unwrap());
        let object = Object::stamp(key, &Body::cut(value).unwrap(), stamps, Salt::default());
        Definitions::fold(&[Arc::new(object)], &[known])
    }

    #[test]
    fn only_a_changed_spec_or_accepted_name_is_compiled_again() {
        let first = fold(
            &definition("widgets.example.com"),
            1,
            &Definitions::default(),
        );
        let kind = first.established().next().unwrap();
        for (parent, field, value, is_same) in [
            ("/metadata", "labels", json!({"a": "b"}), true),
            ("/status", "storedVersions", json!(["v1"]), true),
            ("/spec/names", "shortNames", json!(["taken"]), true),
            ("/status/acceptedNames", "shortNames", json!(["wg"]), false),
            ("/spec/versions/0", "served", json!(false), false),
        ] {
            let mut changed = definition("widgets.example.com");
            changed.pointer_mut(parent).unwrap()[field] = value;
            let second = fold(&changed, 2, &first);
            let found = second.established().next().unwrap();
            assert_eq!(found.is_same_resource(kind), is_same, "{parent}/{field}");
        }
    }

    #[test]
    fn a_definition_is_served_once_it_is_established() {
        let mut pending = definition("widgets.example.com");
        pending["status"] = json!({});
        let folded = fold(&pending, 1, &Definitions::default());
        assert_eq!((folded.established().count(), folded.all().count()), (0, 1));
    }

    #[test]
    fn a_definition_does_not_replace_a_built_in_resource() {
        let name = "leases.coordination.k8s.io";
        let folded = fold(&definition(name), 1, &Definitions::default());
        assert_eq!(folded.established().count(), 1);
        let catalog = Catalog::builtin().with_kinds(folded.established());
        let leases = catalog.by_resource("coordination.k8s.io/leases").unwrap();
        assert_eq!(leases.kind, "Lease");
    }
}
