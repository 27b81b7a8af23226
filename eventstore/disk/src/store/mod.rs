//! The store of one server: one writer, any number of readers.
//!
//! No reader waits for a disk write. Apply holds `writer` through its write, and readers never take it. `state` is held while one entry
//! is folded or one outcome is looked up, and `published` while a pointer is copied. Only what has been written is published.

pub(crate) mod deleted;
pub(crate) mod open;
pub(crate) mod outcomes;
pub(crate) mod past;
mod prune;
mod publish;
pub(crate) mod scan;
pub(crate) mod scrub;
pub(crate) mod status;
mod stored_bytes;
pub(crate) mod verify;
pub(crate) mod wait;
mod watches;
pub(crate) mod write;

use crate::history::published::{Latest, Published};
use crate::history::shutdown_snapshot;
use crate::outcomes::outcome_waiters::OutcomeWaiters;
use crate::outcomes::records;
use crate::watch::source::Source;
use crate::{StoreConfig, StoreError};
use bytes::Bytes;
use eventstore::{Applied, Entry, Position, State, View, decode_shared};
use seams::{Directory, Disk};
use status::Counters;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use tokio::sync::Notify;
use wait::ThresholdWaiters;
use write::Writer;

/// The log indexes of expiring outcomes are read ahead for at least this many future proposals.
const EXPIRY_READ_AHEAD: usize = 512;

/// Cheap to clone; all clones are the same store.
#[derive(Clone)]
pub struct Store(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub directory: Arc<dyn Directory>,
    pub config: StoreConfig,
    pub writer: Mutex<Writer>,
    pub state: Mutex<State>,
    pub published: Arc<Latest>,
    pub flushed: Mutex<Position>,
    pub watches: Arc<Source>,
    pub outcomes: OutcomeWaiters,
    pub revisions: ThresholdWaiters,
    pub indexes: ThresholdWaiters,
    pub moved: Arc<Notify>,
    pub counters: Counters,
    /// Held during a step of pruning or packing.
    pub background: Mutex<()>,
}

/// A database that was replaced by a snapshot. It can be removed once no reader holds it.
pub struct Retired {
    pub name: String,
    disk: Weak<dyn Disk>,
}

impl Retired {
    pub fn is_free(&self) -> bool {
        self.disk.strong_count() == 0
    }
}

impl Store {
    /// Opens a database, creating it if necessary. Loads the current objects, but not their history.
    pub fn open(
        directory: Arc<dyn Directory>,
        name: &str,
        config: StoreConfig,
    ) -> Result<Self, StoreError> {
        let opened = open::open(&*directory, name, &config)?;
        shutdown_snapshot::remove(&*directory)?;
        let published = Arc::new(Latest::new(opened.published()));
        let watches = Arc::new(Source::new(published.clone(), &config));
        Ok(Self(Arc::new(Inner {
            directory,
            config,
            flushed: Mutex::new(opened.state.view().position),
            published,
            writer: Mutex::new(opened.writer),
            state: Mutex::new(opened.state),
            watches,
            outcomes: OutcomeWaiters::default(),
            revisions: ThresholdWaiters::default(),
            indexes: ThresholdWaiters::default(),
            moved: Arc::default(),
            counters: Counters::default(),
            background: Mutex::default(),
        })))
    }

    /// Reads the state and Raft's metadata from a stopped server's database. All outcomes are loaded, so further entries can be
    /// applied in memory.
    pub fn read_state(
        directory: &dyn Directory,
        name: &str,
        config: &StoreConfig,
    ) -> Result<(State, Bytes), StoreError> {
        let mut opened = open::open(directory, name, config)?;
        let metadata = opened.published().raft;
        let outcomes = opened.state.outcomes_mut();
        if let Some(uncached) = outcomes.uncached_for(0) {
            let history = &opened.writer.history;
            let loaded = records::load(history, &*history.disk, uncached, 0)?;
            outcomes.load_older(loaded.outcomes.into_iter(), loaded.uncached_up_to);
        }
        Ok((opened.state, metadata))
    }

