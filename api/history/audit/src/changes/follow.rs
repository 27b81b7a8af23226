//! `follow=true`: streams a search as one page per line, and keeps scanning as events arrive.
//!
//! A page is read only when the client has taken the one before, so a slow client costs no memory. An error ends the stream with a `Status`.
//! A stale server ends it without one, and the client continues on another.

use super::range::Revisions;
use super::request::Search;
use super::scan::{self, Page};
use crate::viewer::Viewer;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, past_error};
use bytes::Bytes;
use eventstore::View;
use futures::{StreamExt, stream};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use protocol::{FollowLine, to_line};
use replica::Replica;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};
use types::error::StatusError;

/// An empty page is sent after this long without a match.
const HEARTBEAT: Duration = Duration::from_secs(5);
/// The least time between two scans at the end of history, so that a busy cluster's events are read in batches.
const BATCH_DELAY: Duration = Duration::from_millis(50);
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(super) fn stream(call: &RequestContext, search: Search, first: Page) -> Reply {
    let state = (call.with(call.request()), search, first.rest);
    let later = stream::unfold(Some(state), |state| async move {
        let (call, search, rest) = state?;
        Some(match next_page(&call, &search, rest).await {
            Ok(page) => {
                let state = (call, search, page.rest);
                (FollowLine::Page(page.into_answer()), Some(state))
            }
            Err(error) => (FollowLine::Error(error.to_value()), None),
        })
    });
    let replica = call.replica().clone();
    let later = later.take_until(async move { replica.stale().await });

    let lines = stream::iter([FollowLine::Page(first.into_answer())]).chain(later);
    let lines = lines.map(|line| Ok(Frame::data(Bytes::from(to_line(&line)))));
    Reply::stream("application/json", StreamBody::new(lines).boxed_unsync())
}

/// The next page that has a match, or an empty one when a heartbeat is due.
async fn next_page(
    call: &RequestContext,
    search: &Search,
    mut rest: Revisions,
) -> Result<Page, StatusError> {
    let (replica, heartbeat) = (call.replica(), Instant::now() + HEARTBEAT);
    loop {
        if rest.is_empty() {
            sleep(BATCH_DELAY).await;
            let view = match timeout_at(heartbeat, replica.store().wait_revision(rest.from)).await {
                Ok(view) => view.map_err(|error| past_error(error.into()))?,
                // A server that is cut off from the majority must not look like a quiet cluster.
                Err(_) => confirmed_view(replica).await,
            };
            rest.to = view.revision;
        }
        if let Some(why) = replica.fenced() {
            return Err(StatusError::service_unavailable(why.to_string()));
        }
        // A right that is revoked ends with the next page.
        let viewer = Viewer::without_waiting(call).await;
        search.authorize(&viewer).await?;
        let mut page = scan::page(call, &viewer, search, rest)?;
        while viewer.confirm().await {
            page = scan::page(call, &viewer, search, rest)?;
        }
        if !page.is_empty() || Instant::now() >= heartbeat {
            return Ok(page);
        }
        rest = page.rest;
        tokio::task::yield_now().await;
    }
}

/// Waits until a majority confirms a read, or until the server is fenced. A server that gets neither becomes stale.
async fn confirmed_view(replica: &Replica) -> View {
    loop {
        match replica.linearizable(Instant::now() + HEARTBEAT).await {
            Ok(view) => return view,
            Err(_) if replica.fenced().is_some() => return replica.view(),
            Err(_) => sleep(RETRY_DELAY).await,
        }
    }
}
