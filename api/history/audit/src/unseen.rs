//! What an answer about a scope and a range of revisions cannot see. It follows from the caller's rights and not from the objects, so
//! that it reveals nothing about those.

use std::ops::RangeInclusive;

use apiserver::registry::mirror::{Gap, Origin};
use apiserver::request::RequestContext;
use eventstore::{Key, View};
use protocol::{Unseen, UnseenReason};

use super::viewer::Viewer;

const MAX_GAPS: usize = 5;

/// None stands for all resources, and an empty namespace for all.
pub fn of(
    call: &RequestContext,
    viewer: &Viewer,
    resource: Option<&str>,
    namespace: &str,
    range: &RangeInclusive<u64>,
) -> Vec<Unseen> {
    let (view, key) = (
        &call.replica().view(),
        &Key::new(
            resource.unwrap_or_default(),
            namespace,
            call.query.text("name"),
        ),
    );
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
        .chain(of_scope(view, key))
        .chain(gaps(view, key, range))
        .collect()
}

pub fn of_scope(view: &View, key: &Key) -> impl Iterator<Item = Unseen> {
    Origin::of(view)
        .unwrap_or_default()
        .scope
        .missing(key)
        .into_iter()
        .map(|what| Unseen {
            reason: UnseenReason::Scope,
            what,
        })
}

/// What a mirror has not recorded of these objects.
pub fn gaps(view: &View, key: &Key, range: &RangeInclusive<u64>) -> Vec<Unseen> {
    let overlaps = |gap: &Gap| {
        gap.from.1 <= range.end().saturating_add(1)
            && gap
                .to
                .is_none_or(|(_, to)| gap.is_lossy && to >= *range.start())
    };
    let gaps = Gap::all(view).filter(|gap| overlaps(gap) && gap.overlaps(key));
    let mut all = Vec::from_iter(gaps.map(|gap| match gap.to {
        Some((to, _)) => format!("changes from {} to {to}", gap.from.0),
        None => format!("changes since {}", gap.from.0),
    }));
    all.extend(
        Origin::of(view)
            .unwrap_or_default()
            .omitted_of(&key.resource)
            .cloned(),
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
