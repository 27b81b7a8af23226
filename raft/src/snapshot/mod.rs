//! Snapshots: checkpoints of the state machine's database. Only the newest is kept.
//!
//! A pointer file names the newest, and is synced after the checkpoint is complete; start-up removes all others. A replaced snapshot stays
//! until its last transfer ends. The Raft log is never part of a snapshot, because a vote must not be copied.

mod chunk;
mod handle;
mod incoming;
mod meta;
mod read;
mod rebuild;
mod receive;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use seams::{DamageTracker, Directory, DiskError, Worker};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::codec;
use crate::types::{Position, SnapshotMeta};
use incoming::IncomingSnapshot;

pub(crate) use chunk::{CHUNK_BYTES, Chunk, digest};
pub use handle::Snapshot;
pub(crate) use meta::WireSnapshotMeta;

/// Names the newest snapshot.
const POINTER_FILE: &str = "snapshot";
const LOCAL_PREFIX: &str = "snapshot-";
const RECEIVED_PREFIX: &str = "received-";
/// A corrupt snapshot is replaced at once the first time, and then at most this often.
const REPLACE_INTERVAL: Duration = Duration::from_secs(60);

/// This server's snapshots. Clones share the state.
#[derive(Clone)]
pub(crate) struct Snapshots {
    directory: Arc<dyn Directory>,
    remover: Arc<dyn Worker>,
    state: Arc<Mutex<State>>,
    damages: Arc<DamageTracker>,
}

#[derive(Default)]
struct State {
    current: Option<(SnapshotMeta, Snapshot)>,
    incoming: Option<IncomingSnapshot>,
    /// The database names of recent incoming transfers, and of the state machine at start-up, newest first.
    recent_transfers: VecDeque<String>,
    /// When a corrupt snapshot was last replaced.
    replaced_at: Option<Instant>,
}

/// The content of the pointer file.
#[derive(Serialize, Deserialize)]
struct Pointer {
    name: String,
    meta: WireSnapshotMeta,
}

impl Snapshots {
    /// Finds the newest snapshot and removes a crash's leftovers, except for the database `machine`, which may be a received snapshot.
    /// `remover` deletes the snapshots that become obsolete later.
    pub(crate) fn open(
        directory: Arc<dyn Directory>,
        machine: &str,
        remover: Arc<dyn Worker>,
    ) -> io::Result<Self> {
        let mut current = None;
        if let Some(bytes) = directory
            .read_file(POINTER_FILE)
            .map_err(io::Error::other)?
        {
            let pointer: Pointer = codec::decode(&bytes).map_err(|error| {
                let what = format!("the file '{POINTER_FILE}'");
                io::Error::other(DiskError::corrupt(what, error.to_string()))
            })?;
            if directory.exists(&pointer.name).map_err(io::Error::other)? {
                let snapshot = Snapshot::new(&directory, &remover, pointer.name, false);
                current = Some((pointer.meta.try_into()?, snapshot));
            }
        }
        let kept = current
            .as_ref()
            .map(|(_, snapshot): &(SnapshotMeta, Snapshot)| snapshot.name().to_owned());
        for name in directory.list().map_err(io::Error::other)? {
            let taken = name.starts_with(LOCAL_PREFIX) && Some(&name) != kept.as_ref();
            let received = name.starts_with(RECEIVED_PREFIX) && name != machine;
            if taken || received {
                directory.remove(&name).map_err(io::Error::other)?;
            }
        }
        let state = State {
            current,
            recent_transfers: VecDeque::from([machine.to_owned()]),
            ..State::default()
        };
        Ok(Self {
            directory,
            remover,
            state: Arc::new(Mutex::new(state)),
            damages: Arc::default(),
        })
    }

    /// The name of a local checkpoint at `position`.
    pub(crate) fn name_for(&self, position: Option<Position>) -> String {
        let position = position.unwrap_or_default();
        format!("{LOCAL_PREFIX}{}-{}", position.term, position.index)
    }

    /// Removes any checkpoint of this name, such as one left by an earlier attempt.
    pub(crate) fn discard(&self, name: &str) -> Result<(), DiskError> {
        let mut state = self.lock();
        if let Some((_, current)) = state.current.take_if(|(_, current)| current.name() == name) {
            // The new snapshot is at the same position, so it has all that the current one has.
            current.disown();
        }
        drop(state);
        self.directory.remove(name)
    }

    /// Makes a complete checkpoint the newest snapshot.
    pub(crate) fn publish(&self, meta: &SnapshotMeta, name: String) -> io::Result<Snapshot> {
        let pointer = Pointer {
            name: name.clone(),
            meta: meta.into(),
        };
        self.directory
            .write_file(POINTER_FILE, &codec::encode(&pointer))
            .map_err(io::Error::other)?;
        let snapshot = Snapshot::new(&self.directory, &self.remover, name, false);
        let before = self
            .lock()
            .current
            .replace((meta.clone(), snapshot.clone()));
        if let Some((_, before)) = before {
            before.mark_obsolete();
        }
        Ok(snapshot)
    }

    pub(crate) fn current(&self) -> io::Result<Option<(SnapshotMeta, Snapshot)>> {
        Ok(self.lock().current.clone())
    }

    /// The bytes on disk that only the newest snapshot references.
    pub(crate) fn exclusive_bytes(&self) -> io::Result<u64> {
        let Some((_, snapshot)) = self.current()? else {
            return Ok(0);
        };
        let kept = self.directory.exclusive_bytes(snapshot.name());
        kept.map_err(io::Error::other)
    }

    /// The corruption detected in outgoing snapshots, since the state was last replaced.
    pub(crate) fn damages(&self) -> &Arc<DamageTracker> {
        &self.damages
    }

    /// Whether `snapshot` is corrupt and should be replaced now. This is rate-limited, because a new checkpoint of corrupt files is corrupt
    /// too.
    pub(crate) fn should_replace(&self, snapshot: &Snapshot) -> bool {
        let mut state = self.lock();
        let due = state
            .replaced_at
            .is_none_or(|replaced_at| replaced_at.elapsed() >= REPLACE_INTERVAL);
        if !snapshot.is_corrupt() || !due {
            return false;
        }
        state.replaced_at = Some(Instant::now());
        true
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
