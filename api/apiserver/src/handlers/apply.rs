//! Server-side apply: a `PATCH` that merges by field ownership, and creates the object if it is missing.

use super::create;
use super::patch::check_place;
use super::update::{self, Made, Part};
use crate::registry::write;
use crate::request::options::WriteOptions;
use crate::request::query::options_invalid;
use crate::request::{RequestContext, Target};
use crate::response::Reply;
use eventstore::Intent;
use kinds::error::{FieldError, StatusError};
use kinds::patch::apply::{Apply, apply as merge};
use serde_json::Value;

/// Times that somebody may make and delete the object between our looking and our making it.
const RACES_MAX: usize = 5;

/// Server-side apply: changes what is there, or makes it.
pub(crate) async fn apply(
    call: &RequestContext,
    target: &Target,
    part: Part,
    options: &WriteOptions,
) -> Result<Reply, StatusError> {
    let accept = call.accept()?;
    let include = call.include()?;
    if !options.names_manager {
        let error = FieldError::required("fieldManager", "is required for apply patch");
        return Err(options_invalid("PatchOptions", &[error]));
    }
    let force = call.query.flag("force");
    let configure =
        |live: Option<&Value>, now: &str| -> Result<(Value, Vec<String>), StatusError> {
            let how = Apply {
                manager: &options.manager,
                force,
                subresource: part.subresource(),
                now,
                validation: options.validation,
            };
            let (mut object, warnings) = merge(&target.kind, live, &call.body, how)?;
            if live.is_none() {
                write::put_in_namespace(target, &mut object)?;
            }
            check_place(target, &object)?;
            Ok((object, warnings))
        };
    let intent = Intent::Apply {
        manager: options.manager.as_str().into(),
        force,
    };
    let mut races = 0;
    loop {
        let changed = update::change(
            call,
            target,
            part,
            options,
            |old, now| {
                let (mut new, warnings) = configure(Some(old), now)?;
                write::default(&target.kind, &mut new);
                Ok(Made {
                    new,
                    intent: intent.clone(),
                    warnings,
                })
            },
            None,
        )
        .await;
        match changed {
            Err(error)
                if error.reason == "NotFound"
                    && error == target.not_found()
                    && part == Part::Whole => {}
            changed => {
                let (shown, warnings) = changed?;
                return Ok(Reply::object(
                    accept,
                    &target.kind,
                    200,
                    &shown,
                    include,
                    call.now_ms(),
                )
                .with_warnings(warnings));
            }
        }
        let (object, mut warnings) = configure(None, &call.replica().now().to_string())?;
        match create::create(call, target, object, options, intent.clone(), None).await {
            Err(error) if error.reason == "AlreadyExists" && races < RACES_MAX => races += 1,
            made => {
                let (shown, more) = made?;
                warnings.extend(more);
                return Ok(Reply::object(
                    accept,
                    &target.kind,
                    201,
                    &shown,
                    include,
                    call.now_ms(),
                )
                .with_warnings(warnings));
            }
        }
    }
}
