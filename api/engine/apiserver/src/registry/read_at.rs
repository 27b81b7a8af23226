//! A moment that a read shows: the present view, or a revision of the past. The two answer alike.

use crate::errors::{past as past_error, unavailable};
use eventstore::{Key, Object, Text, Time, View};
use eventstore_disk::Store;
use eventstore_disk::TimeBound;
use replica::Replica;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use types::error::StatusError;

/// A revision further ahead of the cluster than this is a mistake, and is not waited for.
pub const AHEAD_MAX: u64 = 10_000;
/// How long to wait for the leader to confirm the cluster's revision.
const CONFIRM_WAIT: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub enum Moment {
    Now(View),
    Past {
        store: Store,
        revision: u64,
        /// The time that was asked for, if it was a time.
        time: Option<Time>,
    },
}

/// Some of a list, in the order of namespace, then name.
pub struct Chunk {
    pub objects: Vec<Arc<Object>>,
    /// There are more behind the last.
    pub more: bool,
}

/// (namespace, name)
pub type Place = (Text, Text);

impl Moment {
    pub fn now(view: View) -> Self {
        Self::Now(view)
    }

    /// A revision that this server has applied. Inside an event: that event whole.
    pub fn at(store: &Store, revision: u64) -> Result<Self, StatusError> {
        store.not_lost(revision).map_err(past_error)?;
        let revision = store.event_end(revision).map_err(past_error)?;
        let view = store.view();
        Ok(if view.revision == revision {
            Self::Now(view)
        } else {
            Self::Past {
                store: store.clone(),
                revision,
                time: None,
            }
        })
    }

    /// What `/at/<revision or RFC 3339 time>/` names. A time is the last event stamped at or before it, among all that were
    /// acknowledged before this call; none is of a time of which a restore lost the events.
    pub async fn named(
        replica: &Replica,
        text: &str,
        deadline: Instant,
    ) -> Result<Self, StatusError> {
        if let Ok(revision) = text.parse::<u64>() {
            refuse_far_ahead(replica, revision, deadline).await?;
            replica
                .not_older_than(revision, deadline)
                .await
                .map_err(|error| {
                    StatusError::too_large_resource_version(error.asked, error.current)
                })?;
            return Self::at(replica.store(), revision);
        }
        let time = Time::parse(text).ok_or_else(|| {
            StatusError::bad_request(format!(
                "{text:?} is not a revision or a time; specify a revision (1207) or an RFC 3339 time (2026-11-21T08:00:00Z)"
            ))
        })?;
        replica
            .linearizable(deadline)
            .await
            .map_err(|error| unavailable(&error))?;
        let now = replica.now();
        let store = replica.store();
        let revision = store.find_time(TimeBound::AtOrBefore, time, now);
        let revision = revision.map_err(past_error)?;
        // A step back leaves events whose times are still to come.
        let last_step = store.view().settings.calendar.last_step();
        if time > now && revision.is_none_or(|revision| revision >= last_step) {
            return Err(StatusError::bad_request(format!(
                "{text} is in the future; the current time is {}",
                now.milli()
            )));
        }
        let revision = revision.ok_or_else(|| {
            StatusError::expired(format!("{text} is before this cluster's first event"))
        })?;
        let lost = replica.store().lost_since(revision, time);
        if let Some(ends) = lost.map_err(past_error)? {
            return Err(StatusError::expired(format!(
                "history at {text} was lost in a restore: this cluster was restored from history that ends at revision {revision}, {}",
                ends.milli()
            )));
        }
        let mut moment = Self::at(replica.store(), revision)?;
        if let Self::Past { time: asked, .. } = &mut moment {
            *asked = Some(time);
        }
        Ok(moment)
    }

    /// When it was: the time that was asked for, else the event's. None for the present.
    pub fn time(&self) -> Result<Option<Time>, StatusError> {
        match self {
            Self::Now(_) => Ok(None),
            Self::Past {
                time: Some(time), ..
            } => Ok(Some(*time)),
            Self::Past {
                store, revision, ..
            } => {
                let event = store.recorded_at(*revision).map_err(past_error)?;
                Ok(event.map(|event| event.envelope.time))
            }
        }
    }

    pub fn revision(&self) -> u64 {
        match self {
            Self::Now(view) => view.revision,
            Self::Past { revision, .. } => *revision,
        }
    }

