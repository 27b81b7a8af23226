//! A store in a temporary directory, and a disk with injectable failures and corruption.

use crate::builders::*;
use bytes::Bytes;
use eventstore::{Applied, Entry, Position, Proposal, Time};
use eventstore_disk::{Store, StoreConfig, StoreError};
use raft_storage::FileDirectory;
use seams::{
    Batch, Directory, Disk, DiskCapacity, DiskError, DiskOptions, FileInfo, Order, Pairs, Range,
    Reader, Statistics, Synced,
};
use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread::{self, ThreadId};

/// A store, with the term and clock for its next entry.
pub struct TestStore {
    pub store: Store,
    pub term: u64,
    pub clock: Time,
}

impl TestStore {
    /// Opens `state` in a directory, and bootstraps the cluster if it is new.
    pub fn open(directory: &Arc<dyn Directory>, config: StoreConfig) -> Self {
        Self::named(directory, "state", config)
    }

    pub fn named(directory: &Arc<dyn Directory>, name: &str, config: StoreConfig) -> Self {
        let store = Store::open(directory.clone(), name, config).unwrap();
        let mut fixture = Self {
            store,
            term: 1,
            clock: START,
        };
        if fixture.store.view().level == 0 {
            fixture.apply(vec![vec![bootstrap()]]);
        }
        fixture
    }

    pub fn group(&self, entries: Vec<Vec<Proposal>>) -> Vec<(Position, Option<Entry>)> {
        let index = self.store.view().position.index;
        let position = |number: usize| Position {
            term: self.term,
            index: index + 1 + number as u64,
        };
        let entry = |(number, proposals)| {
            (
                position(number),
                Some(Entry {
                    clock: self.clock,
                    proposals,
                }),
            )
        };
        entries.into_iter().enumerate().map(entry).collect()
    }

    pub fn try_apply(&mut self, entries: Vec<Vec<Proposal>>) -> Result<Vec<Applied>, StoreError> {
        let group = self.group(entries);
        let metadata = format!(
            "as of {}",
            group.last().map_or(0, |(position, _)| position.index)
        );
        self.store.apply(group, metadata.as_bytes())
    }

    /// A group of entries.
    pub fn apply(&mut self, entries: Vec<Vec<Proposal>>) -> Vec<Applied> {
        self.try_apply(entries).unwrap()
    }

    /// One proposal, which must be accepted.
    pub fn commit(&mut self, proposal: Proposal) -> u64 {
        let applied = self.apply(vec![vec![proposal]]);
        assert_eq!(applied[0].events.len(), 1, "{:?}", applied[0].outcomes);
        self.store.view().revision
    }
}

pub fn directory(path: &Path) -> Arc<dyn Directory> {
    Arc::new(FileDirectory::open(path).unwrap())
}

/// Copies the files as a crash would leave them, without the data that is only in memory.
pub fn crash_image(from: &Path, to: &Path) {
    // A compaction may replace files meanwhile, and a crash is one moment.
    loop {
        let Ok(before) = files(from) else {
            assert!(from.is_dir());
            continue;
        };
        let copied = before.iter().try_for_each(|(file, size)| {
            let target = to.join(file.strip_prefix(from).unwrap());
            match size {
                None => std::fs::create_dir(target),
                Some(_) => std::fs::copy(file, target).map(drop),
            }
        });
        if files(from).is_ok_and(|after| after == before) {
            return copied.unwrap();
        }
        std::fs::remove_dir_all(to).unwrap();
        std::fs::create_dir(to).unwrap();
    }
}

/// With their sizes. A directory has none, and comes before its files.
fn files(folder: &Path) -> std::io::Result<Vec<(std::path::PathBuf, Option<u64>)>> {
    let mut all = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            all.push((entry.path(), None));
            all.extend(files(&entry.path())?);
        } else if entry.file_name() != "lock" && entry.file_name() != "LOCK" {
            all.push((entry.path(), Some(entry.metadata()?.len())));
        }
    }
    all.sort();
    Ok(all)
}

/// The faults to inject, and counters of reads.
#[derive(Default)]
pub struct Faults {
    pub full: AtomicBool,
    /// Reads of keys with this prefix return the value with one bit flipped.
    pub flip: Mutex<Option<Vec<u8>>>,
    /// A key whose point reads fail.
    pub unreadable: Mutex<Option<Vec<u8>>>,
    /// The number of records read, by the first letter of their keys.
    read: Mutex<BTreeMap<char, u64>>,
    /// The number of keys in each `multi_get`.
    batch_sizes: Mutex<Vec<usize>>,
    /// The threads that read versions.
    readers: Mutex<HashSet<ThreadId>>,
}

impl Faults {
    pub fn flip(&self, prefix: Option<&[u8]>) {
        *self.flip.lock().unwrap() = prefix.map(<[u8]>::to_vec);
    }

    /// The read counts since the last call.
    pub fn take_read(&self) -> BTreeMap<char, u64> {
        std::mem::take(&mut self.read.lock().unwrap())
    }