    /// Decodes a committed entry. A failure is fatal, because the leader checks the size and encoding of everything that it appends.
    pub fn read_entry(position: Position, bytes: &Bytes) -> Result<Entry, StoreError> {
        decode_shared(bytes).map_err(|error| StoreError::Entry { position, error })
    }

    /// Applies a group of log entries, writes it as one batch, and publishes it. `None` is a blank or membership entry.
    /// `metadata` is Raft's metadata as of the last entry. Returns one result per entry. After an error, no part of the group is
    /// visible.
    ///
    /// An entry of a level above this program's is refused together with its whole group, before any of it is applied.
    pub fn apply(
        &self,
        group: Vec<(Position, Option<Entry>)>,
        metadata: &[u8],
    ) -> Result<Vec<Applied>, StoreError> {
        let mut writer = self.writer();
        writer.check_writable()?;
        self.admit(&group)?;
        self.fetch_outcomes(&mut writer, &group)?;
        writer.begin();
        if let Some(replaced) = writer.replaced.take() {
            replaced.reuse(&mut self.state());
        }
        let mut applied = Vec::with_capacity(group.len());
        for (position, entry) in group {
            let mut state = self.state();
            applied.push(match &entry {
                Some(entry) => state.apply(position, entry),
                None => {
                    state.advance(position);
                    Applied {
                        position,
                        ..Applied::default()
                    }
                }
            });
        }
        let view = self.state().view().clone();
        writer.write(&applied, &view, metadata)?;
        let published = writer.published(view);
        writer.replaced = Some(self.publish(published, &applied));
        Ok(applied)
    }

    /// Whether a small group can be applied without blocking: the writer lock is free, the disk is not stalled, and no read-ahead
    /// is due. A long-delayed proposal may still need a read, but that is rare, and concerns recent records that are usually in
    /// memory.
    pub fn can_apply_without_blocking(&self) -> bool {
        let Ok(writer) = self.0.writer.try_lock() else {
            return false;
        };
        let indexes_loaded = self
            .state()
            .outcomes()
            .missing_indexes(EXPIRY_READ_AHEAD)
            .is_empty();
        indexes_loaded && writer.history.disk.can_write_without_blocking()
    }

    /// Loads the uncached outcomes and log indexes that applying this group may need. Changes nothing that readers see.
    fn fetch_outcomes(
        &self,
        writer: &mut Writer,
        group: &[(Position, Option<Entry>)],
    ) -> Result<(), StoreError> {
        let entries = group.iter().filter_map(|(_, entry)| entry.as_ref());
        let proposals = entries.flat_map(|entry| &entry.proposals);
        let (mut incoming, mut first_sent) = (0, u64::MAX);
        for proposal in proposals {
            incoming += 1;
            first_sent = first_sent.min(proposal.first_sent);
        }
        let uncached = {
            let mut state = self.state();
            // Eviction is safe here, because all cached outcomes have been written.
            state
                .outcomes_mut()
                .evict(self.0.config.max_outcomes, incoming);
            state.outcomes().uncached_for(first_sent)
        };
        if let Some(uncached) = uncached {
            let loaded =
                records::load(&writer.history, &*writer.history.disk, uncached, first_sent)?;
            self.state()
                .outcomes_mut()
                .load_older(loaded.outcomes.into_iter(), loaded.uncached_up_to);
        }
        loop {
            let missing = self
                .state()
                .outcomes()
                .missing_indexes(incoming.max(EXPIRY_READ_AHEAD));
            if missing.is_empty() {
                return Ok(());
            }
            let records = records::oldest(&writer.history, missing)?;
            let entries = records.iter().map(records::Record::last);
            self.state().outcomes_mut().supply_indexes(entries);
            for record in records {
                let last = record.last().sequence;
                writer.outcomes.push_back((record.key, last));
            }
        }
    }

