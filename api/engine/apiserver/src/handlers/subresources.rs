//! What is written or read of an object apart from the rest: status, scale, binding, eviction, finalize, log, token.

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
use serde_json::json;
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

/// PUT or PATCH of a Scale: the number alone, through the object's own strategy.
async fn rescale(call: &RequestContext, target: &Target) -> Result<Reply, StatusError> {
    let accept = call.accept()?;
    let patched = call.info.verb == "patch";
    let options = WriteOptions::read(
        call,
        if patched {
            "PatchOptions"
        } else {
            "UpdateOptions"
        },
    )?;
    let schema = schema("autoscaling", "v1", "Scale")?;
    if patched && patch_type(&call.content_type())? == PatchType::Apply {
        return apply_scale::serve(call, target, schema, &options).await;
    }
    let sent = if patched {
        None
    } else {
        Some(body::decode_body(call, schema, options.validation)?)
    };
    if let Some((sent, _)) = &sent {
        body::check_name(target, sent)?;
    }
    let outcome = update::change(call, target, Part::Scale, &options, &|old, _| {
        let from = scale::replicas(&target.kind, old);
        let (asked, warnings) = match &sent {
            Some((sent, warnings)) => (sent.clone(), warnings.clone()),
            None => {
                let (mut asked, warnings) = kinds::patch::patch(
                    schema,
                    patch_type(&call.content_type())?.check(target.kind.schema())?,
                    &scale::before_patch(&target.kind, old)?,
                    &call.body,
                    options.validation,
                )?;
                if let Some(object) = asked.as_object_mut() {
                    object.shift_remove("status");
                }
                (asked, warnings)
            }
        };
        let errors = scale::validate(&asked);
        if !errors.is_empty() {
            return Err(StatusError::invalid(
                "autoscaling",
                "Scale",
                &target.name,
                &errors,
            ));
        }
        let mut new = old.clone();
        scale::apply(&target.kind, &asked, &mut new)?;
        new["metadata"]["resourceVersion"] = asked["metadata"]["resourceVersion"].clone();
        new["metadata"]["uid"] = asked["metadata"]["uid"].clone();
        let to = scale::replicas(&target.kind, &new);
        Ok(Updated {
            new,
            intent: Intent::Scale { from, to },
            warnings,
        })
    })
    .await?;
    let scale = scale::of(&target.kind, &outcome.object.to_value())?;
    Ok(Reply::value(accept, 200, &scale).with_warnings(outcome.warnings))
}

/// POST of a Binding: the pod's node, once.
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
    Ok(Reply::value(accept, 201, &update::created_status())
        .with_warnings(outcome.after_warnings(warnings).warnings))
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