    /// The size of each `multi_get` since the last call.
    pub fn take_batch_sizes(&self) -> Vec<usize> {
        std::mem::take(&mut self.batch_sizes.lock().unwrap())
    }

    /// The number of threads that read versions since the last call.
    pub fn take_readers(&self) -> usize {
        std::mem::take(&mut *self.readers.lock().unwrap()).len()
    }

    fn read(&self, key: &[u8], value: Bytes) -> Bytes {
        let letter = key.first().map_or(' ', |letter| char::from(*letter));
        if letter == 'v' {
            self.readers.lock().unwrap().insert(thread::current().id());
        }
        *self.read.lock().unwrap().entry(letter).or_default() += 1;
        match &*self.flip.lock().unwrap() {
            Some(prefix) if key.starts_with(prefix) => {
                let mut value = value.to_vec();
                *value.last_mut().unwrap() ^= 1;
                value.into()
            }
            _ => value,
        }
    }
}

/// A directory with fault injection, initially without faults.
pub fn faulty(path: &Path) -> (Arc<Faults>, Arc<dyn Directory>) {
    let faults = Arc::new(Faults::default());
    let directory = FaultyDirectory {
        inner: directory(path),
        faults: faults.clone(),
    };
    (faults, Arc::new(directory))
}

struct FaultyDirectory {
    inner: Arc<dyn Directory>,
    faults: Arc<Faults>,
}

struct FaultyDisk {
    inner: Arc<dyn Disk>,
    faults: Arc<Faults>,
}

impl Directory for FaultyDirectory {
    fn open(&self, name: &str, options: &DiskOptions) -> Result<Arc<dyn Disk>, DiskError> {
        Ok(Arc::new(FaultyDisk {
            inner: self.inner.open(name, options)?,
            faults: self.faults.clone(),
        }))
    }
    fn exists(&self, name: &str) -> Result<bool, DiskError> {
        self.inner.exists(name)
    }
    fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.inner.remove(name)
    }
    fn list(&self) -> Result<Vec<String>, DiskError> {
        self.inner.list()
    }
    fn read_file(&self, name: &str) -> Result<Option<Vec<u8>>, DiskError> {
        self.inner.read_file(name)
    }
    fn write_file(&self, name: &str, content: &[u8]) -> Result<(), DiskError> {
        self.inner.write_file(name, content)
    }
    fn capacity(&self) -> Result<DiskCapacity, DiskError> {
        self.inner.capacity()
    }
    fn files(&self, name: &str) -> Result<Vec<FileInfo>, DiskError> {
        self.inner.files(name)
    }
    fn read_at(&self, name: &str, file: &str, offset: u64, len: usize) -> Result<Bytes, DiskError> {
        self.inner.read_at(name, file, offset, len)
    }
    fn verify(&self, name: &str) -> Result<(), DiskError> {
        self.inner.verify(name)
    }
    fn append_at(
        &self,
        name: &str,
        file: &str,
        offset: u64,
        content: &[u8],
    ) -> Result<(), DiskError> {
        self.inner.append_at(name, file, offset, content)
    }
    fn sync(&self, name: &str) -> Result<(), DiskError> {
        self.inner.sync(name)
    }
}

impl Reader for FaultyDisk {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError> {
        if self.faults.unreadable.lock().unwrap().as_deref() == Some(key) {
            return Err(DiskError::corrupt("reading a block", "injected fault"));
        }
        Ok(self
            .inner
            .get(key)?
            .map(|value| self.faults.read(key, value)))
    }
    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, DiskError> {
        self.faults.batch_sizes.lock().unwrap().push(keys.len());
        keys.iter().map(|key| self.get(key)).collect()
    }
    fn iterate(&self, range: &Range, order: Order) -> Result<Pairs<'_>, DiskError> {
        let pairs = self.inner.iterate(range, order)?;
        Ok(Box::new(pairs.map(|pair| {
            pair.map(|(key, value)| {
                let value = self.faults.read(&key, value);
                (key, value)
            })
        })))
    }
}

impl Disk for FaultyDisk {
    fn view(&self) -> Result<Box<dyn Reader>, DiskError> {
        self.inner.view()
    }
    fn write(&self, batch: Batch, synced: Synced) -> Result<(), DiskError> {
        if self.faults.full.load(SeqCst) {
            return Err(DiskError::Full {
                what: "writing to state".into(),
            });
        }
        self.inner.write(batch, synced)
    }
    fn can_write_without_blocking(&self) -> bool {
        self.inner.can_write_without_blocking()
    }
    fn flush(&self) -> Result<(), DiskError> {
        self.inner.flush()
    }
    fn checkpoint(&self, into: &str) -> Result<(), DiskError> {
        self.inner.checkpoint(into)
    }
    fn prefetch(&self, newest_bytes: u64) {
        self.inner.prefetch(newest_bytes);
    }
    fn statistics(&self) -> Statistics {
        self.inner.statistics()
    }
    fn size(&self) -> Result<u64, DiskError> {
        self.inner.size()
    }
}
