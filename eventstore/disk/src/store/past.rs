//! Reads of the past: an object, a list, an event or an object's history, as of a revision or a time.
//!
//! A revision inside an event was never visible to a client; `event_end` gives the one that was. These methods block on the disk.

use crate::history::database::Recorded;
use crate::history::key_sets;
use crate::history::layout::Name;
use crate::history::past::{Bounds, Version, object_of};
use crate::history::published::Published;
use crate::history::times::{Found, TimeBound};
use crate::{ReadError, Store, StoreError};
use eventstore::{Envelope, Event, EventKind, Key, Object, Text, Time};
use seams::blocking;
use std::ops::{Bound, RangeBounds, RangeInclusive};
use std::sync::Arc;

/// One page of a list at a past revision.
#[derive(Clone, Debug)]
pub struct Page {
    pub objects: Vec<Arc<Object>>,
    /// Whether more objects follow.
    pub more: bool,
}

impl Store {
    /// The oldest readable revision; 0 if nothing was pruned.
    pub fn horizon(&self) -> u64 {
        self.published().view.retention.horizon()
    }

    /// An object as it was at a revision.
    pub fn object_at(&self, key: &Key, revision: u64) -> Result<Option<Arc<Object>>, ReadError> {
        self.read_at(Some(&key.resource), revision, |published| {
            if let Some(object) = published.unchanged_since(key, revision) {
                return Ok(Some(object.clone()));
            }
            let version = blocking(|| published.history.version_at(key, revision))?;
            Ok(version.and_then(|(_, version)| object_of(version)))
        })
    }

    /// The revision of a key's last change up to `revision`, which may be its removal.
    pub fn last_change(&self, key: &Key, revision: u64) -> Result<Option<u64>, ReadError> {
        self.read_at(Some(&key.resource), revision, |published| {
            if let Some(object) = published.unchanged_since(key, revision) {
                return Ok(Some(object.revision()));
            }
            Ok(blocking(|| published.history.version_at(key, revision))?.map(|(at, _)| at))
        })
    }

    /// Up to `limit` of a resource's objects at a revision, ordered by (namespace, name), within `range` and optionally one
    /// namespace. The cost depends on the number of objects that existed then.
    pub fn list_at(
        &self,
        resource: &str,
        namespace: Option<&str>,
        revision: u64,
        range: impl RangeBounds<Name>,
        limit: usize,
    ) -> Result<Page, ReadError> {
        let bounds = within(namespace, &range);
        let fetch_limit = limit.saturating_add(1);
        let mut objects: Vec<_> = self.read_at(Some(resource), revision, |published| {
            if published.view.last_change(resource) > revision {
                return blocking(|| published.past_list(resource, revision, &bounds, fetch_limit));
            }
            let objects = published.view.range(resource, bounds.0.clone());
            let inside = |object: &&Arc<Object>| {
                !key_sets::is_past_end(
                    &bounds,
                    &(object.key.namespace.clone(), object.key.name.clone()),
                )
            };
            Ok(objects
                .take_while(inside)
                .take(fetch_limit)
                .cloned()
                .collect())
        })?;
        let more = objects.len() > limit;
        objects.truncate(limit);
        Ok(Page { objects, more })
    }

    /// The keys of [`Self::list_at`], so that a caller can authorize an object before it is read.
    pub fn keys_at(
        &self,
        resource: &str,
        namespace: Option<&str>,
        revision: u64,
        range: impl RangeBounds<Name>,
        limit: usize,
    ) -> Result<Vec<Key>, ReadError> {
        let bounds = within(namespace, &range);
        let names = self.read_at(Some(resource), revision, |published| {
            if published.view.last_change(resource) > revision {
                return blocking(|| {
                    key_sets::names_at(&published.history, resource, revision, &bounds, limit)
                });
            }
            let names = published
                .view
                .range(resource, bounds.0.clone())
                .map(|it| (it.key.namespace.clone(), it.key.name.clone()));
            Ok(names
                .take_while(|name| !key_sets::is_past_end(&bounds, name))
                .take(limit)
                .collect())
        })?;
        Ok(names
            .into_iter()
            .map(|(namespace, name)| Key::new(resource, namespace, name))
            .collect())
    }

    /// The event whose range holds a revision. None: there is no such event yet, or the revision is 0.
    pub fn event_at(&self, revision: u64) -> Result<Option<Arc<Event>>, ReadError> {
        if revision > self.published().view.revision {
            return Ok(None);
        }
        self.read_at(None, revision, |published| {
            blocking(|| match published.event_containing(revision)? {
                Some(recorded) => published.load_event(recorded).map(Some),
                None => Ok(None),
            })
        })
    }

