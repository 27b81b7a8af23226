//! `GET /reckon/v1/why`: the chain of causes behind an object, from its creation (or a given revision) back to an outside action.
//!
//! A controller's event names the revision that triggered it, and the event with that revision is the previous link. An event of a user, an
//! agent or a server has no cause and ends the chain. If the chain reaches the horizon, the links up to there are returned.
//! It also ends before an event that the caller does not see.
//! `state` adds the object's present state. api/base/protocol/openapi.json describes the fields.

mod autoscaling;
mod deletion;
pub mod diagnose;
mod eviction;
pub mod harm;
pub mod health;
mod log;
mod managed;
mod pod;
pub mod records;
pub mod server_events;
mod state;
mod worlds;

pub use records::Stored as Records;
pub use worlds::Worlds;

use apiserver::request::RequestContext;
use apiserver::response::{Reply, past_error};
use audit::compare::moment_or_now;
use audit::event_json::{self, Restores};
use audit::mutations;
use audit::query::{before_horizon, named, number, unseen_revision};
use audit::viewer::Viewer;
use eventstore::{Envelope, Event, Folded, Key};
use eventstore_disk::ReadError;
use kinds::mask;
use protocol::{Chain, Link};
use replica::controllers::FaultKind;
use types::error::StatusError;

/// Links shown at most.
const LINKS_MAX: usize = 64;
/// Versions read at once while the creation is looked for.
const VERSIONS: usize = 32;

/// `?resource=&namespace=&name=[&revision=][&at=][&state=true][&diagnose=true][&showSecrets=true]`
pub async fn serve(
    call: &RequestContext,
    viewer: &Viewer,
    worlds: &Worlds,
) -> Result<Reply, StatusError> {
    let retention = call.replica().view().retention;
    let answer = explain(call, viewer, worlds).await;
    // A horizon may have passed the change at which the answer began. Horizons move seconds apart, so once more is enough.
    if answer.is_ok() || call.replica().view().retention == retention {
        return answer;
    }
    drop(answer);
    explain(call, viewer, worlds).await
}

async fn explain(
    call: &RequestContext,
    viewer: &Viewer,
    worlds: &Worlds,
) -> Result<Reply, StatusError> {
    let moment = moment_or_now(call, call.query.text("at")).await?;
    let (kind, key) = named(call)?;
    viewer.require(&key).await?;
    viewer.require_moment(&key, moment.revision())?;
    let exists = moment.get(&key)?.is_some();
    let revision = number(call, "revision")?;
    let fault = match call.query.text("at") {
        "" => replica::controllers::leader_fault(call.replica()).await,
        _ => None,
    };
    let is_stopped = fault
        .as_ref()
        .is_some_and(|(_, fault)| fault.stops_controllers());
    // The state comes from the fold that has panicked.
    let has_world = call
        .replica()
        .controllers()
        .fault()
        .is_none_or(|it| it.kind != FaultKind::Panicked);
    let wants_state = call.query.flag("state") && has_world;
    let created = if revision.is_none() || wants_state {
        created(call, &key, moment.revision())?
            .filter(|revision| exists || viewer.sees_at(&key, *revision))
    } else {
        None
    };
    let turn = if wants_state || call.query.flag("diagnose") {
        Some(state::turn(call).await?)
    } else {
        None
    };
    let state = if wants_state {
        Some(state::of(call, viewer, worlds, &moment, &key, created).await?)
    } else {
        None
    };
    // While no controller runs, a workload's symptoms say nothing about the changes to it.
    let inquiry = diagnose::Inquiry {
        call,
        viewer,
        worlds,
        moment: &moment,
    };
    let case = if exists && !is_stopped && call.query.flag("diagnose") {
        inquiry.open(&key).await?
    } else {
        None
    };
    drop(turn);
    let diagnosis = match case {
        Some(case) => Some(Box::new(inquiry.close(case).await)),
        None => None,
    };
    // An object whose changes are all pruned may still have a state to explain.
    let has_state = state
        .as_ref()
        .is_some_and(|state| !state.waiting.is_empty() || state.scheduling.is_some());
    let mut answer = match revision.or(created) {
        Some(start) => chain(call, viewer, key.clone(), start)?,
        None if has_state || is_stopped || diagnosis.is_some() => Chain::default(),
        None => {
            before_horizon(call, &key)?;
            return Err(StatusError::not_found(&kind.group, &kind.plural, &key.name));
        }
    };
    answer.state = state.map(Box::new);
    answer.diagnosis = diagnosis;
    seams::blocking(|| managed::add(call, viewer, &moment, &key, &mut answer))?;
    answer.controllers = fault.map(|(leader, mut fault)| {
        fault.object.take_if(|key| !viewer.sees(key));
        fault.describe(&leader)
    });
    answer.at = (!call.query.text("at").is_empty()).then(|| moment.revision());
    Ok(Reply::json(200, &answer))
}

