//! What handlers tell admission policies and webhooks about a request.

use crate::registry::Unstored;
use crate::request::options::WriteOptions;
use crate::request::{RequestContext, Target};
use admission::write::RequestOptions;
use kinds::kind::Subresource;
use serde_json::Value;
use types::error::StatusError;

pub(super) fn options(call: &RequestContext) -> RequestOptions {
    RequestOptions {
        field_manager: call.query.text("fieldManager").to_owned(),
        field_validation: call.query.text("fieldValidation").to_owned(),
    }
}

/// Admits a request whose body, `object`, is not stored, and returns the warnings. A connection has no `write` options.
pub(super) async fn unstored(
    call: &RequestContext,
    target: &Target,
    subresource: Subresource,
    object: &mut Value,
    write: Option<&WriteOptions>,
) -> Result<Vec<String>, StatusError> {
    let request = Unstored {
        kind: &target.kind,
        key: &target.key(),
        subresource,
        options: options(call),
        actor: &call.request().actor,
        requester: Some(call.requester.clone()),
        dry_run: write.is_some_and(|write| write.dry_run),
        deadline: call.deadline,
    };
    call.registry().admit_unstored(request, object).await
}
