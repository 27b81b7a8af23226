//! `GET /reckon/v1/holders`: who held a role or a right in a period, who granted it, and when it ended.

mod members;
mod timeline;

use admission::rbac;
use apiserver::filters::own_routes::administrator;
use apiserver::registry::read_at::Moment;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, past_error};
use eventstore::Key;
use eventstore_disk::Verb;
use protocol::{ChangeType, Holders, Holding, Unseen, UnseenReason};
use seams::Order;
use serde_json::Value;
use types::access::Access;
use types::error::StatusError;

use crate::changes::{Filter, all};
use crate::compare::{moment_or_now, start_of_range};
use crate::viewer::Viewer;
use crate::{event_json, last_change, unseen};
use timeline::{Subject, Timeline, Wanted};

/// Of each of the four RBAC resources.
const MAX_CHANGES: usize = 50_000;
const MAX_HOLDINGS: usize = 10_000;

pub async fn serve(call: &RequestContext, viewer: &Viewer) -> Result<Reply, StatusError> {
    let mut timeline = Timeline::new(wanted(call)?);
    let end = moment_or_now(call, call.query.text("until")).await?;
    let from = match call.query.text("since") {
        "" => end.revision(),
        since => start_of_range(call, since).await?,
    };
    if from > end.revision() {
        return Err(StatusError::bad_request("since is later than until"));
    }
    let start = match from {
        0 => None,
        from => Some(Moment::named(call.replica(), &from.to_string(), call.deadline).await?),
    };
    let mut holders = Holders {
        from,
        to: end.revision(),
        ..Holders::default()
    };
    seams::blocking(|| {
        if let Some(start) = &start {
            read_start(call, viewer, start, &mut timeline)?;
        }
        read_changes(call, viewer, &mut holders, &mut timeline)?;
        holders.items = timeline.holdings;
        members::add(call, viewer, &end, &mut holders)?;
        if holders.items.len() > MAX_HOLDINGS {
            holders.items.truncate(MAX_HOLDINGS);
            holders.unseen.push(cut("further holders"));
        }
        holders
            .items
            .sort_by_key(|it| (it.subject_kind.clone(), it.subject_name.clone()));
        Ok(Reply::json(200, &holders))
    })
}

fn wanted(call: &RequestContext) -> Result<Wanted, StatusError> {
    let query = &call.query;
    match ["role", "verb", "resource"].map(|name| query.text(name)) {
        ["", "", ""] => Ok(Wanted::Right(Box::new(administrator()))),
        [role, "", ""] => Ok(Wanted::Role(role.to_owned())),
        ["", verb, resource] if !verb.is_empty() && !resource.is_empty() => {
            let stored = crate::query::kind(call)?.resource();
            let (group, plural) = stored.split_once('/').unwrap_or(("", &stored));
            Ok(Wanted::Right(Box::new(Access {
                subresource: query.text("subresource").to_owned(),
                ..Access::to(verb, group, plural, "", "")
            })))
        }
        _ => Err(StatusError::bad_request(
            "give either a role, or a verb and a resource",
        )),
    }
}

fn is_in_scope(call: &RequestContext, key: &Key) -> bool {
    let namespace = call.query.text("namespace");
    namespace.is_empty() || key.namespace.is_empty() || key.namespace == namespace
}

fn read_start(
    call: &RequestContext,
    viewer: &Viewer,
    start: &Moment,
    timeline: &mut Timeline,
) -> Result<(), StatusError> {
    for resource in rbac::RESOURCES {
        for object in start.list_where(resource, None, |key| is_in_scope(call, key))? {
            timeline.apply(&object.key, &object.to_value(), None);
        }
    }
    let mut holdings = std::mem::take(&mut timeline.holdings);
    for holding in holdings.iter_mut().take(MAX_HOLDINGS) {
        holding.granted = grant_before(call, viewer, start.revision(), timeline.wanted(), holding)?;
    }
    timeline.holdings = holdings;
    Ok(())
}

/// The later of the change that added the subject, and the one that gave the role its right.
fn grant_before(
    call: &RequestContext,
    viewer: &Viewer,
    revision: u64,
    wanted: &Wanted,
    holding: &Holding,
) -> Result<Option<protocol::LogEvent>, StatusError> {
    let last = |key: &Option<protocol::Key>, is_meant: &dyn Fn(&Value, &Value) -> bool| {
        let Some(key) = key.as_ref().map(Key::from) else {
            return Ok(None);
        };
        last_change::find(call.replica().store(), viewer, &key, revision, is_meant)
            .map_err(past_error)
    };
    let namespace = holding.binding.as_ref().map_or("", |key| &key.namespace);
    let is_own = |it: &Subject| it.kind == holding.subject_kind && it.name == holding.subject_name;
    let added = last(&holding.binding, &|before, after| {
        !Subject::all(before, namespace).iter().any(is_own) || before["roleRef"] != after["roleRef"]
    })?;
    let name = holding.role.as_ref().map_or("", |key| &key.name);
    let given = last(&holding.role, &|before, _| {
        !wanted.is_given_by(name, before)
    })?;
    let latest = added
        .into_iter()
        .chain(given)
        .max_by_key(|event| event.last);
    Ok(latest.map(|event| event_json::of_envelope(viewer, &event)))
}

fn read_changes(
    call: &RequestContext,
    viewer: &Viewer,
    holders: &mut Holders,
    timeline: &mut Timeline,
) -> Result<(), StatusError> {
    let revisions = holders.from + 1..=holders.to;
    let mut changes = Vec::new();
    for resource in rbac::RESOURCES {
        let filter = Filter {
            resource: Some(resource.into()),
            verbs: Verb::ALL.into(),
            unfold: true,
            ..Filter::default()
        };
        let found = all::find(
            call,
            viewer,
            filter,
            revisions.clone(),
            Order::Ascending,
            MAX_CHANGES,
        )?;
        changes.extend(found.items);
        holders.unseen.extend(
            found
                .is_cut
                .then(|| cut(&format!("later changes of {resource}"))),
        );
        let all = Key::new(resource, call.query.text("namespace"), "");
        for one in unseen::unrecorded(call, &all, &(holders.from..=holders.to)) {
            if !holders.unseen.contains(&one) {
                holders.unseen.push(one);
            }
        }
    }
    changes.sort_by_key(|change| change.change_revision);
    for change in changes {
        let Some(key) = change.key.as_ref().map(Key::from) else {
            continue;
        };
        let object = change
            .object
            .filter(|_| change.change != Some(ChangeType::Deleted));
        if is_in_scope(call, &key) {
            timeline.apply(&key, &object.unwrap_or_default(), Some(&change.event));
        }
    }
    Ok(())
}

fn cut(what: &str) -> Unseen {
    Unseen {
        reason: UnseenReason::Limit,
        what: what.to_owned(),
    }
}