    /// Reading costs the disk.
    pub fn is_past(&self) -> bool {
        matches!(self, Self::Past { .. })
    }

    pub fn get(&self, key: &Key) -> Result<Option<Arc<Object>>, StatusError> {
        match self {
            Self::Now(view) => Ok(view.get(key).cloned()),
            Self::Past {
                store, revision, ..
            } => store.object_at(key, *revision).map_err(past_error),
        }
    }

    /// All objects of a resource, in one namespace if one is named.
    pub fn list(
        &self,
        resource: &str,
        namespace: Option<&str>,
    ) -> Result<Vec<Arc<Object>>, StatusError> {
        const PAGE: usize = 2_000;
        let mut objects: Vec<Arc<Object>> = Vec::new();
        loop {
            let after = objects
                .last()
                .map(|last| (last.key.namespace.clone(), last.key.name.clone()));
            let chunk = self.chunk(resource, namespace, after.as_ref(), PAGE)?;
            objects.extend(chunk.objects);
            if !chunk.more {
                return Ok(objects);
            }
        }
    }

    /// Like [`Self::list`], but reads only the objects whose keys pass `is_wanted`.
    pub fn list_where(
        &self,
        resource: &str,
        namespace: Option<&str>,
        is_wanted: impl Fn(&Key) -> bool,
    ) -> Result<Vec<Arc<Object>>, StatusError> {
        let keys = self.keys(resource, namespace, None, usize::MAX)?;
        keys.iter()
            .filter(|key| is_wanted(key))
            .filter_map(|key| self.get(key).transpose())
            .collect()
    }

    /// The keys of [`Self::chunk`], without reading the objects.
    pub fn keys(
        &self,
        resource: &str,
        namespace: Option<&str>,
        after: Option<&Place>,
        limit: usize,
    ) -> Result<Vec<Key>, StatusError> {
        let Self::Past {
            store, revision, ..
        } = self
        else {
            return Ok(self
                .chunk(resource, namespace, after, limit)?
                .objects
                .iter()
                .map(|it| it.key.clone())
                .collect());
        };
        let range = (
            after.cloned().map_or(Bound::Unbounded, Bound::Excluded),
            Bound::Unbounded,
        );
        store
            .keys_at(resource, namespace, *revision, range, limit)
            .map_err(past_error)
    }

    /// At most `limit` objects of a resource behind a place; of one namespace if one is named.
    pub fn chunk(
        &self,
        resource: &str,
        namespace: Option<&str>,
        after: Option<&Place>,
        limit: usize,
    ) -> Result<Chunk, StatusError> {
        let from = match (after, namespace) {
            (Some(place), _) => Bound::Excluded(place.clone()),
            (None, Some(namespace)) => Bound::Included((namespace.into(), "".into())),
            (None, None) => Bound::Unbounded,
        };
        match self {
            Self::Now(view) => {
                let inside = |object: &&Arc<Object>| {
                    namespace.is_none_or(|namespace| *object.key.namespace == *namespace)
                };
                let mut rest = view.range(resource, from).take_while(inside);
                let objects = rest.by_ref().take(limit).cloned().collect();
                Ok(Chunk {
                    objects,
                    more: rest.next().is_some(),
                })
            }
            Self::Past {
                store, revision, ..
            } => {
                let page = store
                    .list_at(
                        resource,
                        namespace,
                        *revision,
                        (from, Bound::Unbounded),
                        limit,
                    )
                    .map_err(past_error)?;
                Ok(Chunk {
                    objects: page.objects,
                    more: page.more,
                })
            }
        }
    }
}

/// Fails with 400, because clients retry the 504 that a revision just ahead gets. A server that may only be lagging refuses nothing.
async fn refuse_far_ahead(
    replica: &Replica,
    revision: u64,
    deadline: Instant,
) -> Result<(), StatusError> {
    let is_far = |view: &View| revision.saturating_sub(view.revision) > AHEAD_MAX;
    if !is_far(&replica.view()) {
        return Ok(());
    }
    let deadline = deadline.min(Instant::now() + CONFIRM_WAIT);
    match replica.linearizable(deadline).await {
        Ok(view) if is_far(&view) => Err(StatusError::bad_request(format!(
            "revision {revision} is in the future; the current revision is {}. If you meant a time, write it as in {}",
            view.revision,
            replica.now()
        ))),
        _ => Ok(()),
    }
}
