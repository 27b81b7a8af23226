//! Reads of the past: an object, a list, an event or an object's history, as of a revision or a time.
//!
//! A revision inside an event was never visible to a client; `event_end` gives the one that was. These methods block on the disk.

use crate::history::database::Recorded;
use crate::history::key_sets;
use crate::history::layout::Name;
use crate::history::past::{Bounds, Version, object_of};
use crate::history::published::Published;
use crate::{ReadError, Store, StoreError};
use eventstore::{Envelope, Event, EventKind, Key, Object, Text, Time};
use seams::blocking;
use std::ops::{Bound, RangeBounds, RangeInclusive};
use std::sync::Arc;

/// Part of a list of the past.
#[derive(Clone, Debug)]
pub struct Page {
    pub objects: Vec<Arc<Object>>,
    /// There are more behind the last.
    pub more: bool,
}

impl Store {
    /// The first revision whose past can be read; 0: all of it.
    pub fn horizon(&self) -> u64 {
        self.published().view.retention.horizon()
    }

    /// An object as it was at a revision.
    pub fn object_at(&self, key: &Key, revision: u64) -> Result<Option<Arc<Object>>, ReadError> {
        self.reading(Some(&key.resource), revision, |published| {
            if let Some(object) = published.living_at(key, revision) {
                return Ok(Some(object.clone()));
            }
            let version = blocking(|| published.history.version_at(key, revision))?;
            Ok(version.and_then(|(_, version)| object_of(version)))
        })
    }

    /// A resource's objects as they were at a revision, in the order of namespace, then name: those of one namespace if one is named,
    /// inside a range of (namespace, name), and at most `limit`. Its cost follows what lived then.
    pub fn list_at(
        &self,
        resource: &str,
        namespace: Option<&str>,
        revision: u64,
        range: impl RangeBounds<Name>,
        limit: usize,
    ) -> Result<Page, ReadError> {
        let bounds = within(namespace, &range);
        let most = limit.saturating_add(1);
        let mut objects: Vec<_> = self.reading(Some(resource), revision, |published| {
            if published.view.last_change(resource) > revision {
                return blocking(|| published.past_list(resource, revision, &bounds, most));
            }
            let objects = published.view.range(resource, bounds.0.clone());
            let inside = |object: &&Arc<Object>| {
                !key_sets::is_behind(
                    &bounds,
                    &(object.key.namespace.clone(), object.key.name.clone()),
                )
            };
            Ok(objects.take_while(inside).take(most).cloned().collect())
        })?;
        let more = objects.len() > limit;
        objects.truncate(limit);
        Ok(Page { objects, more })
    }

    /// The event whose range holds a revision. None: there is no such event yet, or the revision is 0.
    pub fn event_at(&self, revision: u64) -> Result<Option<Arc<Event>>, ReadError> {
        if revision > self.published().view.revision {
            return Ok(None);
        }
        self.reading(None, revision, |published| {
            blocking(|| match published.event_holding(revision)? {
                Some(recorded) => published.whole(recorded).map(Some),
                None => Ok(None),
            })
        })
    }

    /// The same without the objects.
    pub fn recorded_at(&self, revision: u64) -> Result<Option<Recorded>, ReadError> {
        if revision > self.published().view.revision {
            return Ok(None);
        }
        self.reading(None, revision, |published| {
            blocking(|| published.event_holding(revision))
        })
    }

    /// The end of the event that holds a revision: where a read of the past stands.
    pub fn event_end(&self, revision: u64) -> Result<u64, ReadError> {
        self.reading(None, revision, |published| {
            if revision == 0 || revision == published.view.revision {
                return Ok(revision);
            }
            match blocking(|| published.event_holding(revision))? {
                Some(recorded) => Ok(recorded.revision()),
                None => {
                    let what = format_args!("event {revision}");
                    Err(published.history.missing(what))
                }
            }
        })
    }

    /// Refuses a revision inside an event, where nothing can begin or go on.
    pub(crate) fn ends_event(&self, revision: u64) -> Result<(), ReadError> {
        match self.event_end(revision)? {
            end if end == revision => Ok(()),
            ends => Err(ReadError::Inside {
                asked: revision,
                ends,
            }),
        }
    }

    /// Whether what was so at a revision can be known: it is none of those that a restore passed over.
    pub fn not_lost(&self, revision: u64) -> Result<(), ReadError> {
        let published = self.published();
        if revision == 0 || revision >= published.view.revision {
            return Ok(());
        }
        let holding = |revision| {
            let recorded = blocking(|| published.event_holding(revision))?;
            Ok::<_, StoreError>(recorded.map(|recorded| recorded.envelope))
        };
        // What retention has removed is refused as such.
        let Some(event) = holding(revision)?.filter(|event| event.first <= revision) else {
            return Ok(());
        };
        let first = match event.happened {
            EventKind::Restored { .. } if revision < event.last => {
                let before = holding(event.first - 1)?;
                let raised = before.filter(|before| raised_for(before, &event));
                raised.map_or(event.first, |raised| raised.first)
            }
            EventKind::VersionRaised { .. } => match holding(event.last + 1)? {
                Some(next) if raised_for(&event, &next) => event.first,
                _ => return Ok(()),
            },
            _ => return Ok(()),
        };
        Err(ReadError::Lost {
            asked: revision,
            ends: first - 1,
        })
    }

