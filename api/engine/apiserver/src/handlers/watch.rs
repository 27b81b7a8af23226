//! Watch: streams the changes of a resource from any revision on, until a timeout or until the resource leaves the catalog.

mod events;
mod feed;
mod printer;

use super::read;
use super::secret_reads::SecretReads;
use crate::conversion;
use crate::filters::past;
use crate::filters::removed_values::Expiry;
use crate::request::query::options_invalid;
use crate::request::selection::Selection;
use crate::request::{RequestContext, Target};
use crate::response::{Reply, encoder, errors, full};
use eventstore_disk::{ReadError, WatchRequest};
use feed::{BOOKMARK_EVERY, Feed, ends, expired};
use futures::stream;
use http_body_util::{BodyExt, StreamBody};
use printer::Printer;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use types::error::{FieldError, StatusError};

/// A watch that names no end is ended after this long, and up to as long again (Kubernetes: `min-request-timeout`), so that clients spread.
const TIMEOUT_S: u64 = 1_800;
/// No watch is longer, whatever it asks for: a year. The clock can't be asked for a moment that is any number of seconds ahead.
const TIMEOUT_S_MAX: u64 = 365 * 24 * 60 * 60;

pub(crate) async fn serve(call: &RequestContext, target: &Target) -> Result<Reply, StatusError> {
    let accept = call.accept()?;
    let include = call.include()?;
    let selection = Selection::read(&call.query, target)?;
    let plan = Plan::read(call)?;
    let timeout_s = match call.query.integer("timeoutSeconds")? {
        Some(seconds) if seconds > 0 => seconds.unsigned_abs().min(TIMEOUT_S_MAX),
        _ => TIMEOUT_S + call.replica().ids().below(TIMEOUT_S),
    };
    call.refuse_if_stale()?;
    let view = read::view(call, plan.revision).await?;
    let from = if plan.initial {
        view.revision
    } else {
        plan.revision
            .filter(|revision| *revision > 0)
            .unwrap_or(view.revision)
    };
    past::check_watch(call, target, &selection, from).await?;
    let expiry = Expiry::of(call, target, from).await?;
    let namespace = match target.namespace.as_str() {
        "" => selection.namespace(),
        namespace => Some(namespace),
    };
    let namespace = namespace.map(str::to_owned);
    let namespace = namespace.as_deref();
    let request = WatchRequest {
        resource: target.kind.resource().into(),
        namespace: namespace.filter(|_| target.kind.namespaced).map(Into::into),
        name: selection.name().map(Into::into),
        node: selection.node().map(Into::into),
        labels: selection.rarest_labels(&view, namespace),
        from,
    };
    let printer = Printer {
        accept,
        target: target.clone(),
        include,
        with_columns: true,
        encoder: encoder(accept, &target.kind),
        cache: call.api.watch_cache.clone(),
    };
    let content_type = printer.content_type();
    let body = match call.replica().store().watch(request) {
        Ok(watch) => {
            let until = Instant::now() + Duration::from_secs(timeout_s);
            let initial = plan
                .initial
                .then(|| Vec::from_iter(selection.candidates(&view, namespace, None).cloned()));
            let mut initial = initial.unwrap_or_default();
            let secrets = SecretReads::of(call, target)
                .map(|reads| (call.registry().secrets().clone(), reads));
            if let Some((secrets, reads)) = &secrets {
                initial.retain(|secret| selection.matches(secret));
                secrets.open_all(&mut initial)?;
                reads.record(&initial);
            }
            let initial = conversion::to_served(&target.kind, initial).await?;
            let catalogs = call.api.catalogs().clone();
            let feed = Feed {
                watch,
                selection,
                printer,
                secrets,
                expiry,
                initial: initial.into_iter(),
                initial_ends: plan.marks_end.then_some(view.revision),
                taken: Vec::new().into_iter(),
                converted: Vec::new().into_iter(),
                removed_at: None,
                bookmark: plan.bookmarks.then(|| Box::pin(sleep(BOOKMARK_EVERY))),
                ends: Box::pin(ends(
                    call.replica().clone(),
                    catalogs,
                    target.kind.clone(),
                    until,
                )),
                over: false,
                replica: call.replica().clone(),
                _open: call.api.metrics().watch_opened(),
            };
            StreamBody::new(stream::unfold(feed, Feed::next)).boxed_unsync()
        }
        // Kubernetes says this inside the stream, and clients wait for it there.
        Err(error @ (ReadError::Compacted { .. } | ReadError::Lost { .. })) => {
            full(printer.error(&expired(&error, from)))
        }
        Err(error) => return Err(errors::past(error)),
    };
    Ok(Reply::stream(content_type, body))
}

/// Where a watch begins.
struct Plan {
    /// None: everything acknowledged so far.
    revision: Option<u64>,
    /// It begins with what there is.
    initial: bool,
    bookmarks: bool,
    /// A bookmark says where what there is ends.
    marks_end: bool,
}

impl Plan {
    fn read(call: &RequestContext) -> Result<Self, StatusError> {
        let asked = call
            .query
            .get("sendInitialEvents")
            .map(|_| call.query.flag("sendInitialEvents"));
        check_match(asked.is_some(), call.query.text("resourceVersionMatch"))?;
        let revision = read::revision(call)?;
        let initial = asked.unwrap_or(matches!(revision, None | Some(0)));
        let bookmarks = call.query.flag("allowWatchBookmarks");
        Ok(Self {
            revision,
            initial,
            bookmarks,
            marks_end: asked == Some(true) && bookmarks,
        })
    }
}

fn check_match(asks_for_initial: bool, matching: &str) -> Result<(), StatusError> {
    let path = "resourceVersionMatch";
    let error = match (asks_for_initial, matching) {
        (true, "NotOlderThan") | (false, "") => return Ok(()),
        (true, "" | "Exact") => FieldError::forbidden(
            path,
            "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan",
        ),
        (true, other) => FieldError::not_supported(path, other, &["NotOlderThan"]),
        (false, _) => FieldError::forbidden(
            path,
            "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided",
        ),
    };
    Err(options_invalid("ListOptions", &[error]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn initial_events_need_a_match_and_a_match_needs_initial_events() {
        let rows = [
            (false, "", 0),
            (true, "NotOlderThan", 0),
            (true, "", 422),
            (true, "Exact", 422),
            (true, "Newer", 422),
            (false, "NotOlderThan", 422),
        ];
        for (asks, matching, code) in rows {
            assert_eq!(
                check_match(asks, matching).map_or_else(|error| error.code, |()| 0),
                code,
                "{asks} {matching}"
            );
        }
    }
}
