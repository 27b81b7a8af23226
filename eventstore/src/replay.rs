//! Replays archived events into a state, without their proposals.
//!
//! Everything that apply decided is read from the envelope, and each body is checked against the hash in it. Holds are replayed. Pruning is
//! not, because an archive may reach further back than its cluster did.

use crate::codec::decode;
use crate::{
    Body, CodecError, Digest, Envelope, Event, EventKind, Folded, Key, LEASES, Object, Retention,
    Salt, Session, Settings, Stamps, State, VERSION_RETENTION,
};
use bytes::Bytes;
use std::sync::Arc;

/// An event's bodies: one for each change that wrote a version, in order. `None` if the body was pruned.
pub type Bodies = Vec<Option<(Salt, Body)>>;

#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error("failed to read event {revision}: {error}")]
    Unreadable { revision: u64, error: CodecError },
    #[error(
        "gap in history: revision {after} is followed by an event that starts at revision {first}"
    )]
    Gap { after: u64, first: u64 },
    #[error("{key} at revision {revision} does not match the hash in its event")]
    Hash { key: Key, revision: u64 },
    #[error("{key} at revision {revision} is marked as a renewal, but changes more than its times")]
    NotARenewal { key: Key, revision: u64 },
    #[error("{key} at revision {revision} is missing")]
    Missing { key: Key, revision: u64 },
}

impl State {
    /// Folds an encoded envelope with its bodies. Skips the changes of `excluded` resources, whose bodies are incomplete. After
    /// an error the state must be discarded.
    pub fn replay(
        &mut self,
        encoded: &[u8],
        bodies: Bodies,
        excluded: impl Fn(&str) -> bool,
    ) -> Result<Event, ReplayError> {
        let after = self.view().revision;
        let envelope: Envelope = decode(encoded).map_err(|error| ReplayError::Unreadable {
            revision: after + 1,
            error,
        })?;
        // Only renewals can be missing without a change to the digest, which the caller compares.
        let skips_renewals = envelope.first > after + 1 && self.view().level >= VERSION_RETENTION;
        if (envelope.first != after + 1 && !skips_renewals) || envelope.last < envelope.first {
            return Err(ReplayError::Gap {
                after,
                first: envelope.first,
            });
        }
        let objects = self.replay_changes(&envelope.happened, bodies, excluded)?;
        if envelope.is_renewal() {
            let horizon = self.view().retention.horizon_of(LEASES);
            let mut retained = objects.iter().filter(|change| change.revision >= horizon);
            retained.try_for_each(check_renewal)?;
        }
        if skips_renewals {
            self.skip_renewals(envelope.first - 1);
        }
        let view = self.view_mut();
        if let EventKind::ClockStepped { by_ms } = envelope.happened {
            let calendar = &mut Arc::make_mut(&mut view.settings).calendar;
            calendar.replay_step(envelope.last, envelope.time, by_ms);
        }
        let clock = view
            .settings
            .calendar
            .clock_at(envelope.last, envelope.time);
        match &envelope.happened {
            EventKind::Bootstrapped { cluster, level } => {
                (view.cluster, view.level) = (*cluster, *level);
            }
            EventKind::Round(_) | EventKind::DigestedRound(..) => view.round = envelope.last,
            EventKind::SessionOpened { node, server } => {
                let session = Session {
                    server: server.clone(),
                    epoch: envelope.last,
                    opened: clock,
                    lost: None,
                };
                view.set_session(node.clone(), session);
            }
            EventKind::SessionLost { node, epoch } => {
                let open = view.session(node).filter(|open| open.epoch == *epoch);
                if let Some(open) = open.cloned() {
                    let lost = Some(clock);
                    view.set_session(node.clone(), Session { lost, ..open });
                }
            }
            EventKind::VersionRaised { level } => view.level = *level,
            EventKind::Restored { cluster, .. } => {
                view.cluster = *cluster;
                view.end_sessions();
            }
            EventKind::Held { name, revision } => {
                Arc::make_mut(&mut view.retention).replay_hold(name, *revision);
            }
            EventKind::Released { name, .. } => {
                // The hold is unknown if it was placed before the replay's start.
                let _ = Arc::make_mut(&mut view.retention).release(name);
            }
            EventKind::RetentionSet(policy) => {
                Arc::make_mut(&mut view.settings).policy = Some(policy.clone());
            }
            EventKind::Objects(_)
            | EventKind::Pruned(_)
            | EventKind::RenewalsExpired { .. }
            | EventKind::ClockStepped { .. } => {}
        }
        view.position = envelope.position;
        view.clock = view.clock.max(clock);
        view.revision = envelope.last;
        view.digest = envelope.chain(view.digest, encoded);
        Ok(Event {
            digest: view.digest,
            envelope,
            objects,
        })
    }

