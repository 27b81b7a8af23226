//! What a search could not see: for lack of rights, or because it was not recorded.

use std::collections::BTreeSet;

use apiserver::coverage::{self, AccessQuestion, Question};
use apiserver::request::RequestContext;
use eventstore::{Key, Time};
use protocol::Unseen;

use super::range::Revisions;
use super::request::Search;
use crate::unseen;
use crate::viewer::Viewer;

/// `flushed` names the servers that have written all their accesses for this search.
pub(super) fn accesses(call: &RequestContext, flushed: BTreeSet<String>) -> AccessQuestion {
    let replica = call.replica();
    let time_of = |revision: u64| {
        let event = replica.store().recorded_at(revision).ok().flatten();
        event.map(|event| event.envelope.time)
    };
    let bound = |name: &str| {
        let text = call.query.text(name);
        Time::parse(text).or_else(|| time_of(text.parse().ok()?))
    };
    let now = replica.now();
    let horizon = replica.store().horizon();
    let members = replica.node().status().members.into_iter();
    AccessQuestion {
        from: bound("since").or_else(|| time_of(horizon).filter(|_| horizon > 0)),
        to: bound("until").map_or(now, |until| until.min(now)),
        flushed,
        members: members.map(|member| member.peer.name).collect(),
    }
}

pub(super) fn of_page(
    call: &RequestContext,
    viewer: &Viewer,
    search: &Search,
    revisions: Revisions,
) -> Vec<Unseen> {
    let filter = &search.filter;
    let view = call.replica().view();
    let range = revisions.from..=search.period.end_of(revisions.to);
    let namespace = filter.namespace.as_deref().unwrap_or_default();
    let resource = filter.resource.as_deref();
    let name = filter.name.as_deref().unwrap_or_default();
    let question = Question {
        objects: &Key::new(resource.unwrap_or_default(), namespace, name),
        changes: (!filter.verbs.is_empty()).then(|| unseen::period(call, &view, &range)),
        accesses: search.accesses.as_ref(),
    };
    let mut all = unseen::for_lack_of_rights(viewer, resource, namespace, &range);
    all.extend(coverage::missing(&view, &question));
    all
}