    /// Like [`Self::event_at`], without loading the objects.
    pub fn recorded_at(&self, revision: u64) -> Result<Option<Recorded>, ReadError> {
        if revision > self.published().view.revision {
            return Ok(None);
        }
        self.read_at(None, revision, |published| {
            blocking(|| published.event_containing(revision))
        })
    }

    /// The last revision of the event that contains `revision`. Only such revisions were ever visible to clients.
    pub fn event_end(&self, revision: u64) -> Result<u64, ReadError> {
        self.read_at(None, revision, |published| {
            if revision == 0 || revision == published.view.revision {
                return Ok(revision);
            }
            match blocking(|| published.event_containing(revision))? {
                Some(recorded) => Ok(recorded.revision()),
                None => {
                    let what = format_args!("event {revision}");
                    Err(published.history.missing(what))
                }
            }
        })
    }

    /// Checks that a revision is an event's last, because a backup cannot start or resume inside an event.
    pub(crate) fn check_event_end(&self, revision: u64) -> Result<(), ReadError> {
        match self.event_end(revision)? {
            end if end == revision => Ok(()),
            ends => Err(ReadError::Inside {
                asked: revision,
                ends,
            }),
        }
    }

    /// Fails with [`ReadError::Lost`] if a restore skipped this revision.
    pub fn not_lost(&self, revision: u64) -> Result<(), ReadError> {
        let published = self.published();
        if revision == 0 || revision >= published.view.revision {
            return Ok(());
        }
        let containing = |revision| {
            let recorded = blocking(|| published.event_containing(revision))?;
            Ok::<_, StoreError>(recorded.map(|recorded| recorded.envelope))
        };
        // A pruned revision is reported by the horizon check instead.
        let Some(event) = containing(revision)?.filter(|event| event.first <= revision) else {
            return Ok(());
        };

        let mut following = None;
        while is_preparation(following.as_ref().unwrap_or(&event)) {
            match containing(following.as_ref().unwrap_or(&event).last + 1)? {
                Some(next) if next.id.uuid == event.id.uuid => following = Some(next),
                Some(_) | None => return Ok(()),
            }
        }
        let restore = following.as_ref().unwrap_or(&event);
        if !matches!(restore.happened, EventKind::Restored { .. }) || revision == restore.last {
            return Ok(());
        }

        let mut first = event.first;
        while let Some(before) = containing(first - 1)?
            && before.last < first
            && prepares_restore(&before, restore)
        {
            first = before.first;
        }
        Err(ReadError::Lost {
            asked: revision,
            ends: first - 1,
        })
    }

    /// If `time` is in the period that a restore lost, returns the time of the last known event. `revision` is the last event at
    /// or before `time`. The previous cluster's changes between that event and the restore are unknown, like its revisions
    /// ([`Self::not_lost`]).
    pub fn lost_since(&self, revision: u64, time: Time) -> Result<Option<Time>, ReadError> {
        // No event follows. Also, in a database just loaded from a backup's base, this event cannot be read.
        if revision == self.published().view.revision {
            return Ok(None);
        }
        let events = self.read_at(None, revision, |published| {
            let newest = published.view.revision;
            blocking(|| {
                published
                    .history
                    .recorded(revision, newest, MAX_PREPARATIONS + 2)
            })
        })?;
        let mut events = events.iter().map(|event| &event.envelope);
        let (Some(last), Some(next)) = (events.next(), events.next()) else {
            return Ok(None);
        };
        let raised = events.any(|following| prepares_restore(next, following));
        let restored = raised || matches!(next.happened, EventKind::Restored { .. });
        Ok((restored && last.time < time).then_some(last.time))
    }

    /// Up to `limit` events whose last revision is in this range, in order.
    pub fn events(
        &self,
        range: RangeInclusive<u64>,
        limit: usize,
    ) -> Result<Vec<Arc<Event>>, ReadError> {
        let Some((from, to)) = self.bounded(range) else {
            return Ok(Vec::new());
        };
        self.read_at(None, from, |published| {
            blocking(|| {
                let recorded = published.history.recorded(from, to, limit)?;
                recorded
                    .into_iter()
                    .map(|recorded| published.load_event(recorded))
                    .collect()
            })
        })
    }

    /// Like [`Self::events`], without loading the objects.
    pub fn recorded(
        &self,
        range: RangeInclusive<u64>,
        limit: usize,
    ) -> Result<Vec<Recorded>, ReadError> {
        let Some((from, to)) = self.bounded(range) else {
            return Ok(Vec::new());
        };
        self.read_at(None, from, |published| {
            blocking(|| published.history.recorded(from, to, limit))
        })
    }

