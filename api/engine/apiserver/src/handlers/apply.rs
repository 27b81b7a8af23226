//! Server-side apply: a `PATCH` that merges by field ownership, and creates the object if it is missing.

use super::update::{self, Part, Updated};
use super::{body, create};
use crate::request::options::WriteOptions;
use crate::request::query::options_invalid;
use crate::request::{RequestContext, Target};
use crate::response::Reply;
use eventstore::Intent;
use kinds::patch::apply::{Apply, apply as merge};
use serde_json::Value;
use types::error::{FieldError, StatusError};

/// Retries when another client creates the object between the update and the create.
const RACES_MAX: usize = 5;

pub(super) fn require_manager(options: &WriteOptions) -> Result<(), StatusError> {
    if !options.names_manager {
        let error = FieldError::required("fieldManager", "is required for apply patch");
        return Err(options_invalid("PatchOptions", &[error]));
    }
    Ok(())
}

pub(super) async fn apply(
    call: &RequestContext,
    target: &Target,
    part: Part,
    options: &WriteOptions,
) -> Result<Reply, StatusError> {
    require_manager(options)?;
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
                body::put_in_namespace(target, &mut object)?;
            }
            body::check_place(target, &object)?;
            Ok((object, warnings))
        };
    let intent = Intent::Apply {
        manager: options.manager.as_str().into(),
        force,
    };
    let modify = |old: &Value, now: &str| {
        let (new, warnings) = configure(Some(old), now)?;
        Ok(Updated {
            new,
            intent: intent.clone(),
            warnings,
        })
    };
    let mut races = 0;
    loop {
        match update::change(call, target, part, options, &modify).await {
            Err(error) if error == target.not_found() && part == Part::Whole => {}
            updated => return updated?.reply(call, target, 200),
        }
        let (object, warnings) = configure(None, &call.replica().now().to_string())?;
        match create::create(call, target, object, options, intent.clone()).await {
            Err(error) if error.reason == "AlreadyExists" && races < RACES_MAX => races += 1,
            created => return created?.after_warnings(warnings).reply(call, target, 201),
        }
    }
}
