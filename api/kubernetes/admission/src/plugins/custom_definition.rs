//! CustomResourceDefinitions and their objects: nothing is created under a definition that is missing or terminating, and no definition
//! takes a name of a built-in resource.

use crate::{Attributes, Effects, Overlay, Plugin, Verb};
use eventstore::{Expectation, Expected, Key};
use kinds::catalog::Catalog;
use kinds::kind::Checked;
use serde_json::Value;
use types::definition::{DEFINITIONS, name_of};
use types::error::{FieldError, StatusError};
use types::json::{items, text};

pub(super) struct CustomDefinition;

impl Plugin for CustomDefinition {
    fn handles(&self, request: &Attributes) -> bool {
        match &request.kind.definition {
            Some(_) => request.verb == Verb::Create,
            None => request.verb != Verb::Delete && &*request.key.resource == DEFINITIONS,
        }
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        cluster: &Overlay,
        effects: &mut Effects,
    ) -> Checked<()> {
        match &request.kind.definition {
            Some(uid) => effects
                .expectations
                .push(check_active(request, uid, cluster)?),
            None => check_names(request, object)?,
        }
        Ok(())
    }
}

fn check_active(request: &Attributes, uid: &str, cluster: &Overlay) -> Checked<Expectation> {
    let name = name_of(&request.key.resource).unwrap_or_default();
    let key = Key::new(DEFINITIONS, "", name.as_str());
    // A restore compiles its kinds from past definitions, which it creates again under new uids.
    let is_restore = request.origin.is_restore();
    let definition = cluster.get(&key);
    let Some(definition) = definition.filter(|found| is_restore || found.uid().to_string() == uid)
    else {
        let (group, plural) = ("apiextensions.k8s.io", "customresourcedefinitions");
        return Err(StatusError::not_found(group, plural, &name));
    };
    if definition.is_terminating() {
        return Err(
            request.forbidden("create not allowed while custom resource definition is terminating")
        );
    }
    // A definition that only the overlay has is created by the same proposal.
    let is = match cluster.base().get(&key) {
        Some(_) => Expected::NotTerminating,
        None => Expected::Absent,
    };
    Ok(Expectation { key, is })
}

/// Names that are unchanged pass, so that a definition can still be deleted after an upgrade has made its resource built in.
fn check_names(request: &Attributes, object: &Value) -> Checked<()> {
    let (group, names) = (text(&object["spec"]["group"]), &object["spec"]["names"]);
    if request
        .old
        .is_some_and(|old| old["spec"]["names"] == *names)
    {
        return Ok(());
    }
    let single = ["plural", "singular", "kind"].map(|field| (field, &names[field]));
    let short = items(&names["shortNames"]).iter();
    let builtin = Catalog::builtin();
    let mut errors = Vec::new();
    for (field, name) in single
        .into_iter()
        .chain(short.map(|name| ("shortNames", name)))
    {
        if let Some(holder) = builtin.holder_of(group, text(name)) {
            let why = format!("is already in use by the built-in resource {holder}.{group}");
            let path = format!("spec.names.{field}");
            errors.push(FieldError::invalid(path, text(name), why));
        }
    }
    let (kind, name) = (request.kind, &request.key.name);
    if errors.is_empty() {
        Ok(())
    } else {
        Err(StatusError::invalid(&kind.group, &kind.kind, name, &errors))
    }
}
