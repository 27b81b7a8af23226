//! A request as policies and webhooks see it, and the rules for what they may make of its object.

use super::mutations::{Mutation, Mutator};
use super::{Environment, Overlay, Refusal, RequestOptions, Stage};
use crate::dynamic::{Operation, Request};
use eventstore::Key;
use kinds::kind::{Checked, Kind, Subresource};
use kinds::patch::managed::Managers;
use schema::{Schema, SchemaSet, decode, defaults};
use serde_json::{Value, json};
use std::sync::Arc;
use types::access::Requester;
use types::error::StatusError;
use types::json::take_from;

pub struct Review {
    /// The resource, in the request's version.
    pub kind: Kind,
    pub key: Key,
    pub subresource: &'static str,
    pub operation: Operation,
    /// Of the subresource's own kind, if it has one. Null for a deletion.
    pub object: Value,
    /// Null unless it is an update or a deletion.
    pub(super) old: Value,
    pub(super) options: Value,
    pub dry_run: bool,
    pub requester: Arc<dyn Requester>,
    pub warnings: Vec<String>,
    pub(super) mutations: Vec<Mutation>,
}

impl Review {
    /// For a request whose body is not stored: an eviction, a token request, or the options of a connection.
    pub fn unstored(
        env: &Environment,
        kind: &Kind,
        key: &Key,
        subresource: Subresource,
        object: Value,
        options: &RequestOptions,
    ) -> Self {
        let (operation, options) = match subresource {
            Subresource::Exec
            | Subresource::Attach
            | Subresource::PortForward
            | Subresource::Proxy => (Operation::Connect, Value::Null),
            _ => (
                Operation::Create,
                options.to_value("CreateOptions", env.dry_run),
            ),
        };
        Self {
            kind: kind.clone(),
            key: key.clone(),
            subresource: subresource.name(),
            operation,
            object,
            old: Value::Null,
            options,
            dry_run: env.dry_run,
            requester: env.requester_or_actor(),
            warnings: Vec::new(),
            mutations: Vec::new(),
        }
    }

    pub fn request(&self) -> Request<'_> {
        Request {
            kind: &self.kind,
            subresource: self.subresource,
            operation: self.operation,
            namespace: &self.key.namespace,
            name: &self.key.name,
            object: &self.object,
            old: &self.old,
            options: &self.options,
            dry_run: self.dry_run,
            requester: &*self.requester,
        }
    }

    /// Runs the validating policies, and returns their warnings.
    pub fn check_policies(
        &self,
        env: &Environment,
        cluster: &Overlay,
    ) -> Result<Vec<String>, Refusal> {
        let mut warnings = Vec::new();
        let Some(policies) = &env.dynamic.policies else {
            return Ok(warnings);
        };
        match policies.validate(
            &self.request(),
            cluster,
            &env.dynamic.catalog(),
            &mut warnings,
        ) {
            Ok(()) => Ok(warnings),
            Err(error) => Err(Refusal {
                warnings,
                ..Stage::Policy.refuses(error)
            }),
        }
    }

    /// Prunes and defaults what a mutator has made of the object in the version `kind`.
    pub fn decode(&self, kind: &Kind, mut object: Value, by: Mutator) -> Checked<Value> {
        let invalid = |why: &str| {
            StatusError::internal(&format!("{} returned an invalid object: {why}", by.title()))
        };
        if !object.is_object() {
            return Err(invalid("it is not a JSON object"));
        }
        let (schema, is_own) = self.schema(kind);
        if let Some(schema) = schema {
            object = decode::convert(schema, object)
                .map_err(|why| invalid(&why))?
                .value;
            defaults::default(schema, &mut object);
        }
        if is_own {
            kind.strategy.default(&mut object);
        }
        Ok(object)
    }

    /// Takes a mutator's decoded result, in the request's version. False if it changes nothing.
    pub fn replace(&mut self, mut object: Value, by: Mutator) -> Checked<bool> {
        // A new object may be renamed, because its key is read after this phase.
        let may_rename = self.operation == Operation::Create && self.subresource.is_empty();
        let fixed = ["/apiVersion", "/kind", "/metadata/namespace"].into_iter();
        let mut fixed = fixed
            .chain((!may_rename).then_some("/metadata/name"))
            // History names a bind's node, and the scheduler has reserved room on it.
            .chain((self.subresource == "binding").then_some("/target"));
        if let Some(path) = fixed.find(|path| object.pointer(path) != self.object.pointer(path)) {
            let (who, field) = (by.title(), path[1..].replace('/', "."));
            return Err(StatusError::internal(&format!(
                "{who} may not change {field}"
            )));
        }
        let managed = object.pointer("/metadata/managedFields");
        if managed != self.object.pointer("/metadata/managedFields")
            && let Err(error) = Managers::decode(managed)
        {
            self.warnings.push(format!(
                ".metadata.managedFields was in an invalid state after admission; this could be caused by an outdated mutating admission controller; please fix your requests: {error}"
            ));
            take_from(
                &self.object["metadata"],
                &mut object["metadata"],
                "managedFields",
            );
        }
        if object == self.object {
            return Ok(false);
        }
        self.mutations
            .push(Mutation::new(by, &self.object, &object));
        self.object = object;
        Ok(true)
    }

    /// The schema of the request's body, and whether that is the resource's own kind.
    fn schema<'a>(&self, kind: &'a Kind) -> (Option<&'a Schema>, bool) {
        let mut subresources = self.kind.subresources().iter();
        let subresource = subresources.find(|one| one.name() == self.subresource);
        match subresource.and_then(|one| one.other_kind(&kind.kind)) {
            Some((group, version, name)) => {
                (SchemaSet::builtin().of_kind(group, version, name), false)
            }
            None => (Some(kind.schema()), true),
        }
    }
}

impl Refusal {
    /// Passes on what a final refusal has for the response's headers and for the audit event.
    pub fn tell(&mut self, requester: &dyn Requester) {
        requester.warn(std::mem::take(&mut self.warnings));
        if matches!(
            self.stage,
            Stage::Admission | Stage::Policy | Stage::Webhook
        ) {
            requester.annotate("reckon.dev/refused-by", "admission".to_owned());
        }
    }
}

impl RequestOptions {
    /// `kind`: `CreateOptions`, `UpdateOptions` or `DeleteOptions`.
    pub(super) fn to_value(&self, kind: &str, dry_run: bool) -> Value {
        let mut options = json!({"kind": kind, "apiVersion": "meta.k8s.io/v1"});
        if dry_run {
            options["dryRun"] = json!(["All"]);
        }
        for (name, value) in [
            ("fieldManager", &self.field_manager),
            ("fieldValidation", &self.field_validation),
        ] {
            if !value.is_empty() {
                options[name] = json!(value);
            }
        }
        options
    }
}
