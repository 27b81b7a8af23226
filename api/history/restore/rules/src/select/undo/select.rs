//! Finds the changes that an undo's request names.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;

use eventstore::{Intent, sentences};
use types::error::StatusError;
use uuid::Uuid;

use super::helm;
use crate::caller::Caller;
use crate::notes::Note;
use crate::reason::{Reason, Warning};
use past::Read;
use past::{Reader, Version};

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
        reader: &Reader,
        caller: &dyn Caller,
        at: u64,
    ) -> Read<Vec<Version>> {
        match self {
            Self::Revisions(revisions) => Ok(revisions
                .iter()
                .map(|it| of_revision(reader, *it, at))
                .collect::<Read<Vec<_>>>()?
                .concat()),
            Self::Id(id) => of_id(reader, *id, at),
            Self::Search {
                user,
                revisions,
                filter,
            } => reader.scan_changes(*revisions.start()..=at.min(*revisions.end()), |it| {
                Ok((it.is_edit() || user.is_some() && it.user().is_none())
                    && caller.sees(&it.record.key)
                    && filter(it)?)
            }),
            Self::Release {
                namespace,
                name,
                until,
            } => helm::last_operation(reader, caller, namespace, name, at.min(until.unwrap_or(at))),
        }
    }

    /// Mentions the other requests of the command that a selected revision belongs to.
    pub(super) fn rest_of_command(
        &self,
        reader: &Reader,
        caller: &dyn Caller,
        first: &Version,
        selected: &BTreeSet<u64>,
    ) -> Read<Option<Note>> {
        let (Self::Revisions(_), Some(id)) = (self, first.event.command_id()) else {
            return Ok(None);
        };
        let (view, revision) = (reader.view(), first.event.last);
        let near = revision
            .saturating_sub(NEAR_REVISIONS)
            .max(view.retention.horizon() + 1)
            ..=view.revision.min(revision + NEAR_REVISIONS);
        let rest = reader.scan_changes(near, |it| {
            Ok(it.is_edit()
                && it.event.command_id() == Some(id)
                && !selected.contains(&it.event.last)
                && caller.sees(&it.record.key))
        })?;
        let Some(other) = rest.last() else {
            return Ok(None);
        };

        let warning = Warning::RestOfCommand {
            other: other.record.key.clone(),
            more: rest.len() - 1,
            id,
        };
        Ok(Some(Note::new(&first.record.key, Reason::Warning(warning))))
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

fn of_revision(reader: &Reader, revision: u64, at: u64) -> Read<Vec<Version>> {
    if !(1..=at).contains(&revision) {
        return Err(StatusError::bad_request(format!(
            "there is no revision {revision}; the current revision is {at}"
        )));
    }
    let mut versions = of_event(reader, revision)?;
    // The events of one restore make sense only together.
    if let Some(id) = versions
        .first()
        .filter(|it| it.is_restore())
        .map(|it| it.event.id.uuid)
    {
        versions.extend(of_id(reader, id, at)?);
    }
    versions
        .into_iter()
        .map(|version| start_of_deletion(reader, version))
        .collect()
}

fn of_event(reader: &Reader, revision: u64) -> Read<Vec<Version>> {
    let mut versions = reader.changes_at(revision)?;
    versions.retain(|it| it.event.intent != Intent::Status);
    Ok(versions)
}

fn of_id(reader: &Reader, id: Uuid, at: u64) -> Read<Vec<Version>> {
    let mut versions = Vec::new();
    if let Some(events) = reader.accepted(id)? {
        for last in events.into_iter().filter(|last| *last <= at) {
            versions.extend(of_event(reader, last)?);
        }
        return Ok(versions);
    }
    reader.scan_events(reader.view().retention.horizon() + 1..=at, |event| {
        let time = event.time;
        if event.id.uuid == id || event.command_id() == Some(id) {
            versions.extend(reader.versions_of(&event).filter(Version::is_edit));
        }
        if versions.len() > past::MAX_SCANNED_CHANGES {
            return Err(past::too_much_history());
        }
        Ok(versions
            .last()
            .is_none_or(|it| it.event.time.since_ms(time) <= MAX_PAUSE_MS))
    })?;
    Ok(versions)
}

/// History shows an object's removal, which a controller may have carried out long after the request. Either revision undoes it.
fn start_of_deletion(reader: &Reader, version: Version) -> Result<Version, StatusError> {
    if version.record.hash.is_some() || version.record.deletion.is_none() || version.is_restore() {
        return Ok(version);
    }

    let mut start = None;
    for earlier in reader.lineage(&version.record.key, version.record.before, 0) {
        let earlier = earlier?;
        if earlier.is_alive() {
            break;
        }
        start = Some(earlier);
    }
    Ok(start
        .filter(|start| start.event.last != version.event.last)
        .unwrap_or(version))
}