    /// Records that entries without proposals were applied up to this position.
    pub fn advance(&self, position: Position, metadata: &[u8]) -> Result<(), StoreError> {
        self.apply(vec![(position, None)], metadata).map(drop)
    }

    /// The checks that `apply` makes before any change: positions must increase, and this binary must support the level.
    pub fn admit(&self, group: &[(Position, Option<Entry>)]) -> Result<(), StoreError> {
        let state = self.state();
        let mut applied = state.view().position;
        for (position, entry) in group {
            if position.index <= applied.index || position.term < applied.term {
                return Err(StoreError::OutOfOrder {
                    applied,
                    given: *position,
                });
            }
            applied = *position;
            if let Some(entry) = entry {
                state.can_apply(entry)?;
            }
        }
        Ok(())
    }

    /// The last entry applied, and Raft's metadata as of it.
    pub fn applied(&self) -> (Position, Bytes) {
        let published = self.published();
        (published.view.position, published.raft.clone())
    }

    /// Makes all applied entries durable. Blocks until the disk is done, but does not block apply.
    pub fn flush(&self) -> Result<Position, StoreError> {
        let published = self.published();
        published.history.disk.flush()?;
        let mut flushed = self
            .0
            .flushed
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        *flushed = (*flushed).max(published.view.position);
        Ok(*flushed)
    }

    /// Writes the shutdown snapshot, which speeds up the next start. Nothing may be applied afterwards.
    pub fn write_shutdown_snapshot(&self) -> Result<(), StoreError> {
        self.writer().write_index()?;
        self.flush()?;
        shutdown_snapshot::write(&*self.0.directory, &self.view())
    }

    /// The last durable position. Crash recovery needs only the log after it.
    pub fn flushed(&self) -> Position {
        *self
            .0
            .flushed
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes a durable copy of the database under an unused name, and returns its position and Raft metadata. Blocks apply meanwhile.
    pub fn checkpoint(&self, name: &str) -> Result<(Position, Bytes), StoreError> {
        let writer = self.writer();
        writer.check_writable()?;
        writer.history.disk.checkpoint(name)?;
        Ok(self.applied())
    }

    /// Switches to another database, a received snapshot. Reads in progress finish on the old database, watches continue from the
    /// new one's history, and waiters receive the outcomes that it contains. Changes nothing unless the database is at the position
    /// `expected`.
    pub fn switch(&self, name: &str, expected: Position) -> Result<Retired, StoreError> {
        let opened = open::open(&*self.0.directory, name, &self.0.config)?;
        let published = opened.published();
        if published.view.position != expected {
            return Err(StoreError::WrongSnapshot {
                name: name.to_owned(),
                actual: published.view.position,
                expected,
            });
        }

        let mut writer = self.writer();
        let applied = self.published().view.position;
        if published.view.position < applied {
            return Err(StoreError::OutOfOrder {
                applied,
                given: published.view.position,
            });
        }
        let retired = Retired {
            name: writer.history.name.to_string(),
            disk: Arc::downgrade(&writer.history.disk),
        };
        *writer = opened.writer;
        let before = std::mem::replace(&mut *self.state(), opened.state);
        *self
            .0
            .flushed
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = published.view.position;
        self.publish_switched(published);
        drop(before);
        Ok(retired)
    }

    /// The current state: consistent, at one revision, and without a lock.
    pub fn view(&self) -> View {
        self.published().view.clone()
    }

    /// The last entry applied.
    pub fn position(&self) -> Position {
        self.published().view.position
    }

    pub(crate) fn published(&self) -> Arc<Published> {
        self.0.published.get()
    }

    // Poisoning can be ignored, because a panic in apply already leaves the writer marked as broken.
    pub(crate) fn writer(&self) -> MutexGuard<'_, Writer> {
        self.0.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
