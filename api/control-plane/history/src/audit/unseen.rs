//! What an answer about a scope and a range of revisions cannot see. It follows from the caller's rights and not from the objects, so
//! that it reveals nothing about those.

use std::ops::RangeInclusive;

use apiserver::registry::mirror::{Gap, Origin};
use apiserver::request::RequestContext;
use eventstore::View;
use protocol::{Unseen, UnseenReason};

use super::viewer::Viewer;

const MAX_GAPS: usize = 5;

/// None stands for all resources, and an empty namespace for all.
pub(crate) fn of(
    call: &RequestContext,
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
    rights
        .chain(gaps(&call.replica().view(), resource, range))
        .collect()
}

/// What a mirror has not recorded.
pub(crate) fn gaps(
    view: &View,
    resource: Option<&str>,
    range: &RangeInclusive<u64>,
) -> Vec<Unseen> {
    let overlaps = |gap: &Gap| {
        gap.from.1 <= range.end().saturating_add(1)
            && gap
                .to
                .is_none_or(|(_, to)| gap.is_lossy && to >= *range.start())
    };
    let gaps =
        Gap::all(view).filter(|gap| overlaps(gap) && resource.is_none_or(|it| gap.covers(it)));
    let mut all = Vec::from_iter(gaps.map(|gap| match gap.to {
        Some((to, _)) => format!("changes from {} to {to}", gap.from.0),
        None => format!("changes since {}", gap.from.0),
    }));
    all.extend(
        Origin::of(view)
            .into_iter()
            .flat_map(|it| it.omitted.into_keys())
            .filter(|it| resource.is_none_or(|resource| is_within(resource, it))),
    );
    if all.len() > MAX_GAPS {
        let more = all.drain(MAX_GAPS..).count();
        all.push(format!("{more} more"));
    }
    all.into_iter()
        .map(|what| Unseen {
            reason: UnseenReason::Gap,
            what,
        })
        .collect()
}

/// `omitted` is a resource or an API group.
pub(crate) fn is_within(resource: &str, omitted: &str) -> bool {
    resource == omitted || resource.split('/').next() == Some(omitted)
}
