//! What an answer about a scope and a range of revisions cannot see. It follows from the caller's rights and not from the objects, so
//! that it reveals nothing about those.

use std::ops::RangeInclusive;

use apiserver::coverage::{Point, Recording};
use apiserver::request::RequestContext;
use eventstore::{Key, Time, View};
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
    unseen.extend(unrecorded(call, &key, range));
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
pub fn unrecorded(call: &RequestContext, key: &Key, range: &RangeInclusive<u64>) -> Vec<Unseen> {
    let view = &call.replica().view();
    let Some(mirror) = Recording::of(view) else {
        return Vec::new();
    };
    mirror.missing(key, period(call, view, range))
}

/// A mirror writes nothing while it is down, so a time in that gap resolves to a revision before it. The request's own time therefore
/// ends the period. A range that ends at the newest revision reaches into a gap that has no event yet.
pub(crate) fn period(
    call: &RequestContext,
    view: &View,
    range: &RangeInclusive<u64>,
) -> [Point; 2] {
    let ends = ["until", "before", "at"].map(|name| Time::parse(call.query.text(name)));
    let last = match ends.into_iter().flatten().min() {
        Some(time) => Point::Time(time),
        None if *range.end() >= view.revision => Point::Now,
        None => Point::Revision(*range.end()),
    };
    [Point::Revision(*range.start()), last]
}
