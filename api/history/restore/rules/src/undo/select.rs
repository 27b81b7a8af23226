//! Finds the changes that an undo's request names.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use eventstore::{Intent, sentences};
use types::error::StatusError;
use uuid::Uuid;

use super::helm;
use crate::caller::Caller;
use crate::history::Read;
use crate::scan;
use crate::step::Note;
use crate::writers::{MAX_VERSIONS, Version, Writers};

/// The search for a command's requests ends this long before the earliest that it has found.
const MAX_PAUSE_MS: i64 = 3_600_000;
/// The revisions on each side of a request that are searched for the rest of its command.
const NEAR_REVISIONS: u64 = 5_000;

pub type Filter<'a> = Box<dyn Fn(&Version) -> Read<bool> + Send + Sync + 'a>;

pub enum Selector<'a> {
    Revisions(BTreeSet<u64>),
    /// A request, a restore or a client's command.
    Id(Uuid),
    /// The changes that pass the filter. Without `user`, only those of users.
    Search {
        user: Option<String>,
        revisions: RangeInclusive<u64>,
        filter: Filter<'a>,
    },
    Release {
        namespace: String,
        name: String,
        /// The last operation up to this revision.
        until: Option<u64>,
    },
}

impl Selector<'_> {
    /// `first` is the first selected event. It replaces `since`, because a relative time means another revision in each run, and a
    /// second run recognizes the first by its intent.
    pub(super) fn intent(&self, first: u64) -> Intent {
        match self {
            Self::Search { user, .. } => sentences::undo(search_text(user.as_deref(), first)),
            _ => sentences::undo(self),
        }
    }

    /// The selected changes up to the revision `at`, in any order.
    pub(super) fn versions(
        &self,
        writers: &Writers,
        caller: &dyn Caller,
        at: u64,
    ) -> Read<Vec<Version>> {
        match self {
            Self::Revisions(revisions) => Ok(revisions
                .iter()
                .map(|it| of_revision(writers, *it, at))
                .collect::<Read<Vec<_>>>()?
                .concat()),
            Self::Id(id) => of_id(writers, *id, at),
            Self::Search {
                user,
                revisions,
                filter,
            } => scan::changes(
                &**writers.store,
                *revisions.start()..=at.min(*revisions.end()),
                |it| {
                    Ok((it.is_edit() || user.is_some() && it.user().is_none())
                        && caller.sees_change(&it.record)
                        && filter(it)?)
                },
            ),
            Self::Release {
                namespace,
                name,
                until,
            } => helm::last_operation(
                &**writers.store,
                caller,
                namespace,
                name,
                at.min(until.unwrap_or(at)),
            ),
        }
    }

    /// Mentions the other requests of the command that a selected revision belongs to.
    pub(super) fn rest_of_command(
        &self,
        writers: &Writers,
        caller: &dyn Caller,
        first: &Version,
        selected: &BTreeSet<u64>,
    ) -> Read<Option<Note>> {
        let (Self::Revisions(_), Some(id)) = (self, first.event.command_id()) else {
            return Ok(None);
        };
        let (view, revision) = (writers.store.view(), first.event.last);
        let near = revision
            .saturating_sub(NEAR_REVISIONS)
            .max(view.retention.horizon() + 1)
            ..=view.revision.min(revision + NEAR_REVISIONS);
        let rest = scan::changes(&**writers.store, near, |it| {
            Ok(it.is_edit()
                && it.event.command_id() == Some(id)
                && !selected.contains(&it.event.last)
                && caller.sees_change(&it.record))
        })?;
        let Some(other) = rest.last() else {
            return Ok(None);
        };
        let more = match rest.len() - 1 {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        Ok(Some(Note::new(
            &first.record.key,
            format!(
                "the same command also changed {}{more}; to undo all of it: reckon undo --id {id}",
                other.record.key
            ),
        )))
    }
}

fn search_text(user: Option<&str>, since: u64) -> String {
    format!(
        "the changes{} since revision {since}",
        user.map_or(String::new(), |name| format!(" of {name}"))
    )
}

/// It completes "Undo …" in history.
impl fmt::Display for Selector<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Revisions(all) => {
                if all.len() > 1 {
                    write!(f, "{} changes, starting with ", all.len())?;
                }
                write!(f, "revision {}", all.first().unwrap_or(&0))
            }
            Self::Id(id) => write!(f, "request {id}"),
            Self::Search {
                user, revisions, ..
            } => f.write_str(&search_text(user.as_deref(), *revisions.start())),
            Self::Release {
                namespace,
                name,
                until,
            } => {
                write!(f, "Helm's last operation on the release {namespace}/{name}")?;
                until.map_or(Ok(()), |until| write!(f, " up to revision {until}"))
            }
        }
    }
}

fn of_revision(writers: &Writers, revision: u64, at: u64) -> Read<Vec<Version>> {
    if !(1..=at).contains(&revision) {
        return Err(StatusError::bad_request(format!(
            "there is no revision {revision}; the current revision is {at}"
        )));
    }
    let mut versions = of_event(writers, revision)?;
    // The events of one restore make sense only together.
    if let Some(id) = versions
        .first()
        .filter(|it| it.is_restore())
        .map(|it| it.event.id.uuid)
    {
        versions.extend(of_id(writers, id, at)?);
    }
    versions
        .into_iter()
        .map(|version| start_of_deletion(writers, version))
        .collect()
}

fn of_event(writers: &Writers, revision: u64) -> Read<Vec<Version>> {
    let event = writers
        .store
        .event_at(revision)?
        .map(Arc::new)
        .filter(|event| event.intent != Intent::Status);
    Ok(event.iter().flat_map(scan::versions_of).collect())
}

fn of_id(writers: &Writers, id: Uuid, at: u64) -> Read<Vec<Version>> {
    let (history, mut versions) = (&**writers.store, Vec::new());
    if let Some(events) = history.accepted(id)? {
        for last in events.into_iter().filter(|last| *last <= at) {
            versions.extend(of_event(writers, last)?);
        }
        return Ok(versions);
    }
    scan::backwards(
        history,
        history.view().retention.horizon() + 1..=at,
        |event| {
            let time = event.time;
            if event.id.uuid == id || event.command_id() == Some(id) {
                versions.extend(scan::versions_of(&Arc::new(event)).filter(Version::is_edit));
            }
            if versions.len() > scan::MAX_CHANGES {
                return Err(scan::too_much());
            }
            Ok(versions
                .last()
                .is_none_or(|it| it.event.time.since_ms(time) <= MAX_PAUSE_MS))
        },
    )?;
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
