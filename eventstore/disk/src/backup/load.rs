//! Rebuilds a database from an archive: the base, if there is one, then every event.
//! The database is usable only after `finish`; an interrupted load must be removed and repeated.

use super::{Base, Omissions, Segment, deltas};
use crate::history::key_sets;
use crate::history::layout;
use crate::history::record::{ResourceStats, seal_coded, seal_event, seal_number, seal_object};
use crate::store::open;
use crate::store::write::{Writer, put_settings};
use crate::{StoreConfig, StoreError};
use bytes::Bytes;
use eventstore::{
    Applied, Beginning, Envelope, Horizons, Key, MAX_SUPPORTED_VERSION, ReplayError, State, Text,
    VERSION_RETENTION, View, decode,
};
use seams::{Batch, Directory, Synced};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Events written as one batch.
const GROUP_EVENTS: usize = 256;

#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Replay(#[from] ReplayError),
    /// A delta or a renewal follows a version that was omitted, because the files were written when its resource had different horizons.
    #[error("{key} at revision {revision} builds on a version that is missing")]
    NoBase { key: Key, revision: u64 },
    #[error("{0}")]
    Invalid(String),
}

/// Builds a new database from a backup's files, verifying every event.
pub struct Loader {
    /// None: it only folds.
    writer: Option<Writer>,
    state: State,
    /// Resources whose history is incomplete in the archive. They are not loaded at all.
    excluded: BTreeSet<Text>,
    /// Resources that are incomplete only before a revision, which becomes their horizon.
    horizons: Vec<(Text, u64)>,
    /// Events after this revision are not loaded.
    last: u64,
}

impl Loader {
    /// Creates the database `name`, which must not exist.
    pub fn new(
        directory: &dyn Directory,
        name: &str,
        config: &StoreConfig,
        excluded: impl IntoIterator<Item = Text>,
    ) -> Result<Self, LoadError> {
        if directory.exists(name).map_err(StoreError::from)? {
            return Err(LoadError::Invalid(format!(
                "database {name} already exists"
            )));
        }
        let opened = open::open(directory, name, config)?;
        Ok(Self {
            writer: Some(opened.writer),
            state: opened.state,
            excluded: excluded.into_iter().collect(),
            horizons: Vec::new(),
            last: u64::MAX,
        })
    }

    /// Checks and folds in memory, and keeps no history.
    pub fn without_database() -> Self {
        Self {
            writer: None,
            state: State::default(),
            excluded: BTreeSet::new(),
            horizons: Vec::new(),
            last: u64::MAX,
        }
    }

    /// Stops loading after this revision, even if the files contain more.
    #[must_use]
    pub fn up_to(self, last: u64) -> Self {
        Self { last, ..self }
    }

    /// Takes the omissions of all files of a load that ends at revision `last`.
    #[must_use]
    pub fn with_omissions(mut self, omissions: &Omissions, last: u64) -> Self {
        self.excluded.extend(omissions.at(last));
        self.horizons = omissions.ended_by(last);
        self.set_horizons(0);
        self
    }

    fn set_horizons(&mut self, all: u64) {
        let resources = self
            .horizons
            .iter()
            .filter(|(_, horizon)| *horizon >= all)
            .cloned()
            .collect();
        let retention = self
            .view()
            .retention
            .with_horizons(&Horizons { all, resources });
        self.state.set_retention(retention);
    }

    pub fn view(&self) -> &View {
        self.state.view()
    }

    /// Loads the next page of the base.
    pub fn base(&mut self, page: Base) -> Result<(), LoadError> {
        let beginning = page.head.beginning;
        check_level(beginning.level)?;
        if page.head.page == 0 && self.view().revision == 0 {
            let settings = page.head.settings;
            self.state = State::begin(Beginning {
                clock: settings
                    .calendar
                    .clock_at(beginning.revision, beginning.clock),
                ..beginning.clone()
            });
            self.state.set_settings(settings);
        } else if page.head.page == 0 || self.view().digest != beginning.digest {
            return Err(LoadError::Invalid(
                "the pages of the base belong to different revisions".to_owned(),
            ));
        }
        let mut batch = Batch::new();
        let objects = page.objects.into_iter();
        for object in objects.filter(|object| !self.excluded.contains(&object.key.resource)) {
            let object = self.state.insert_base_object(object);
            let version = layout::version(&object.key, object.revision());
            let value = seal_object(&version, &object);
            batch.put(version, value);
            let current = layout::current(&object.key);
            let value = seal_number(&current, object.revision());
            batch.put(current, value);
        }
        if page.head.next.is_none() {
            let key = layout::event(beginning.revision);
            let value = seal_event(&key, beginning.digest, &page.head.event);
            batch.put(key, value);

            self.end_base(&mut batch);
        }
        if let Some(writer) = &self.writer {
            writer
                .history
                .disk
                .write(batch, Synced::No)
                .map_err(StoreError::from)?;
        }
        Ok(())
    }