    /// Advances to `revision` over renewals that the archive does not have.
    pub fn skip_renewals(&mut self, revision: u64) {
        let view = self.view_mut();
        if revision > view.revision {
            view.revision = revision;
            Arc::make_mut(&mut view.retention).replay_gap(revision + 1);
        }
    }

    fn replay_changes(
        &mut self,
        happened: &EventKind,
        bodies: Bodies,
        excluded: impl Fn(&str) -> bool,
    ) -> Result<Vec<Folded>, ReplayError> {
        let mut bodies = bodies.into_iter();
        let mut objects = Vec::new();
        for record in happened.changes() {
            let body = record.hash.and_then(|_| bodies.next().flatten());
            if excluded(&record.key.resource) {
                continue;
            }
            let (key, revision) = (record.key.clone(), record.revision);
            let view = self.view_mut();
            let (before, after) = match (record.hash, body) {
                (None, _) => (view.remove(&key, revision), None),
                // A later version replaces it before the resource's horizon.
                (Some(_), None) if revision < view.retention.horizon_of(&key.resource) => continue,
                (Some(_), None) => return Err(ReplayError::Missing { key, revision }),
                (Some(hash), Some((salt, body))) => {
                    let stamps = Stamps {
                        uid: record.uid,
                        revision,
                        created: record.created,
                        deletion: record.deletion,
                    };
                    let object = Arc::new(Object::stamp(key.clone(), &body, stamps, salt));
                    if object.hash != hash {
                        return Err(ReplayError::Hash { key, revision });
                    }
                    let before = view.get(&key).cloned();
                    view.put(object.clone());
                    (before, Some(object))
                }
            };
            // A base that was taken after renewals had expired has an earlier version than the change names.
            let replaced = before.as_ref().map(|before| before.revision());
            if key.resource == LEASES && replaced.is_some_and(|at| at < record.before) {
                Arc::make_mut(&mut view.retention).replay_gap(record.before + 1);
            }
            objects.push(Folded {
                key,
                revision,
                before,
                after,
            });
        }
        Ok(objects)
    }

    /// The empty starting state for an archive that does not reach back to bootstrap. Add the objects that existed at that point
    /// with [`Self::insert_base_object`].
    pub fn begin(beginning: Beginning) -> Self {
        let mut state = Self::default();
        let view = state.view_mut();
        (view.cluster, view.level) = (beginning.cluster, beginning.level);
        (view.revision, view.digest) = (beginning.revision, beginning.digest);
        (view.position, view.clock) = (beginning.position, beginning.clock);
        state
    }

    /// Sets how far back the replayed history can be read.
    pub fn set_retention(&mut self, retention: Retention) {
        self.view_mut().retention = Arc::new(retention);
    }

    /// Sets the settings that were in force at the replay's start.
    pub fn set_settings(&mut self, settings: Settings) {
        self.view_mut().settings = Arc::new(settings);
    }

    /// Adds an object that existed at the replay's start.
    pub fn insert_base_object(&mut self, object: Object) -> Arc<Object> {
        let object = Arc::new(object);
        self.view_mut().put(object.clone());
        object
    }

    /// Removes an object without an event, from a state that is not replicated.
    pub fn remove_base_object(&mut self, key: &crate::Key) {
        let revision = self.view().revision;
        self.view_mut().remove(key, revision);
    }
}

/// No digest covers a renewal, so it is checked against the version that it replaces.
fn check_renewal(change: &Folded) -> Result<(), ReplayError> {
    match (&change.before, &change.after) {
        (Some(before), Some(after)) if after.renews(before) => Ok(()),
        _ => Err(ReplayError::NotARenewal {
            key: change.key.clone(),
            revision: change.revision,
        }),
    }
}

/// The state of the log just before the first replayed event.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Beginning {
    pub cluster: uuid::Uuid,
    pub level: u32,
    /// The last revision of the preceding event.
    pub revision: u64,
    pub digest: Digest,
    pub position: crate::Position,
    pub clock: crate::Time,
}

/// Converts the versions that an event wrote into the form that replay takes. `None` stands for a pruned version.
pub fn bodies_of(objects: impl IntoIterator<Item = Option<Arc<Object>>>) -> Bodies {
    let objects = objects.into_iter();
    let bodies = objects.map(|object| object.map(|object| (object.salt, object.body())));
    bodies.collect()
}

/// An event in an archive: the encoded envelope that the digest chain covers, and its bodies.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Archived {
    pub envelope: Bytes,
    pub bodies: Bodies,
}