    /// An object's changes, newest first: from before a revision, if one is given. Ends at the horizon.
    pub fn history(
        &self,
        key: &Key,
        before: Option<u64>,
        limit: usize,
    ) -> Result<Vec<Version>, ReadError> {
        loop {
            let published = self.published();
            let newest = before.map_or(published.view.revision, |before| {
                before.saturating_sub(1).min(published.view.revision)
            });
            let horizon = published.view.retention.horizon_of(&key.resource);
            let history = blocking(|| published.history_of(key, newest, limit));
            // Retry if the horizon moved, because pruning may have removed records during the read.
            if self.published().view.retention.horizon_of(&key.resource) == horizon {
                published.history.note_missing(&history);
                return Ok(history?);
            }
        }
    }

    /// The last revision stamped at or before a time, in a history that has ended. See [`Self::find_time`].
    pub fn revision_at(&self, time: Time) -> Result<Option<u64>, ReadError> {
        self.find_time(TimeBound::AtOrBefore, time, Time::default())
    }

    /// The last revision up to a calendar time; `None` if that is before the first event. A time that a step skipped gives the
    /// revision before the step, and one that has not occurred by `now` gives the newest. One that occurred twice in the retained
    /// history is [`ReadError::Ambiguous`].
    pub fn find_time(
        &self,
        bound: TimeBound,
        time: Time,
        now: Time,
    ) -> Result<Option<u64>, ReadError> {
        self.search_time(|published| published.find_time(bound, time, now))
    }

    /// The last revision at or before a value of the continuous clock; `None` if that is before the first event.
    pub fn revision_at_clock(&self, clock: Time) -> Result<Option<u64>, ReadError> {
        self.search_time(|published| {
            let view = &published.view;
            if view.revision > 0 && view.clock <= clock {
                return Ok(Ok(Some(view.revision)));
            }
            let calendar = &view.settings.calendar;
            let is_reached = |event: &Envelope| calendar.clock_at(event.last, event.time) <= clock;
            published.last_where(1, view.revision, is_reached).map(Ok)
        })
    }

    /// Runs a search over the retained history. No result means `Compacted` if anything was pruned.
    fn search_time(
        &self,
        search: impl FnOnce(&Published) -> Result<Found, StoreError>,
    ) -> Result<Option<u64>, ReadError> {
        let published = self.published();
        let horizon = published.view.retention.horizon();
        let result = blocking(|| search(&published));
        // Pruning may have removed records during the search. The newest revision is found without them.
        if !matches!(result, Ok(Ok(Some(found))) if found == published.view.revision) {
            self.published().check_retained(None, horizon)?;
        }
        published.history.note_missing(&result);
        match result?? {
            None if horizon > 0 => Err(ReadError::Compacted {
                asked: horizon - 1,
                horizon,
            }),
            found => Ok(found),
        }
    }

    /// Runs a read at a revision. If pruning overtakes it, the result is `Compacted`, never wrong data or a corruption report.
    pub(crate) fn read_at<T>(
        &self,
        resource: Option<&str>,
        revision: u64,
        read: impl FnOnce(&Published) -> Result<T, StoreError>,
    ) -> Result<T, ReadError> {
        let published = self.published();
        published.check_readable(resource, revision)?;
        let result = read(&published);
        // Records are deleted only after their horizon is published, so a revision that is still retained was intact throughout the read.
        self.published().check_retained(resource, revision)?;
        published.history.note_missing(&result);
        Ok(result?)
    }

    pub(super) fn bounded(&self, range: RangeInclusive<u64>) -> Option<(u64, u64)> {
        let (from, to) = range.into_inner();
        let to = to.min(self.published().view.revision);
        (from <= to).then_some((from, to))
    }
}

/// A restore may first raise the level, and then step the clock.
const MAX_PREPARATIONS: usize = 2;

fn is_preparation(event: &Envelope) -> bool {
    matches!(
        event.happened,
        EventKind::VersionRaised { .. } | EventKind::ClockStepped { .. }
    )
}

/// Whether `event` is a level raise or a step of the clock that the later `restore` needed.
/// The previous cluster may have issued that event's revision too.
fn prepares_restore(event: &Envelope, restore: &Envelope) -> bool {
    is_preparation(event)
        && matches!(restore.happened, EventKind::Restored { .. })
        && event.id.uuid == restore.id.uuid
}

/// A range of (namespace, name), narrowed to a namespace.
fn within(namespace: Option<&str>, range: &impl RangeBounds<Name>) -> Bounds {
    let (mut start, mut end) = (range.start_bound().cloned(), range.end_bound().cloned());
    if let Some(namespace) = namespace {
        let first = (Text::from(namespace), Text::from(""));
        if !matches!(&start, Bound::Included(name) | Bound::Excluded(name) if *name >= first) {
            start = Bound::Included(first);
        }
        // This sorts directly after every name in the namespace, because namespaces contain no NUL.
        let following = (Text::from(format!("{namespace}\0")), Text::from(""));
        if !matches!(&end, Bound::Included(name) | Bound::Excluded(name) if *name < following) {
            end = Bound::Excluded(following);
        }
    }
    (start, end)
}