/// The causes of the object's change at revision `start`.
fn chain(
    call: &RequestContext,
    viewer: &Viewer,
    key: Key,
    start: u64,
) -> Result<Chain, StatusError> {
    let mut events = Vec::new();
    let (mut revision, mut wanted) = (start, Some(key));
    let (mut ended, mut is_forbidden) = (false, false);
    while events.len() < LINKS_MAX {
        let event = match call.replica().store().event_at(revision) {
            Ok(Some(event)) => event,
            Ok(None) => break,
            Err(ReadError::Compacted { .. }) if !events.is_empty() => break,
            Err(error) => return Err(past_error(error)),
        };
        if !viewer.sees_event(&event.envelope) {
            if events.is_empty() {
                return Err(unseen_revision(call, revision));
            }
            is_forbidden = true;
            break;
        }
        let Envelope {
            ref cause, first, ..
        } = event.envelope;
        let cause = cause.revision;
        events.push((event, revision, wanted));
        // A cause lies before what it caused: anything else would be no chain.
        if cause == 0 || cause >= first {
            ended = true;
            break;
        }
        (revision, wanted) = (cause, None);
    }
    let envelopes = events.iter().map(|(event, _, _)| &event.envelope);
    let restores = Restores::among(call.replica().store(), envelopes);
    let restores = restores.map_err(|error| past_error(error.into()))?;
    let mut chain: Vec<Link> = events
        .iter()
        .map(|(event, revision, wanted)| link(viewer, &restores, event, *revision, wanted.as_ref()))
        .collect();
    for ((event, _, _), item) in events.iter().zip(&mut chain) {
        item.mutations = mutations::of(call.replica().store(), &event.envelope, item.key.as_ref())
            .map_err(past_error)?;
    }
    if call.query.is_off("showSecrets") {
        chain.iter_mut().for_each(|item| mask_secret(call, item));
    }
    Ok(links(chain, ended, is_forbidden))
}

fn mask_secret(call: &RequestContext, link: &mut Link) {
    if let Some(key) = &link.key
        && let Some(kind) = call.catalog.by_resource(&key.resource)
        && let Some(lines) = &mut link.diff
    {
        mask::diff(kind, lines);
    }
}

/// `is_forbidden`: the last link has a cause that the caller does not see.
fn links(chain: Vec<Link>, is_complete: bool, is_forbidden: bool) -> Chain {
    Chain {
        chain,
        complete: is_complete,
        forbidden: is_forbidden,
        ..Chain::default()
    }
}

/// The revision of the object's last creation; None: it was never there, as far as history reaches.
fn created(call: &RequestContext, key: &Key, at: u64) -> Result<Option<u64>, StatusError> {
    let mut before = Some(at + 1);
    let mut oldest = None;
    loop {
        let versions = call
            .replica()
            .store()
            .history(key, before, VERSIONS)
            .map_err(past_error)?;
        for version in &versions {
            if version.after.is_some() && version.before.is_none() {
                return Ok(Some(version.revision));
            }
            oldest = Some(version.revision);
        }
        // Its creation is before the horizon: the chain begins with the oldest change that is known.
        if versions.len() < VERSIONS {
            return Ok(oldest);
        }
        before = oldest;
    }
}

/// The event, with the change that is meant: the key's, or the revision's, or the first that is not hidden. The caller must see it.
fn link(
    viewer: &Viewer,
    restores: &Restores,
    event: &Event,
    revision: u64,
    wanted: Option<&Key>,
) -> Link {
    let own = restores.item(viewer, &event.envelope);
    let by = |meant: &dyn Fn(&Folded) -> bool| {
        let mut changes = event.objects.iter();
        changes.find(|folded| meant(folded) && viewer.sees_at(&folded.key, folded.revision))
    };
    let meant = wanted
        .and_then(|key| by(&|folded| folded.key == *key))
        .or_else(|| by(&|folded| folded.revision == revision && !folded.key.hidden()))
        .or_else(|| by(&|folded| !folded.key.hidden()));
    match meant {
        Some(folded) => event_json::with_change(
            viewer,
            own,
            &folded.key,
            folded.revision,
            folded.before.as_deref(),
            folded.after.as_deref(),
        )
        .into(),
        None => Link {
            event: own,
            ..Link::default()
        },
    }
}
