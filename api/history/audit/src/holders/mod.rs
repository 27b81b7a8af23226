//! `GET /reckon/v1/holders`: who held a role or a right in a period, who granted it, and when it ended.

mod earlier_grants;
mod members;
mod timeline;
mod wanted;

use admission::rbac;
use apiserver::registry::read_at::Moment;
use apiserver::request::RequestContext;
use apiserver::response::Reply;
use eventstore::{Key, Time};
use eventstore_disk::Verb;
use protocol::{ChangeType, Holders, Unseen, UnseenReason};
use seams::Order;
use types::error::StatusError;

use crate::changes::{Filter, all};
use crate::compare::{moment_or_now, start_of_range};
use crate::coverage::{Question, Statement, time_of};
use crate::viewer::Viewer;
use timeline::{Source, Timeline};
use wanted::Wanted;

/// Of each of the four RBAC resources.
const MAX_CHANGES: usize = 50_000;
const MAX_HOLDINGS: usize = 10_000;

pub async fn serve(call: &RequestContext, viewer: &Viewer) -> Result<Reply, StatusError> {
    let answer = answer(call, viewer).await;
    answer.map_err(|error| with_first_moment(call, error))
}

/// A period cannot begin before the horizon, and no backup can be read here. The error says where it can begin.
fn with_first_moment(call: &RequestContext, error: StatusError) -> StatusError {
    let view = call.replica().view();
    let horizons = rbac::RESOURCES.map(|resource| view.retention.horizon_of(resource));
    let horizon = horizons.into_iter().max().unwrap_or_default();
    let store = call.replica().store();
    let time = time_of(store, horizon);
    let is_pruned = |name: &str| {
        let text = call.query.text(name);
        text.parse().is_ok_and(|revision: u64| revision < horizon)
            || Time::parse(text).is_some_and(|asked| asked < time)
    };
    if error.code != 410 || horizon == 0 || !(is_pruned("since") || is_pruned("until")) {
        return error;
    }

    StatusError::expired(format!(
        "history before {} has been pruned; begin the period at revision {horizon} or later",
        time.milli()
    ))
}

async fn answer(call: &RequestContext, viewer: &Viewer) -> Result<Reply, StatusError> {
    let (wanted, unknown) = Wanted::of(call)?;
    let mut timeline = Timeline::new(wanted);
    let now = call.replica().now();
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
        warnings: Vec::from_iter(unknown),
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
        holders.items.sort_by(|one, other| {
            let subject = (&one.subject_kind, &one.subject_name);
            subject.cmp(&(&other.subject_kind, &other.subject_name))
        });

        let mut statement = Statement::default();
        let to = end.time()?.unwrap_or(now).min(now);
        statement.add(call, &question(call, from, to))?;
        holders.coverage = statement.finish(&mut holders.unseen);
        Ok(Reply::json(200, &holders))
    })
}

fn question(call: &RequestContext, first_revision: u64, to: Time) -> Question {
    let since = call.query.text("since");
    let from = if since.is_empty() {
        Some(to)
    } else {
        let first = (first_revision > 0).then(|| time_of(call.replica().store(), first_revision));
        Time::parse(since).or(first)
    };
    Question::of_rights(call.query.text("namespace"), from, to)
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
            timeline.apply(&object.key, &object.to_value(), Source::Earlier);
        }
    }

    let mut holdings = std::mem::take(&mut timeline.holdings);
    let dated = holdings.len().min(MAX_HOLDINGS);
    let (wanted, revision) = (timeline.wanted(), start.revision());
    earlier_grants::add(call, viewer, wanted, revision, &mut holdings[..dated])?;
    timeline.holdings = holdings;
    Ok(())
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
    }
    changes.sort_by_key(|change| change.change_revision);
    for change in changes {
        let Some(key) = change.key.as_ref().map(Key::from) else {
            continue;
        };
        let object = change
            .object
            .filter(|_| change.change != Some(ChangeType::Deleted));
        let source = if change.baseline {
            Source::Found(&change.event)
        } else {
            Source::Change(&change.event)
        };
        if is_in_scope(call, &key) {
            timeline.apply(&key, &object.unwrap_or_default(), source);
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
