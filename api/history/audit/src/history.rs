//! `GET /reckon/v1/history`: an object's changes, newest first, or a request's outcome by its Audit-Id. `GET /reckon/v1/events`: all events.
//! `GET /reckon/v1/revision`: the cluster's revision.

use super::changes::deleter::Deleters;
use super::event_json::{self, Restores};
use super::managed::{PageLinks, managed_by};
use super::mutations;
use super::query::{before_horizon, named, number};
use super::viewer::Viewer;
use apiserver::request::RequestContext;
use apiserver::request::limits::REQUEST_TIMEOUT;
use apiserver::response::{Reply, past_error, unavailable};
use eventstore::Time;
use eventstore::{Envelope, EventKind, Key, Outcome, ProposalId, Rejection};
use eventstore_disk::Verb;
use past::retained;
use protocol::moment::{Parsed, UNIX_SECONDS, parse_in_utc};
use protocol::{Change, EventPage, HistoryPage, RecordedEvent, RequestOutcome, Revision};
use replica::proposal_id_ranges;
use seams::blocking;
use serde_json::Value;
use std::collections::BTreeMap;
use types::error::StatusError;
use uuid::Uuid;

const LIMIT: u64 = 100;
const LIMIT_MAX: u64 = 1_000;

/// `?resource=&namespace=&name=[&limit=&before=]`, or `?id=`. `before` is the `changeRevision` behind which the page before ended.
pub async fn serve(call: &RequestContext, viewer: &Viewer) -> Result<Reply, StatusError> {
    call.replica()
        .linearizable(call.deadline)
        .await
        .map_err(|error| unavailable(&error))?;
    let id = call.query.text("id");
    if !id.is_empty() {
        return outcome(call, viewer, id).await;
    }
    let (_, key) = named(call)?;
    viewer.require(&key).await?;
    of_key(call, viewer, &key)
}

/// A hidden object's changes, for a route that has a right of its own.
pub fn of_hidden_key(call: &RequestContext, key: &Key) -> Result<Reply, StatusError> {
    of_key(call, &Viewer::unrestricted(), key)
}

pub async fn revision(call: &RequestContext) -> Result<Reply, StatusError> {
    let view = call.replica().linearizable(call.deadline).await;
    let view = view.map_err(|error| unavailable(&error))?;
    Ok(Reply::json(
        200,
        &Revision {
            cluster: call.query.flag("cluster").then(|| cluster_name(&view)),
            id: call.query.flag("cluster").then_some(view.cluster),
            gaps: call
                .query
                .flag("cluster")
                .then(|| apiserver::registry::mirror::public_gaps(&view))
                .flatten(),
            revision: view.revision,
            parsed: parsed_moment(call, view.revision).await?,
        },
    ))
}

/// The console has no parser of its own.
async fn parsed_moment(
    call: &RequestContext,
    revision: u64,
) -> Result<Option<String>, StatusError> {
    let text = call.query.text("parse").trim();
    if text.is_empty() {
        return Ok(None);
    }
    let exact = match parse_in_utc(text, call.now_ms()).map_err(StatusError::bad_request)? {
        Parsed::Number(number) if UNIX_SECONDS.contains(&number) && number > revision => {
            Time::from_s(number as i64).milli()
        }
        Parsed::Number(number) => {
            super::query::check_not_far_ahead(number, revision)?;
            if number > revision {
                return Err(StatusError::bad_request(format!(
                    "revision {number} is in the future; the current revision is {revision}"
                )));
            }
            number.to_string()
        }
        Parsed::Now => revision.to_string(),
        Parsed::Rfc3339 => Time::parse(text).map_or_else(|| text.to_owned(), Time::milli),
        Parsed::Instant(time) | Parsed::Local(time) => {
            Time::from_ms(time.timestamp_millis()).milli()
        }
    };

    // After a step back of the clock, history has times that are still to come. Only a read can tell those from the future.
    if Time::parse(&exact).is_some_and(|time| time > call.replica().now()) {
        crate::moment_or_now(call, &exact).await?;
    }
    Ok(Some(exact))
}

