//! `PATCH` with a JSON, merge or strategic merge patch. Server-side apply is in `apply`.

use super::update::{self, Part, Updated};
use super::{apply, body, commit};
use crate::request::negotiate::patch_type;
use crate::request::options::WriteOptions;
use crate::request::{RequestContext, Target};
use crate::response::Reply;
use eventstore::Intent;
use kinds::patch::{self, PatchType};
use serde_json::Value;
use types::error::StatusError;

pub(crate) async fn serve(call: &RequestContext, target: &Target) -> Result<Reply, StatusError> {
    change(call, target, Part::Whole).await
}

/// PATCH of the object's path or one of its parts'.
pub(crate) async fn change(
    call: &RequestContext,
    target: &Target,
    part: Part,
) -> Result<Reply, StatusError> {
    commit::check_reply(call)?;
    let options = WriteOptions::read(call, "PatchOptions")?;
    let how = patch_type(&call.content_type())?.check(target.kind.schema())?;
    if how == PatchType::Apply {
        return apply::apply(call, target, part, &options).await;
    }
    let intent = match part {
        Part::Status => Intent::Status,
        _ => Intent::Patch {
            kind: word(how).into(),
        },
    };
    let modify = |old: &Value, _: &str| {
        let (new, warnings) = patch::patch(
            target.kind.schema(),
            how,
            old,
            &call.body,
            options.validation,
        )?;
        body::check_place(target, &new)?;
        Ok(Updated {
            new,
            intent: intent.clone(),
            warnings,
        })
    };
    let outcome = update::change(call, target, part, &options, &modify).await?;
    outcome.reply(call, target, 200)
}

/// The patch type as history records it.
fn word(how: PatchType) -> &'static str {
    match how {
        PatchType::Json => "json",
        PatchType::Merge => "merge",
        PatchType::Strategic => "strategic",
        PatchType::Apply => "apply",
    }
}
