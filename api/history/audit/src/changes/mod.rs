//! `GET /reckon/v1/changes`: searches history for the changes of an object, a kind, a namespace or the cluster. See docs/reference/api.md.
//!
//! `range` turns times into revisions, `scan` reads one bounded page of that range, `indexed` lets it skip by the search
//! index, `filter` chooses changes, and `item` renders them.

mod access;
pub(crate) mod all;
mod binding;
mod coverage;
pub mod deleter;
mod field;
mod filter;
mod follow;
mod indexed;
mod item;
mod operation;
mod period;
mod pruned;
mod range;
mod request;
mod scan;

use crate::coverage::Statement;
use crate::viewer::Viewer;
use apiserver::access_log::flush;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, unavailable};
pub use field::FieldPath;
pub use filter::Filter;
use period::Period;
use range::Revisions;
use request::Search;
pub use request::parse_verb;
use std::collections::BTreeSet;
use types::error::StatusError;

pub async fn serve(call: &RequestContext, viewer: &Viewer) -> Result<Reply, StatusError> {
    let mut search = Search::parse(call)?;
    search.authorize(viewer).await?;

    if search.follow {
        call.refuse_if_stale()?;
    }

    let is_first_page = call.query.text("continue").is_empty();
    let now = call.replica().now();
    let mut flushed = BTreeSet::new();
    if is_first_page && !search.filter.access.is_empty() {
        flushed = flush::all(call.registry().access_log(), call.replica()).await;
    }
    let view = call.replica().linearizable(call.deadline).await;
    let view = view.map_err(|error| unavailable(&error))?;

    search.period = Period::of(call, &search.filter, &view)?;
    let revisions = Revisions::of(call, &search, &view)?;
    let mut page = scan::page(call, viewer, &search, revisions)?;
    if is_first_page {
        let question = coverage::question(call, &search, &view, revisions, (flushed, now));
        let mut statement = Statement::default();
        statement.add(call, &question)?;
        page.coverage = Some(statement.finish(&mut page.unseen));
    }

    if search.follow {
        return Ok(follow::stream(call, search, page));
    }
    Ok(Reply::json(200, &page.into_answer()))
}