fn of_key(call: &RequestContext, viewer: &Viewer, key: &Key) -> Result<Reply, StatusError> {
    let limit = limit(call)?;
    let (mut versions, mut before) = (Vec::new(), number(call, "before")?);
    while versions.len() < limit {
        let batch = call
            .replica()
            .store()
            .history(key, before, limit)
            .map_err(past_error)?;
        let is_last = batch.len() < limit;
        before = batch.last().map(|version| version.revision);
        versions.extend(
            batch
                .into_iter()
                .filter(|version| viewer.sees_at(key, version.revision)),
        );
        if is_last {
            break;
        }
    }
    versions.truncate(limit);
    if versions.is_empty() {
        before_horizon(call, key)?;
    }
    let envelopes = versions.iter().map(|version| &version.event.envelope);
    let restores = restores(call, envelopes)?;
    let mut items: Vec<Change> = versions
        .iter()
        .map(|version| {
            event_json::with_change(
                viewer,
                restores.item(viewer, &version.event.envelope),
                key,
                version.revision,
                version.before.as_deref(),
                version.after.as_deref(),
            )
        })
        .collect();
    for (version, item) in versions.iter().zip(&mut items) {
        item.mutations = mutations::of(
            call.replica().store(),
            &version.event.envelope,
            item.key.as_ref(),
        )
        .map_err(past_error)?;
    }

    let changes = versions.iter().map(|it| &it.event.envelope).zip(&mut items);
    blocking(|| add_managers(call, viewer, changes))?;
    Ok(Reply::json(200, &HistoryPage { items }))
}

fn add_managers<'a>(
    call: &RequestContext,
    viewer: &Viewer,
    changes: impl Iterator<Item = (&'a Envelope, &'a mut Change)>,
) -> Result<(), StatusError> {
    let store = call.replica().store();
    let mut links = PageLinks::new(store, viewer);
    let mut deleters = Deleters::new(store, &call.catalog);
    // The page's limit bounds the work.
    let mut cost = 0;

    for (event, item) in changes {
        let mut records = event.happened.changes().iter();
        let Some(record) = records.find(|it| it.revision == item.change_revision) else {
            continue;
        };
        let deleted_by = match Verb::of(event, Some(record)) {
            Verb::Delete => retained(deleters.find(event, record, &mut cost).map_err(past_error))?,
            Verb::Create | Verb::Update | Verb::Patch => None,
        };

        let deletion = deleted_by.flatten().map(|it| it.record);
        let link = links.find(event, record, deletion.as_ref(), &mut cost)?;
        item.managed = link.map(|link| managed_by(&link, viewer));
    }
    Ok(())
}

/// `?from=&to=&limit=`: events in order, each with the keys it changed. Without `from` they begin where history does.
pub async fn events(call: &RequestContext, viewer: &Viewer) -> Result<Reply, StatusError> {
    let view = call
        .replica()
        .linearizable(call.deadline)
        .await
        .map_err(|error| unavailable(&error))?;
    let to = number(call, "to")?.unwrap_or(view.revision);
    // A `to` before the horizon is refused, as such a `from` is.
    let begins = call.replica().store().horizon().max(1).min(to);
    let from = number(call, "from")?.unwrap_or(begins);
    let recorded = call
        .replica()
        .store()
        .recorded(from..=to, limit(call)?)
        .map_err(past_error)?;
    let restores = restores(call, recorded.iter().map(|event| &event.envelope))?;
    let items: Vec<RecordedEvent> = recorded
        .iter()
        // The route needs the right to all history, which may have been revoked since the router asked.
        .filter(|_| viewer.sees_everything())
        .map(|event| RecordedEvent {
            event: restores.item(viewer, &event.envelope),
            digest: event.digest.to_string(),
            keys: match &event.envelope.happened {
                EventKind::Objects(records) => {
                    let shown = records.iter().filter(|record| !record.key.hidden());
                    Some(shown.map(|record| record.key.to_string()).collect())
                }
                _ => None,
            },
        })
        .collect();
    Ok(Reply::json(
        200,
        &EventPage {
            items,
            revision: view.revision,
        },
    ))
}

fn restores<'a>(
    call: &RequestContext,
    envelopes: impl Iterator<Item = &'a Envelope>,
) -> Result<Restores, StatusError> {
    let store = call.replica().store();
    Restores::among(store, envelopes).map_err(|error| past_error(error.into()))
}

