//! Puts a search as a question of coverage, and names what each page could not see.

use std::collections::BTreeSet;

use apiserver::request::RequestContext;
use eventstore::{Key, Time, View};
use protocol::{AccessVerb, RecordSort, Unseen};

use super::filter::Filter;
use super::range::Revisions;
use super::request::Search;
use crate::coverage::{Question, time_of};
use crate::unseen;
use crate::viewer::Viewer;

/// `flushed` names the servers that have written all their accesses for this search, and `now` is a time before they did.
pub(super) fn question(
    call: &RequestContext,
    search: &Search,
    view: &View,
    revisions: Revisions,
    (flushed, now): (BTreeSet<String>, Time),
) -> Question {
    let (store, filter) = (call.replica().store(), &search.filter);
    let (since, until) = (call.query.text("since"), call.query.text("until"));
    let from = match since.parse::<u64>() {
        Ok(0) => None,
        Ok(revision) => Some(time_of(store, revision)),
        Err(_) => Time::parse(since).or(search.follow.then_some(now)),
    };

    let before = call.query.text("before");
    let last_revisions = [
        until.parse::<u64>().ok(),
        before.parse::<u64>().ok().map(|it| it.saturating_sub(1)),
    ];
    let last_revision = last_revisions.into_iter().flatten().min();
    let last_revision = last_revision.filter(|revision| *revision < view.revision);
    let ends = [
        last_revision.map(|revision| time_of(store, revision)),
        Time::parse(until),
        Time::parse(before),
    ];
    let to = ends.into_iter().flatten().fold(now, Time::min);
    let finds_late_records = call.query.flag("happened") && Some(to) == Time::parse(until);

    let range = revisions.from..=search.period.end_of(revisions.to);
    Question {
        objects: vec![objects(filter)],
        sorts: sorts(filter),
        from: from.map(|from| from.min(now)),
        to,
        points: unseen::period(call, view, &range),
        user: filter.user.as_ref().map(ToString::to_string),
        names_credential: filter.credential.is_some(),
        ends_by_time_of_writing: to < now && !finds_late_records,
        flushed,
    }
}

pub(super) fn of_page(
    call: &RequestContext,
    viewer: &Viewer,
    search: &Search,
    revisions: Revisions,
) -> Vec<Unseen> {
    let (filter, objects) = (&search.filter, objects(&search.filter));
    let range = revisions.from..=search.period.end_of(revisions.to);
    let resource = filter.resource.as_deref();

    let mut all = unseen::for_lack_of_rights(viewer, resource, &objects.namespace, &range);
    if !filter.verbs.is_empty() {
        all.extend(unseen::unrecorded(call, &objects, &range));
    }
    all
}

fn objects(filter: &Filter) -> Key {
    Key {
        resource: filter.resource.clone().unwrap_or_default(),
        namespace: filter.namespace.clone().unwrap_or_default(),
        name: filter.name.clone().unwrap_or_default(),
    }
}

fn sorts(filter: &Filter) -> Vec<RecordSort> {
    let mut sorts = Vec::new();
    if !filter.verbs.is_empty() {
        sorts.push(RecordSort::Changes);
    }
    for (verb, sort) in [
        (AccessVerb::Read, RecordSort::SecretReads),
        (AccessVerb::Exec, RecordSort::Exec),
        (AccessVerb::Attach, RecordSort::Attach),
        (AccessVerb::Portforward, RecordSort::Portforward),
        (AccessVerb::Issue, RecordSort::Issue),
        (AccessVerb::Denied, RecordSort::Refusals),
    ] {
        if filter.access.contains(&verb) {
            sorts.push(sort);
        }
    }
    sorts
}
