//! Deletecollection: each object that is selected is deleted by a proposal of its own, some at a time.

use super::delete;
use super::delete_options::DeleteRequest;
use super::read;
use super::secret_reads::SecretReads;
use crate::registry::read_at::Moment;
use crate::request::selection::Selection;
use crate::request::{RequestContext, Target};
use crate::response::Reply;
use encoding::weight;
use eventstore::Intent;
use futures::{StreamExt, TryStreamExt};
use types::error::StatusError;

/// Deletions under way at once, and the weight of their objects.
const AT_ONCE: usize = 32;
const WEIGHT_AT_ONCE: usize = 4 << 20;

pub(crate) async fn serve(call: &RequestContext, target: &Target) -> Result<Reply, StatusError> {
    let accept = call.accept()?;
    let include = call.include()?;
    let options = DeleteRequest::read(call)?;
    let selection = Selection::read(&call.query, target)?;
    let view = read::view(call, None).await?;
    let mut metadata = read::list_metadata(view.revision);
    selection.add_shard_info(&mut metadata, accept.form);
    let moment = Moment::now(view);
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
                    Ok(())
                }
                // Somebody else was quicker: it is what was asked for.
                Err(error) if error.code == 404 => Ok(()),
                Err(error) => Err(error),
            }
        }
    });
    let deletions: Vec<_> = deletions.collect();
    let heaviest = objects
        .iter()
        .map(|object| weight::of_json(&object.bytes))
        .max()
        .unwrap_or(1);
    let at_once = if call.requester.has_webhook() {
        // The deletions share the requester, whose open questions must belong to one write.
        1
    } else {
        (WEIGHT_AT_ONCE / heaviest.max(1)).clamp(1, AT_ONCE)
    };
    futures::stream::iter(deletions)
        .buffered(at_once)
        .try_collect::<()>()
        .await?;
    if let Some(reads) = SecretReads::of(call, target) {
        reads.record_keys(objects.iter().map(|object| &object.key));
    }
    // The answer is the list as it was before. A Secret whose key is lost is deleted too, but cannot be shown.
    let deleted = objects
        .iter()
        .filter_map(|object| call.registry().secrets().open(object).ok())
        .map(|object| object.to_value());

    let reply = Reply::decoded_list(
        accept,
        &target.kind,
        metadata,
        deleted,
        include,
        call.now_ms(),
    );
    Ok(reply.with_warnings(delete::warnings(target, &options)))
}