fn limit(call: &RequestContext) -> Result<usize, StatusError> {
    Ok(number(call, "limit")?.unwrap_or(LIMIT).clamp(1, LIMIT_MAX) as usize)
}

/// A client chooses its Audit-Id, so the id of another's request can be guessed.
fn sees_outcome(call: &RequestContext, viewer: &Viewer, outcome: &Outcome) -> bool {
    match outcome {
        _ if viewer.sees_everything() => true,
        Outcome::Accepted { last, .. } => match call.replica().store().recorded_at(*last) {
            Ok(Some(event)) => {
                viewer.is(&event.envelope.actor) || viewer.sees_event(&event.envelope)
            }
            Ok(None) | Err(_) => false,
        },
        Outcome::Rejected(rejection) => {
            matches!(&**rejection, Rejection::Expectation { key, .. } if viewer.sees(key))
        }
    }
}

/// What came of a request: of its last try that is still known, and all that it did.
async fn outcome(call: &RequestContext, viewer: &Viewer, id: &str) -> Result<Reply, StatusError> {
    // It, another try behind one that was rejected, or another part may be on its way into the log yet.
    let decided = call.replica().barrier(call.deadline).await;
    // The events are not read: they may be past the horizon, and the outcome is known all the same.
    let known = call
        .replica()
        .store()
        .outcomes_among(&proposal_id_ranges(id));
    let mut known = known.map_err(|error| past_error(error.into()))?;
    known.retain(|_, outcome| sees_outcome(call, viewer, outcome));
    let accepted = known.iter().filter_map(|(id, outcome)| match outcome {
        Outcome::Accepted { last, .. } => Some((*last, id.uuid)),
        Outcome::Rejected(_) => None,
    });
    let accepted: BTreeMap<u64, Uuid> = accepted.collect();
    // Callers may have named several alike: that which did something last.
    let newest = accepted.last_key_value().map(|(_, uuid)| *uuid);
    let of_newest = |id: &ProposalId| newest.is_none_or(|uuid| id.uuid == uuid);
    let last = known.into_iter().rfind(|(id, _)| of_newest(id));
    if decided.is_err() && !matches!(last, Some((_, Outcome::Accepted { .. }))) {
        return Err(StatusError::timeout(
            &format!(
                "the outcome of request {id} is not known yet, and it may still be applied; try again"
            ),
            1,
        ));
    }
    let (ProposalId { attempt, .. }, outcome) = last.ok_or_else(|| {
        // Who is cut off from the others tries on for as long as its caller may wait, and they can't know.
        let s = REQUEST_TIMEOUT.as_secs();
        StatusError::new(404, "NotFound", format!("no record of request {id}: it has changed nothing so far, or its outcome is no longer retained. A partitioned server may still apply it up to {s} s after it was sent"), Value::Null)
    })?;
    let request = RequestOutcome {
        id: id.to_owned(),
        attempt,
        revisions: accepted.into_keys().collect(),
        ..RequestOutcome::default()
    };
    let answer = match outcome {
        Outcome::Accepted { first, last } => RequestOutcome {
            outcome: protocol::Outcome::Accepted,
            first: Some(first),
            revision: Some(last),
            ..request
        },
        Outcome::Rejected(rejection) => RequestOutcome {
            outcome: protocol::Outcome::Rejected,
            why: Some(rejection.to_string()),
            ..request
        },
    };
    Ok(Reply::json(200, &answer))
}

/// An annotation of `kube-system`, or else the start of the id.
fn cluster_name(view: &eventstore::View) -> String {
    let system = view
        .get(&Key::namespace_object("kube-system"))
        .map_or_default(|it| it.to_value());
    let id = format!("cluster {:08x}", view.cluster.as_fields().0);
    let name = system["metadata"]["annotations"]["reckon.dev/cluster-name"]
        .as_str()
        .unwrap_or(&id);
    if apiserver::registry::outbound::is_disabled(view) {
        format!("{name} (fork)")
    } else if apiserver::registry::mirror::Origin::of(view).is_some() {
        format!("{name} (mirror)")
    } else {
        name.to_owned()
    }
}
