//! Deletecollection: each object that is selected is deleted by a proposal of its own, some at a time.

use super::delete;
use super::delete_options::DeleteRequest;
use super::read;
use crate::registry::read_at::Moment;
use crate::request::negotiate::Form;
use crate::request::selection::Selection;
use crate::request::{RequestContext, Target};
use crate::response::{Reply, in_form, list_value};
use eventstore::Intent;
use futures::{StreamExt, TryStreamExt};
use kinds::table;
use serde_json::Value;
use types::error::StatusError;

/// Deletions under way at once.
const AT_ONCE: usize = 32;

pub(crate) async fn serve(call: &RequestContext, target: &Target) -> Result<Reply, StatusError> {
    let accept = call.accept()?;
    let include = call.include()?;
    let options = DeleteRequest::read(call)?;
    let selection = Selection::read(&call.query, target)?;
    let moment = Moment::now(read::view(call, None).await?);
    let objects = read::select(&moment, target, &selection).await?;
    let request = call.request();
    let deletions = (0..).zip(&objects).map(|(number, object)| {
        let one = Target {
            kind: target.kind.clone(),
            namespace: target.namespace.clone(),
            name: object.key.name.to_string(),
        };
        let own = call.with(request.part(number));
        let options = options.clone();
        async move {
            match delete::delete(&own, &one, &options, Intent::DeleteCollection).await {
                Ok(deleted) => {
                    own.requester.warn(deleted.warnings);
                    Ok(Some(deleted.object.to_value()))
                }
                // Somebody else was quicker: it is what was asked for.
                Err(error) if error.code == 404 => Ok(None),
                Err(error) => Err(error),
            }
        }
    });
    let deletions: Vec<_> = deletions.collect();
    // The deletions share the requester, whose open questions must belong to one write.
    let at_once = if call.requester.has_webhook() {
        1
    } else {
        AT_ONCE
    };
    let deleted: Vec<Option<Value>> = futures::stream::iter(deletions)
        .buffered(at_once)
        .try_collect()
        .await?;
    let deleted: Vec<Value> = deleted.into_iter().flatten().collect();
    let metadata = read::list_metadata(call.replica().view().revision);
    let list = match accept.form {
        Form::Whole => list_value(&target.kind, metadata, deleted),
        Form::Table => table::table(
            &target.kind,
            &deleted,
            metadata,
            include,
            true,
            call.now_ms(),
        ),
        Form::Partial => {
            let partial: Vec<Value> = deleted
                .iter()
                .map(|object| in_form(Form::Partial, &target.kind, object, include, 0))
                .collect();
            table::partial_list(&partial, metadata)
        }
    };
    Ok(Reply::value(accept, 200, &list).with_warnings(delete::warnings(target, &options)))
}
