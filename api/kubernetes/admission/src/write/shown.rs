//! Shows a pending write as Kubernetes would ask for it, and takes mutations back.
//!
//! Every operation holds the whole object, but a review of `scale` is about a Scale, and one of `binding` creates a Binding.

use super::pending::{Pending, Step};
use super::{CONFIGURATION_GROUP, Environment, Refusal, RequestOptions, Review, Stage};
use crate::dynamic::Operation;
use kinds::kind::{Checked, Kind};
use kinds::resources::scale;
use schema::decode;
use serde_json::{Map, Value, json};
use types::deletion::{DeleteOptions, Propagation};
use types::error::StatusError;
use types::json::{entries, take_from};

/// What a Binding adds to its pod's metadata.
const BOUND_FIELDS: [&str; 2] = ["labels", "annotations"];

impl Pending {
    /// What rules are matched against. None if no policy or webhook may see the write.
    pub fn subject(&self) -> Option<(&Kind, &'static str, Operation)> {
        let is_seen = !self.skips_review && self.kind.group != CONFIGURATION_GROUP;
        is_seen.then(|| (&self.kind, self.subresource, self.operation()))
    }

    /// Whether the rules of any policy name the write.
    pub fn is_named_by_policy(&self, env: &Environment) -> bool {
        let policies = env.dynamic.policies.as_ref();
        policies.is_some_and(|policies| {
            self.subject()
                .is_some_and(|(kind, subresource, operation)| {
                    policies.names(kind, subresource, operation)
                })
        })
    }

    /// Copies the objects, so ask first whether any rule names the write.
    pub fn review(&self, env: &Environment) -> Result<Review, Refusal> {
        let operation = self.operation();
        let old = match (&self.stored, operation) {
            (Some(stored), Operation::Update | Operation::Delete) => self.show(&stored.value)?,
            _ => Value::Null,
        };
        let mut object = self.shown_object()?;
        // Apply stamps its own time, which is a little later.
        if self.is_validated && self.step == Step::Create {
            object["metadata"]["creationTimestamp"] = env.now.to_string().into();
        }
        Ok(Review {
            kind: self.kind.clone(),
            key: self.key.clone(),
            subresource: self.subresource,
            operation,
            object,
            old,
            options: match (&self.step, operation) {
                (Step::Delete(options), _) => delete_options(options, env.dry_run),
                (_, Operation::Create) => self.options.to_value("CreateOptions", env.dry_run),
                _ => self.options.to_value("UpdateOptions", env.dry_run),
            },
            dry_run: env.dry_run,
            requester: env.requester_or_actor(),
            warnings: Vec::new(),
            mutations: Vec::new(),
        })
    }

    /// The `object` of a review.
    pub fn shown_object(&self) -> Result<Value, Refusal> {
        match self.step {
            Step::Delete(_) => Ok(Value::Null),
            Step::Bind => Ok(self.binding()),
            _ => self.show(&self.object),
        }
    }

    /// Takes what the review's mutators have changed since the last call.
    pub fn take_mutations(&mut self, review: &mut Review) -> Result<(), Refusal> {
        if review.mutations.is_empty() {
            return Ok(());
        }
        self.mutations.append(&mut review.mutations);
        if self.step == Step::Bind {
            self.rebind(&review.object);
        } else if self.subresource == "scale" {
            let rescaled = self.rescale(&review.object);
            rescaled.map_err(|error| Stage::Validation.refuses(error))?;
        } else {
            self.object = review.object.clone();
            self.apply_defaults();
        }
        Ok(())
    }

    fn operation(&self) -> Operation {
        match self.step {
            Step::Create | Step::Bind => Operation::Create,
            Step::Update | Step::Status | Step::Finalize => Operation::Update,
            Step::Delete(_) => Operation::Delete,
        }
    }

    fn show(&self, object: &Value) -> Result<Value, Refusal> {
        if self.subresource == "scale" {
            let scale = scale::before_patch(&self.kind, object);
            return scale.map_err(|error| Stage::Validation.refuses(error));
        }
        // Patches rely on the fields that Go always writes, such as `resources: {}`, which a controller may leave out.
        let mut object = object.clone();
        decode::canonicalise(self.kind.schema(), &mut object);
        object["kind"] = json!(self.kind.kind);
        object["apiVersion"] = json!(self.kind.api_version());
        Ok(object)
    }

    fn rescale(&mut self, asked: &Value) -> Checked<()> {
        let errors = scale::validate(asked);
        if !errors.is_empty() {
            return Err(StatusError::invalid(
                "autoscaling",
                "Scale",
                &self.key.name,
                &errors,
            ));
        }
        scale::apply(&self.kind, asked, &mut self.object)
    }

    fn old_metadata(&self) -> &Value {
        let stored = self.stored.as_ref();
        stored.map_or(&Value::Null, |stored| &stored.value["metadata"])
    }

    fn binding(&self) -> Value {
        let (old, new) = (self.old_metadata(), &self.object["metadata"]);
        let mut metadata =
            json!({"name": &*self.key.name, "namespace": &*self.key.namespace, "uid": old["uid"]});
        for field in BOUND_FIELDS {
            let added = entries(&new[field]).filter(|(key, value)| old[field][*key] != **value);
            let added = Map::from_iter(added.map(|(key, value)| (key.clone(), value.clone())));
            if !added.is_empty() {
                metadata[field] = added.into();
            }
        }
        let target = json!({"kind": "Node", "name": self.object["spec"]["nodeName"]});
        json!({"kind": "Binding", "apiVersion": "v1", "metadata": metadata, "target": target})
    }

    fn rebind(&mut self, binding: &Value) {
        let old = self.old_metadata().clone();
        let metadata = &mut self.object["metadata"];
        for field in BOUND_FIELDS {
            take_from(&old, metadata, field);
            for (key, value) in entries(&binding["metadata"][field]) {
                metadata[field][key] = value.clone();
            }
        }
    }
}

fn delete_options(options: &DeleteOptions, dry_run: bool) -> Value {
    let mut shown = RequestOptions::default().to_value("DeleteOptions", dry_run);
    if let Some(grace_s) = options.grace_s {
        shown["gracePeriodSeconds"] = json!(grace_s);
    }
    for (name, value) in [
        ("uid", &options.uid),
        ("resourceVersion", &options.resource_version),
    ] {
        if let Some(value) = value {
            shown["preconditions"][name] = json!(value);
        }
    }
    if let Some(propagation) = options.propagation {
        shown["propagationPolicy"] = json!(match propagation {
            Propagation::Background => "Background",
            Propagation::Foreground => "Foreground",
            Propagation::Orphan => "Orphan",
        });
    }
    shown
}
