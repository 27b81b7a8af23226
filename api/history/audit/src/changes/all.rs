//! Runs a whole search for another route.

use apiserver::request::RequestContext;
use protocol::Change;
use seams::Order;
use types::error::StatusError;

use super::filter::Filter;
use super::period::Period;
use super::range::Revisions;
use super::request::Search;
use super::scan;
use crate::viewer::Viewer;

/// A search by the index has one page for this many matches, and few empty ones.
const PAGE: usize = 1_000;
const MAX_PAGES: usize = 200;

pub(crate) struct Found {
    /// Each change has its object.
    pub items: Vec<Change>,
    /// The search ended at `limit`, or at the bound on its cost.
    pub is_cut: bool,
}

/// `from` is 0 for the horizon.
pub(crate) fn find(
    call: &RequestContext,
    viewer: &Viewer,
    filter: Filter,
    revisions: std::ops::RangeInclusive<u64>,
    order: Order,
    limit: usize,
) -> Result<Found, StatusError> {
    let search = Search {
        filter,
        order,
        limit: limit.min(PAGE),
        follow: false,
        show_secrets: false,
        objects: true,
        managers: false,
        lists_pruned: false,
        period: Period::default(),
    };
    let mut rest = Revisions {
        from: *revisions.start(),
        to: *revisions.end(),
    };
    let mut items = Vec::new();
    for _ in 0..MAX_PAGES {
        if rest.is_empty() || items.len() >= limit {
            break;
        }
        let page = scan::page(call, viewer, &search, rest)?;
        rest = page.rest;
        items.extend(page.into_answer().items);
    }
    Ok(Found {
        items,
        is_cut: !rest.is_empty(),
    })
}
