//! What an answer about a scope and a range of revisions cannot see. It follows from the caller's rights and not from the objects, so
//! that it reveals nothing about those.

use std::ops::RangeInclusive;

use apiserver::coverage::{self, Point, Question};
use apiserver::request::RequestContext;
use eventstore::{Key, View};
use protocol::{Unseen, UnseenReason};

use super::viewer::Viewer;

/// None stands for all resources, and an empty namespace for all.
pub fn of(
    call: &RequestContext,
    viewer: &Viewer,
    resource: Option<&str>,
    namespace: &str,
    range: &RangeInclusive<u64>,
) -> Vec<Unseen> {
    let name = call.query.text("name");
    let key = Key::new(resource.unwrap_or_default(), namespace, name);
    let mut unseen = for_lack_of_rights(viewer, resource, namespace, range);
    unseen.extend(unrecorded(&call.replica().view(), &key, range));
    unseen
}

pub(crate) fn for_lack_of_rights(
    viewer: &Viewer,
    resource: Option<&str>,
    namespace: &str,
    range: &RangeInclusive<u64>,
) -> Vec<Unseen> {
    let sees_all = match resource {
        Some(resource) => {
            viewer.has_named() || viewer.sees_collection(&resource.into(), &namespace.into())
        }
        None => viewer.audits(namespace),
    };
    let earlier = viewer
        .unseen_predecessors(&resource.unwrap_or("*").into(), &namespace.into())
        .filter(|it| it.held_name_after(range.start().saturating_sub(1)));
    let rights = [
        (!sees_all).then(|| "any object that you may not list".to_owned()),
        earlier.map(|_| format!("an earlier namespace {namespace}")),
    ];
    let rights = rights.into_iter().flatten().map(|what| Unseen {
        reason: UnseenReason::Rights,
        what,
    });
    rights.collect()
}

/// What a mirror has not recorded of these objects.
pub fn unrecorded(view: &View, key: &Key, range: &RangeInclusive<u64>) -> Vec<Unseen> {
    let question = Question {
        objects: key,
        changes: Some(period(view, range)),
        accesses: None,
    };
    coverage::missing(view, &question)
}

/// A range that ends at the newest revision reaches into a gap that has no event yet.
pub(crate) fn period(view: &View, range: &RangeInclusive<u64>) -> [Point; 2] {
    let last = match *range.end() >= view.revision {
        true => Point::Now,
        false => Point::Revision(*range.end()),
    };
    [Point::Revision(*range.start()), last]
}