    /// Where what is known ends, if a time lies behind that: `revision` is the last event stamped at or before it, and a restore follows. What the
    /// cluster before did in between is lost, like its revisions ([`Self::not_lost`]).
    pub fn lost_since(&self, revision: u64, time: Time) -> Result<Option<Time>, ReadError> {
        // Nothing follows; of a history that was just made of a backup's base, the event itself is not there.
        if revision == self.published().view.revision {
            return Ok(None);
        }
        let events = self.reading(None, revision, |published| {
            let newest = published.view.revision;
            blocking(|| published.history.recorded(revision, newest, 3))
        })?;
        let mut events = events.iter().map(|event| &event.envelope);
        let (Some(last), Some(next)) = (events.next(), events.next()) else {
            return Ok(None);
        };
        let raised = events.next().is_some_and(|behind| raised_for(next, behind));
        let restored = raised || matches!(next.happened, EventKind::Restored { .. });
        Ok((restored && last.time < time).then_some(last.time))
    }

    /// Events named by a revision in this range, in order.
    pub fn events(
        &self,
        range: RangeInclusive<u64>,
        limit: usize,
    ) -> Result<Vec<Arc<Event>>, ReadError> {
        let Some((from, to)) = self.bounded(range) else {
            return Ok(Vec::new());
        };
        self.reading(None, from, |published| {
            blocking(|| {
                let recorded = published.history.recorded(from, to, limit)?;
                recorded
                    .into_iter()
                    .map(|recorded| published.whole(recorded))
                    .collect()
            })
        })
    }

    /// The same without the objects.
    pub fn recorded(
        &self,
        range: RangeInclusive<u64>,
        limit: usize,
    ) -> Result<Vec<Recorded>, ReadError> {
        let Some((from, to)) = self.bounded(range) else {
            return Ok(Vec::new());
        };
        self.reading(None, from, |published| {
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
            // A horizon that moved meanwhile may have taken what was being read.
            if self.published().view.retention.horizon_of(&key.resource) == horizon {
                published.history.note_missing(&history);
                return Ok(history?);
            }
        }
    }

    /// The last event's revision stamped at or before a time. None: the time is before the first.
    pub fn revision_at(&self, time: Time) -> Result<Option<u64>, ReadError> {
        let published = self.published();
        if published.view.revision > 0 && published.view.clock <= time {
            return Ok(Some(published.view.revision));
        }
        let horizon = published.view.retention.horizon();
        let found = self.reading(None, horizon, |published| {
            blocking(|| published.last_stamped(time, horizon.max(1)))
        })?;
        match found {
            None if horizon > 0 => Err(ReadError::Compacted {
                asked: horizon - 1,
                horizon,
            }),
            found => Ok(found),
        }
    }

    /// Reads as of a revision. What retention takes away while it is read is no wrong answer and no corruption.
    pub(crate) fn reading<T>(
        &self,
        resource: Option<&str>,
        revision: u64,
        read: impl FnOnce(&Published) -> Result<T, StoreError>,
    ) -> Result<T, ReadError> {
        let published = self.published();
        published.readable(resource, revision)?;
        let result = read(&published);
        // Records go only after their horizon was published: one that is not yet behind it has been there all the while.
        self.published().kept(resource, revision)?;
        published.history.note_missing(&result);
        Ok(result?)
    }

    pub(super) fn bounded(&self, range: RangeInclusive<u64>) -> Option<(u64, u64)> {
        let (from, to) = range.into_inner();
        let to = to.min(self.published().view.revision);
        (from <= to).then_some((from, to))
    }
}

/// Whether the log was raised to the level that can say the next event, a restore, by that restore: it stands where the cluster before may
/// have gone on, too.
fn raised_for(event: &Envelope, next: &Envelope) -> bool {
    matches!(event.happened, EventKind::VersionRaised { .. })
        && matches!(next.happened, EventKind::Restored { .. })
        && event.id.uuid == next.id.uuid
}

/// A range of (namespace, name), narrowed to a namespace.
fn within(namespace: Option<&str>, range: &impl RangeBounds<Name>) -> Bounds {
    let (mut start, mut end) = (range.start_bound().cloned(), range.end_bound().cloned());
    if let Some(namespace) = namespace {
        let first = (Text::from(namespace), Text::from(""));
        if !matches!(&start, Bound::Included(name) | Bound::Excluded(name) if *name >= first) {
            start = Bound::Included(first);
        }
        // The first name behind all of a namespace's, for no namespace holds a NUL.
        let behind = (Text::from(format!("{namespace}\0")), Text::from(""));
        if !matches!(&end, Bound::Included(name) | Bound::Excluded(name) if *name < behind) {
            end = Bound::Excluded(behind);
        }
    }
    (start, end)
}
