//! What the agent has asked of drivers, for each CSI volume of each pod. It is kept in a file, and has no Secret or token.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, OwnedMutexGuard};

use crate::state_file;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Record {
    pub pod_uid: String,
    /// The volume's name in the pod.
    pub name: String,
    /// The name of its PersistentVolume, or `name` for an inline volume.
    pub spec_name: String,
    pub driver: String,
    pub handle: String,
    pub target: PathBuf,
    /// Set once the volume may be staged.
    pub staging: Option<PathBuf>,
    pub phase: Phase,
    /// It needs a VolumeAttachment.
    pub is_attached: bool,
    pub requires_republish: bool,
    /// The capacity that this node has expanded it to, or found it with.
    pub size_bytes: i64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Phase {
    #[default]
    Unpublished,
    /// NodePublishVolume may have taken effect.
    Uncertain,
    Published,
}

impl Record {
    /// Its name in the Node's status.
    pub fn volume_name(&self) -> String {
        types::csi::volume_name(&self.driver, &self.handle)
    }

    pub fn is(&self, pod_uid: &str, name: &str) -> bool {
        self.pod_uid == pod_uid && self.name == name
    }
}

#[derive(Default)]
pub(super) struct Records {
    file: PathBuf,
    changed: Arc<Notify>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    records: Vec<Record>,
    /// The volumes that this process has staged. After a restart each is staged again before its next use, which is idempotent.
    staged: BTreeSet<String>,
    locks: BTreeMap<String, Arc<tokio::sync::Mutex<()>>>,
}

impl Records {
    pub fn open(file: &Path, changed: Arc<Notify>) -> io::Result<Self> {
        let state = State {
            records: state_file::load(file)?,
            ..State::default()
        };
        Ok(Records {
            file: file.to_owned(),
            changed,
            state: Mutex::new(state),
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn matching(&self, passes: impl Fn(&Record) -> bool) -> Vec<Record> {
        let state = self.state();
        let records = state.records.iter();
        records.filter(|record| passes(record)).cloned().collect()
    }

    pub fn of_pod(&self, uid: &str) -> Vec<Record> {
        self.matching(|record| record.pod_uid == uid)
    }

    pub fn get(&self, pod_uid: &str, name: &str) -> Option<Record> {
        self.matching(|record| record.is(pod_uid, name)).pop()
    }

    /// Adds the record, or replaces the one of its pod and name.
    pub fn put(&self, record: &Record) -> Result<(), String> {
        self.change(|records| {
            let mut all = records.iter();
            match all.position(|held| held.is(&record.pod_uid, &record.name)) {
                Some(at) => records[at] = record.clone(),
                None => records.push(record.clone()),
            }
        })
    }

    pub fn remove(&self, record: &Record) -> Result<(), String> {
        self.change(|records| records.retain(|held| !held.is(&record.pod_uid, &record.name)))
    }

    fn change(&self, edit: impl FnOnce(&mut Vec<Record>)) -> Result<(), String> {
        let mut state = self.state();
        let mut records = state.records.clone();
        edit(&mut records);
        if records != state.records {
            state_file::save(&self.file, &records)?;
            state.records = records;
            self.changed.notify_one();
        }
        Ok(())
    }

    pub fn is_staged(&self, record: &Record) -> bool {
        self.state().staged.contains(&record.volume_name())
    }

    pub fn set_staged(&self, record: &Record, is_staged: bool) {
        let staged = &mut self.state().staged;
        if is_staged {
            staged.insert(record.volume_name())
        } else {
            staged.remove(&record.volume_name())
        };
    }

    /// Waits until no other operation has the record's volume, and returns the record as it then is. None if it is gone.
    pub async fn lock(&self, record: &Record) -> Option<(Record, OwnedMutexGuard<()>)> {
        let lock = {
            let locks = &mut self.state().locks;
            locks.retain(|_, lock| Arc::strong_count(lock) > 1);
            locks.entry(record.volume_name()).or_default().clone()
        };
        let guard = lock.lock_owned().await;
        Some((self.get(&record.pod_uid, &record.name)?, guard))
    }
}
