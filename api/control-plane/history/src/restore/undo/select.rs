//! Finds the changes that an undo's request names.

use super::{helm, scan};
use crate::audit::viewer::Viewer;
use crate::restore::writers::{MAX_VERSIONS, Version, Writers};
use apiserver::registry::predecessors::UNDO;
use apiserver::request::RequestContext;
use apiserver::response::past_error;
use eventstore::{Intent, Outcome, Time};
use protocol::UndoSelection;
use std::fmt;
use std::sync::Arc;
use types::error::StatusError;
use uuid::Uuid;

pub(super) enum Selector {
    Revision(u64),
    Request(Uuid),
    /// From the revision `since` on.
    User {
        name: String,
        since: u64,
    },
    Release {
        namespace: String,
        name: String,
    },
}

impl Selector {
    pub fn new(
        call: &RequestContext,
        selection: &UndoSelection,
        namespace: Option<&str>,
    ) -> Result<Self, StatusError> {
        let UndoSelection {
            revision,
            id,
            user,
            since,
            release,
            ..
        } = selection.clone();
        match (revision, id, (user, since), release, namespace) {
            (Some(revision), None, (None, None), None, _) => Ok(Self::Revision(revision)),
            (None, Some(id), (None, None), None, _) => Ok(Self::Request(id)),
            (None, None, (Some(name), Some(since)), None, _) => Ok(Self::User {
                name,
                since: first_revision(call, &since)?,
            }),
            (None, None, (None, None), Some(name), Some(namespace)) => Ok(Self::Release {
                namespace: namespace.to_owned(),
                name,
            }),
            _ => Err(StatusError::bad_request(
                "an undo needs exactly one of: revision, id, user with since, or release with the request's namespace",
            )),
        }
    }

    /// `first` is the first selected event. It replaces `since`, because a relative time means another revision in each run, and a
    /// second run recognizes the first by its intent.
    pub fn intent(&self, first: u64) -> Intent {
        let selector = match self {
            Self::User { name, .. } => &Self::User {
                name: name.clone(),
                since: first,
            },
            _ => self,
        };
        Intent::Reconcile {
            what: format!("{UNDO}{selector}").into(),
        }
    }

    /// The selected changes up to the revision `at`, in any order.
    pub fn versions(
        &self,
        writers: &Writers,
        viewer: &Viewer,
        at: u64,
    ) -> Result<Vec<Version>, StatusError> {
        match self {
            Self::Revision(revision) if !(1..=at).contains(revision) => {
                Err(StatusError::bad_request(format!(
                    "there is no revision {revision}; the current revision is {at}"
                )))
            }
            Self::Revision(revision) => {
                let mut versions = of_event(writers, *revision)?;
                // The events of one restore make sense only together.
                if let Some(id) = versions
                    .first()
                    .filter(|it| it.is_restore())
                    .map(|it| it.event.id.uuid)
                {
                    let all = of_request(writers, id, at)?;
                    versions = if all.is_empty() { versions } else { all };
                }
                versions
                    .into_iter()
                    .map(|version| start_of_deletion(writers, version))
                    .collect()
            }
            Self::Request(id) => of_request(writers, *id, at),
            Self::User { name, since } => scan::edits(writers.store, *since..=at, |version| {
                let actor = viewer.author(version.event.last, &version.event.actor);
                let is_user =
                    actor.name() == name || actor.impersonator().is_some_and(|it| it == name);
                Ok(is_user && viewer.sees_change(&version.record))
            }),
            Self::Release { namespace, name } => {
                helm::last_operation(writers.store, viewer, namespace, name, at)
            }
        }
    }
}

/// It completes "Undo …" in history.
impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Revision(revision) => write!(f, "revision {revision}"),
            Self::Request(id) => write!(f, "request {id}"),
            Self::User { name, since } => write!(f, "the changes of {name} since revision {since}"),
            Self::Release { namespace, name } => {
                write!(f, "Helm's last operation on the release {namespace}/{name}")
            }
        }
    }
}

/// As in a search of history, `since` includes the revision or the time itself.
fn first_revision(call: &RequestContext, since: &str) -> Result<u64, StatusError> {
    if let Ok(revision) = since.parse() {
        return Ok(revision);
    }
    let invalid = || {
        StatusError::bad_request(format!(
            "since must be a revision or an RFC 3339 time, not {since:?}"
        ))
    };
    let before = call.replica().find_time(
        eventstore_disk::TimeBound::Before,
        Time::parse(since).ok_or_else(invalid)?,
    );
    Ok(before.map_err(past_error)?.unwrap_or(0) + 1)
}

fn of_event(writers: &Writers, revision: u64) -> Result<Vec<Version>, StatusError> {
    let event = writers.store.recorded_at(revision).map_err(past_error)?;
    let event = event
        .map(|event| Arc::new(event.envelope))
        .filter(|event| event.intent != Intent::Status);
    Ok(event.iter().flat_map(scan::versions_of).collect())
}

fn of_request(writers: &Writers, id: Uuid, at: u64) -> Result<Vec<Version>, StatusError> {
    let store = writers.store;
    let outcomes = store
        .outcomes_of(&[id].into(), 0)
        .map_err(|error| past_error(error.into()))?;
    // Only the newest requests' outcomes are kept.
    if outcomes.is_empty() {
        return scan::edits(store, store.horizon() + 1..=at, |version| {
            Ok(version.event.id.uuid == id)
        });
    }
    let mut versions = Vec::new();
    for outcome in outcomes.into_values() {
        if let Outcome::Accepted { last, .. } = outcome
            && last <= at
        {
            versions.extend(of_event(writers, last)?);
        }
    }
    Ok(versions)
}

/// History shows an object's removal, which a controller may have carried out long after the request. Either revision undoes it.
fn start_of_deletion(writers: &Writers, version: Version) -> Result<Version, StatusError> {
    if version.record.hash.is_some() || version.record.deletion.is_none() || version.is_restore() {
        return Ok(version);
    }
    let earlier = writers.chain(&version.record.key, version.record.before, 0, MAX_VERSIONS)?;
    let start = earlier
        .into_iter()
        .take_while(|version| !version.is_alive())
        .last();
    Ok(start
        .filter(|start| start.event.last != version.event.last)
        .unwrap_or(version))
}