    /// Writes the base's key sets, and a horizon that makes earlier revisions unreadable.
    fn end_base(&mut self, batch: &mut Batch) {
        self.set_horizons(self.view().revision + 1);
        let view = self.state.view();
        let Some(writer) = &mut self.writer else {
            return;
        };
        writer.pending_index.set_checkpoint(batch, view.revision);
        batch.put(
            layout::RETENTION,
            seal_coded(layout::RETENTION, &*view.retention),
        );
        for resource in view.resources() {
            key_sets::write(batch, view, resource);
            let stats = ResourceStats {
                last_change: view.last_change(resource),
                key_changes: 0,
            };
            writer.stats.insert(resource.clone(), stats);
            let key = layout::resource(resource);
            let value = seal_coded(&key, &stats);
            batch.put(key, value);
        }
    }

    /// Loads the next segment, which may overlap the loaded events. Returns the number of events added.
    pub fn segment(&mut self, segment: Segment) -> Result<u64, LoadError> {
        let head = &segment.head;
        check_level(head.level)?;
        if head.last <= self.view().revision {
            return Ok(0);
        }
        let overlapping = head.first <= self.view().revision;
        if !overlapping && head.before != self.view().digest {
            return Err(LoadError::Invalid(format!(
                "digest mismatch: the events from revision {} on do not continue the earlier events",
                head.first
            )));
        }
        if head.first > self.view().revision + 1 {
            let (after, first) = (self.view().revision, head.first);
            return Err(ReplayError::Gap { after, first }.into());
        }
        let Some(known) = segment.events_to(self.view().revision, self.view().digest) else {
            return Err(LoadError::Invalid(format!(
                "the segment that ends at revision {} belongs to a different history than the data already loaded",
                head.last
            )));
        };
        let mut added = 0;
        let mut group = Vec::with_capacity(GROUP_EVENTS);
        for mut archived in segment.events.into_iter().skip(known) {
            if self.view().revision >= self.last {
                break;
            }
            let mut follows_omission = false;
            // The replay reports an envelope that cannot be decoded.
            if head.level >= VERSION_RETENTION
                && let Ok(event) = decode::<Envelope>(&archived.envelope)
            {
                if event.first > self.last {
                    self.state.skip_renewals(self.last);
                    break;
                }
                let excluded = |resource: &str| self.excluded.contains(resource);
                deltas::decode(&event, &mut archived.bodies, self.view(), excluded)?;
                follows_omission = self.may_follow_omission(&event);
            }
            added += 1;
            let event = self
                .state
                .replay(&archived.envelope, archived.bodies, |resource| {
                    self.excluded.contains(resource)
                });
            let event = event.map_err(|error| match error {
                ReplayError::NotARenewal { key, revision } if follows_omission => {
                    LoadError::NoBase { key, revision }
                }
                error => error.into(),
            })?;
            group.push((Arc::new(event), archived.envelope));
            if group.len() == GROUP_EVENTS {
                self.write(std::mem::take(&mut group))?;
            }
        }
        self.write(group)?;
        Ok(added)
    }

    /// Whether an event changes an object of which the load has no version since its resource became whole.
    fn may_follow_omission(&self, event: &Envelope) -> bool {
        self.horizons.iter().any(|(resource, horizon)| {
            let keys = event.happened.changes().iter().map(|record| &record.key);
            keys.filter(|key| key.resource == *resource).any(|key| {
                self.view()
                    .get(key)
                    .is_none_or(|it| it.revision() < *horizon)
            })
        })
    }

    fn write(&mut self, events: Vec<(Arc<eventstore::Event>, Bytes)>) -> Result<(), LoadError> {
        let Some(writer) = self.writer.as_mut().filter(|_| !events.is_empty()) else {
            return Ok(());
        };
        let applied = Applied {
            position: self.state.view().position,
            events,
            ..Applied::default()
        };
        writer.begin();
        let view = self.state.view();
        writer.write(&[applied], view, &[])?;
        Ok(())
    }

    /// Flushes the database. Excluded resources get a horizon after the last loaded revision.
    pub fn finish(mut self) -> Result<View, LoadError> {
        let Some(mut writer) = self.writer.take() else {
            return Ok(self.view().clone());
        };
        let mut batch = Batch::new();
        // Write the whole current-revision index, or startup would rebuild it from events that mention excluded objects.
        let all = self.view().revision + 1;
        writer.pending_index.write_due(&mut batch, all);
        // If only a base was loaded, the metadata has not been written yet.
        writer.put_meta(&mut batch, self.state.view(), &[]);
        if self.view().level >= VERSION_RETENTION {
            put_settings(&mut batch, self.state.view());
        }
        self.horizons
            .extend(self.excluded.iter().map(|resource| (resource.clone(), all)));
        if !self.horizons.is_empty() {
            self.set_horizons(self.view().retention.horizon());
            let value = seal_coded(layout::RETENTION, &*self.view().retention);
            batch.put(layout::RETENTION, value);
        }
        let disk = &writer.history.disk;
        disk.write(batch, Synced::No).map_err(StoreError::from)?;
        disk.flush().map_err(StoreError::from)?;
        Ok(self.state.view().clone())
    }
}

fn check_level(level: u32) -> Result<(), LoadError> {
    if level > MAX_SUPPORTED_VERSION {
        return Err(LoadError::Invalid(format!(
            "the archive has format level {level}, but this binary supports levels up to {MAX_SUPPORTED_VERSION}: use a newer release of reckon"
        )));
    }
    Ok(())
}
