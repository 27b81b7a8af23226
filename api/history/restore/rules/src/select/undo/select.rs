//! Finds the changes that an undo's request names.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;

use eventstore::{Intent, sentences};
use types::error::StatusError;
use uuid::Uuid;

use super::helm;
use super::part::Rest;
use crate::caller::Caller;
use past::Read;
use past::operation::Helm;
use past::{Reader, Version};

/// The search for a command's requests ends this long before the earliest that it has found.
const MAX_PAUSE_MS: i64 = 3_600_000;

pub type Filter<'a> = Box<dyn Fn(&Version) -> Read<bool> + Send + Sync + 'a>;

pub enum Selector<'a> {
    Revisions(BTreeSet<u64>),
    /// A request, a restore, a client's command or a Helm operation.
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
            Self::Id(id) => match Helm::with_id(reader, *id)? {
                Some(operation) => helm::writes(reader, caller, &operation, at),
                None => of_id(reader, *id, at),
            },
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
            } => {
                let until = at.min(until.unwrap_or(at));
                match Helm::last_of(reader, namespace, name, until)? {
                    Some(operation) => helm::writes(reader, caller, &operation, until),
                    None => Ok(Vec::new()),
                }
            }
        }
    }

    /// What the selected changes leave of their operations. A search means only what it has found.
    pub(super) fn rest(
        &self,
        reader: &Reader,
        caller: &dyn Caller,
        selected: &[Version],
    ) -> Read<Rest> {
        match self {
            Self::Search { .. } => Ok(Rest::default()),
            Self::Id(id) => Rest::of(reader, caller, selected, Some(*id)),
            // With `until`, an operation may be cut on purpose.
            Self::Release { until: Some(_), .. } => Ok(Rest::default()),
            Self::Revisions(_) | Self::Release { .. } => Rest::of(reader, caller, selected, None),
        }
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
