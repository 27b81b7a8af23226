//! Routes a request for an object's subresource, such as its status or its log, and serves the scale and the binding.

use super::update::{self, Part, Updated};
use super::{apply_scale, body};
use super::{eviction, log, patch, read, token_request};
use crate::registry::read_at::Moment;
use crate::request::negotiate::patch_type;
use crate::request::options::WriteOptions;
use crate::request::{RequestContext, Target};
use crate::response::Reply;
use eventstore::Intent;
use kinds::kind::Subresource;
use kinds::patch::PatchType;
use kinds::resources::core::pod::binding;
use kinds::resources::scale;
use schema::{Schema, SchemaSet};
use serde_json::{Value, json};
use types::error::StatusError;

pub(crate) async fn serve(
    call: &RequestContext,
    target: &Target,
    subresource: Subresource,
    moment: Option<Moment>,
) -> Result<Reply, StatusError> {
    if target.name.is_empty() || (target.kind.namespaced && target.namespace.is_empty()) {
        return Err(StatusError::no_such_path());
    }

    match (subresource, call.info.verb) {
        (Subresource::Status, "get") => read::get(call, target, moment).await,
        (Subresource::Status, "update") => update::replace(call, target, Part::Status).await,
        (Subresource::Status, "patch") => patch::change(call, target, Part::Status).await,
        (Subresource::Finalize, "update") => update::replace(call, target, Part::Finalize).await,
        (Subresource::Scale, "get") => {
            let object = read::find(call, target, moment).await?;
            Ok(Reply::value(
                call.accept()?,
                200,
                &scale::of(&target.kind, &object.to_value())?,
            ))
        }
        (Subresource::Scale, "update" | "patch") => rescale(call, target).await,
        (Subresource::Binding, "create") => bind(call, target).await,
        (Subresource::Eviction, "create") => eviction::serve(call, target).await,
        (Subresource::Approval | Subresource::EphemeralContainers | Subresource::Resize, verb) => {
            match verb {
                "get" => read::get(call, target, moment).await,
                "update" => update::replace(call, target, Part::Spec(subresource)).await,
                "patch" => patch::change(call, target, Part::Spec(subresource)).await,
                _ => Err(StatusError::method_not_allowed()),
            }
        }
        (Subresource::Log, "get") => log::serve(call, target, moment).await,
        (Subresource::Token, "create") => token_request::serve(call, target).await,
        _ => Err(StatusError::method_not_allowed()),
    }
}

/// PUT or PATCH of a Scale. It changes only the number of replicas, and the object then passes its own validation.
async fn rescale(call: &RequestContext, target: &Target) -> Result<Reply, StatusError> {
    let accept = call.accept()?;
    let is_patch = call.info.verb == "patch";
    let options_kind = if is_patch {
        "PatchOptions"
    } else {
        "UpdateOptions"
    };
    let options = WriteOptions::read(call, options_kind)?;
    let schema = schema("autoscaling", "v1", "Scale")?;
    if is_patch && patch_type(&call.content_type())? == PatchType::Apply {
        return apply_scale::serve(call, target, schema, &options).await;
    }

    let mut sent = None;
    if !is_patch {
        let (scale, warnings) = body::decode_body(call, schema, options.validation)?;
        body::check_name(target, &scale)?;
        sent = Some((scale, warnings));
    }

    let outcome = update::change(call, target, Part::Scale, &options, &|old, _| {
        let (asked, warnings) = match &sent {
            Some(sent) => sent.clone(),
            None => patched_scale(call, target, schema, &options, old)?,
        };
        scaled(target, old, &asked, warnings)
    })
    .await?;

    let scale = scale::of(&target.kind, &outcome.object.to_value())?;
    Ok(Reply::value(accept, 200, &scale).with_warnings(outcome.warnings))
}

/// The Scale of `object` after the request's patch, with the patch's warnings.
fn patched_scale(
    call: &RequestContext,
    target: &Target,
    schema: &Schema,
    options: &WriteOptions,
    object: &Value,
) -> Result<(Value, Vec<String>), StatusError> {
    let (mut scale, warnings) = kinds::patch::patch(
        schema,
        patch_type(&call.content_type())?.check(target.kind.schema())?,
        &scale::before_patch(&target.kind, object)?,
        &call.body,
        options.validation,
    )?;
    if let Some(fields) = scale.as_object_mut() {
        fields.shift_remove("status");
    }
    Ok((scale, warnings))
}

pub(super) fn validate_scale(target: &Target, asked: &Value) -> Result<(), StatusError> {
    let errors = scale::validate(asked);
    if errors.is_empty() {
        return Ok(());
    }

    Err(StatusError::invalid(
        "autoscaling",
        "Scale",
        &target.name,
        &errors,
    ))
}

/// The object with the replicas of a Scale, whose `resourceVersion` and `uid` become the write's preconditions.
fn scaled(
    target: &Target,
    old: &Value,
    asked: &Value,
    warnings: Vec<String>,
) -> Result<Updated, StatusError> {
    validate_scale(target, asked)?;

    let mut new = old.clone();
    scale::apply(&target.kind, asked, &mut new)?;
    new["metadata"]["resourceVersion"] = asked["metadata"]["resourceVersion"].clone();
    new["metadata"]["uid"] = asked["metadata"]["uid"].clone();

    let intent = Intent::Scale {
        from: scale::replicas(&target.kind, old),
        to: scale::replicas(&target.kind, &new),
    };
    Ok(Updated {
        new,
        intent,
        warnings,
    })
}

/// POST of a Binding. It sets the node of a pod that has none.
pub(crate) async fn bind(call: &RequestContext, target: &Target) -> Result<Reply, StatusError> {
    let accept = call.accept()?;
    let options = WriteOptions::read(call, "CreateOptions")?;
    let (mut binding, warnings) =
        body::decode_body(call, schema("", "v1", "Binding")?, options.validation)?;
    body::put_in_namespace(target, &mut binding)?;
    body::check_name(target, &binding)?;

    let reason = format!("bound by {}", call.user.name);
    let outcome = update::change(call, target, Part::Binding, &options, &|old, now| {
        let node = binding["target"]["name"].as_str().unwrap_or_default();
        let mut new = binding::bind(old, &binding, now)?;
        new["metadata"]["resourceVersion"] = binding["metadata"]["resourceVersion"].clone();
        new["metadata"]["uid"] = match binding["metadata"]["uid"].as_str().unwrap_or_default() {
            "" => old["metadata"]["uid"].clone(),
            uid => json!(uid),
        };
        Ok(Updated {
            new,
            intent: Intent::Bind {
                node: node.into(),
                reason: reason.as_str().into(),
            },
            warnings: Vec::new(),
        })
    })
    .await?;

    Ok(outcome.after_warnings(warnings).reply_created(accept))
}

pub(super) fn schema<'a>(
    group: &str,
    version: &str,
    kind: &str,
) -> Result<&'a Schema, StatusError> {
    SchemaSet::builtin()
        .of_kind(group, version, kind)
        .ok_or_else(|| StatusError::internal(&format!("there is no schema of {kind}")))
}
