//! A server's disk, as ordered maps. After a crash it keeps all synced batches and a random prefix of the rest.
//! A crash closes all handles for good, so later writes by the dead server are discarded.

mod database;
#[cfg(test)]
mod tests;

use super::SimRng;
use bytes::Bytes;
use database::{Database, Map, View, pairs, unpack};
use seams::{
    Batch, Directory, Disk, DiskCapacity, DiskError, DiskOptions, FileInfo, Job, Order, Pairs,
    Range, Reader, Statistics, Synced,
};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The name of a server's state database, until a snapshot replaces it.
const STATE: &str = "state";
/// The log's database.
const LOG: &str = "log";
/// A checkpoint is one file of this name.
const FILE: &str = "content";
/// The disk space when no fault has filled the disk.
pub const DEFAULT_SPACE: DiskCapacity = DiskCapacity {
    total: 1 << 40,
    free: 1 << 39,
};

/// The faults to inject into a disk. Rates are in parts per million.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskFaults {
    /// The rate of failed database syncs.
    pub sync_failure_rate: u64,
    /// The rate of failed database writes. A failed write has no effect.
    pub write_failure_rate: u64,
    /// The rate of database reads that fail with a checksum error.
    pub corrupt_read_rate: u64,
    /// The rate of failed file writes and syncs. A failed `write_file` has no effect, and a failed `append_at` writes half of its bytes.
    pub file_failure_rate: u64,
    /// The rate of file chunks that are read with one bit flipped.
    pub corrupt_chunk_rate: u64,
    /// Every write fails with [`DiskError::Full`].
    pub full: bool,
    /// Injected bug: a sync succeeds without making anything durable.
    pub skips_sync: bool,
    /// Injected bug: the records of some events are not written.
    pub skips_events: bool,
}

/// How often each disk fault has occurred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskCounts {
    pub failed_syncs: u64,
    pub failed_writes: u64,
    pub corrupt_reads: u64,
    pub failed_files: u64,
    pub corrupt_chunks: u64,
    /// Writes that failed because the disk was full.
    pub full_writes: u64,
    /// Unsynced batches lost in crashes.
    pub lost_batches: u64,
}

/// One server's disk, across restarts.
#[derive(Clone)]
pub struct SimDisks(Arc<Mutex<Content>>);

struct Content {
    rng: SimRng,
    faults: DiskFaults,
    space: DiskCapacity,
    /// Incremented by each crash, which invalidates all earlier handles.
    incarnation: u64,
    files: BTreeMap<String, Vec<u8>>,
    databases: BTreeMap<String, Database>,
    /// Databases that are being received file by file.
    partial: BTreeMap<String, BTreeMap<String, Vec<u8>>>,
    /// Set while an invariant check reads the disk instead of the server.
    read_faults_suppressed: bool,
    counts: DiskCounts,
}

impl SimDisks {
    pub fn new(rng: SimRng) -> Self {
        Self(Arc::new(Mutex::new(Content {
            rng,
            faults: DiskFaults::default(),
            space: DEFAULT_SPACE,
            incarnation: 0,
            files: BTreeMap::new(),
            databases: BTreeMap::new(),
            partial: BTreeMap::new(),
            read_faults_suppressed: false,
            counts: DiskCounts::default(),
        })))
    }

    /// Replaces the content with what `source` would have after a power failure now.
    pub fn copy_from(&self, source: &Self) {
        {
            let (mut own, source) = (self.lock(), source.lock());
            (own.files, own.databases, own.partial) = (
                source.files.clone(),
                source.databases.clone(),
                source.partial.clone(),
            );
        }
        self.crash();
    }

    /// Sets the reported disk space, as if another process had filled or freed the disk.
    pub fn set_space(&self, space: DiskCapacity) {
        self.lock().space = space;
    }

    pub fn set_faults(&self, faults: DiskFaults) {
        self.lock().faults = faults;
    }

    pub fn faults(&self) -> DiskFaults {
        self.lock().faults
    }

    /// The total size of the partially received databases.
    pub fn received_bytes(&self) -> usize {
        let content = self.lock();
        let files = content.partial.values().flat_map(BTreeMap::values);
        files.map(Vec::len).sum()
    }

    pub fn counts(&self) -> DiskCounts {
        self.lock().counts
    }

    /// Turns injected database read faults off or on again, so that the invariant checks can read reliably.
    pub fn suppress_read_faults(&self, suppressed: bool) {
        self.lock().read_faults_suppressed = suppressed;
    }

    /// Injected bug: runs a log write without its syncs. The returned job performs the sync, unless the server has crashed by then.
    pub fn sync_log_later(&self, job: Job) -> Job {
        let (faults, incarnation) = {
            let content = self.lock();
            (content.faults, content.incarnation)
        };
        self.set_faults(DiskFaults {
            skips_sync: true,
            ..faults
        });
        job();
        self.set_faults(faults);
        let disks = self.clone();
        Box::new(move || {
            if let Ok(mut content) = disks.lock_if_open(incarnation, LOG)
                && let Some(database) = content.databases.get_mut(LOG)
            {
                database.sync();
            }
        })
    }

    /// Simulates a power failure: closes all handles, and each database keeps a random prefix of its unsynced batches.
    pub fn crash(&self) {
        let mut content = self.lock();
        content.incarnation += 1;
        let rng = content.rng.clone();
        let mut lost = 0;
        for database in content.databases.values_mut() {
            let written = database.unsynced.len() as u64;
            let kept = rng.below(written + 1);
            lost += written - kept;
            database.crash(kept as usize);
        }
        content.counts.lost_batches += lost;
        // Partially received databases were never synced.
        content.partial.clear();
    }

    /// A handle to the data directory, valid until the next crash.
    pub fn directory(&self) -> Arc<dyn Directory> {
        Arc::new(SimDirectory {
            disks: self.clone(),
            incarnation: self.lock().incarnation,
        })
    }

    fn lock(&self) -> MutexGuard<'_, Content> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock_if_open(
        &self,
        incarnation: u64,
        what: &str,
    ) -> Result<MutexGuard<'_, Content>, DiskError> {
        let content = self.lock();
        if content.incarnation == incarnation {
            Ok(content)
        } else {
            Err(DiskError::Closed {
                what: what.to_owned(),
            })
        }
    }
}

struct SimDirectory {
    disks: SimDisks,
    incarnation: u64,
}

impl SimDirectory {
    fn content(&self, what: &str) -> Result<MutexGuard<'_, Content>, DiskError> {
        self.disks.lock_if_open(self.incarnation, what)
    }
}

impl Content {
    /// Fails if the disk is full.
    fn check_space(&mut self, what: &str) -> Result<(), DiskError> {
        if !self.faults.full {
            return Ok(());
        }
        self.counts.full_writes += 1;
        Err(DiskError::Full {
            what: what.to_owned(),
        })
    }

    /// Draws whether this file write or sync fails.
    fn file_fails(&mut self) -> bool {
        let fails = self.faults.file_failure_rate;
        let fails = fails > 0 && self.rng.happens(fails);
        self.counts.failed_files += u64::from(fails);
        fails
    }

    /// Returns a chunk read from a file, with one bit flipped if that fault is drawn.
    fn maybe_corrupt(&mut self, bytes: Bytes) -> Bytes {
        let rate = self.faults.corrupt_chunk_rate;
        if rate == 0 || bytes.is_empty() || !self.rng.happens(rate) {
            return bytes;
        }
        self.counts.corrupt_chunks += 1;
        let mut bytes = bytes.to_vec();
        let at = self.rng.below(bytes.len() as u64) as usize;
        bytes[at] ^= 1 << self.rng.below(8);
        bytes.into()
    }
}

fn invalid(what: &str) -> DiskError {
    DiskError::io(what, std::io::Error::from(std::io::ErrorKind::InvalidInput))
}

fn failed(operation: String) -> DiskError {
    DiskError::io(operation, std::io::Error::other("injected fault"))
}

impl Directory for SimDirectory {
    fn open(&self, name: &str, _options: &DiskOptions) -> Result<Arc<dyn Disk>, DiskError> {
        let mut content = self.content(name)?;
        if let Some(partial) = content.partial.remove(name) {
            let map = partial
                .get(FILE)
                .map_or_else(|| Err(invalid(name)), |bytes| unpack(name, bytes))?;
            content.databases.insert(name.to_owned(), Database::of(map));
        }
        content.databases.entry(name.to_owned()).or_default();
        Ok(Arc::new(SimDisk {
            disks: self.disks.clone(),
            incarnation: self.incarnation,
            name: name.to_owned(),
        }))
    }

    fn exists(&self, name: &str) -> Result<bool, DiskError> {
        let content = self.content(name)?;
        Ok(content.databases.contains_key(name) || content.partial.contains_key(name))
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        let mut content = self.content(name)?;
        content.databases.remove(name);
        content.partial.remove(name);
        Ok(())
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        let content = self.content("list")?;
        let mut names: Vec<_> = content
            .databases
            .keys()
            .chain(content.partial.keys())
            .cloned()
            .collect();
        names.sort();
        names.dedup();
        Ok(names)
    }

    fn read_file(&self, name: &str) -> Result<Option<Vec<u8>>, DiskError> {
        Ok(self.content(name)?.files.get(name).cloned())
    }

    fn write_file(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        let mut content = self.content(name)?;
        content.check_space(name)?;
        if content.file_fails() {
            return Err(failed(format!("writing {name}")));
        }
        content.files.insert(name.to_owned(), bytes.to_vec());
        Ok(())
    }

    fn capacity(&self) -> Result<DiskCapacity, DiskError> {
        Ok(self.content("room")?.space)
    }

    fn files(&self, name: &str) -> Result<Vec<FileInfo>, DiskError> {
        let mut content = self.content(name)?;
        if let Some(partial) = content.partial.get(name) {
            return Ok(partial
                .iter()
                .map(|(name, bytes)| FileInfo {
                    name: name.clone(),
                    len: bytes.len() as u64,
                })
                .collect());
        }
        let database = content.databases.get_mut(name);
        Ok(vec![FileInfo {
            name: FILE.to_owned(),
            len: database.ok_or_else(|| invalid(name))?.packed().len() as u64,
        }])
    }

    fn read_at(&self, name: &str, file: &str, offset: u64, len: usize) -> Result<Bytes, DiskError> {
        let mut content = self.content(name)?;
        let within = |bytes: &[u8]| {
            let from = (offset as usize).min(bytes.len());
            from..from.saturating_add(len).min(bytes.len())
        };
        if let Some(partial) = content.partial.get(name) {
            let bytes = partial.get(file).ok_or_else(|| invalid(file))?;
            let chunk = Bytes::copy_from_slice(&bytes[within(bytes)]);
            return Ok(content.maybe_corrupt(chunk));
        }
        let database = content.databases.get_mut(name);
        let bytes = database.ok_or_else(|| invalid(name))?.packed();
        let chunk = bytes.slice(within(&bytes));
        Ok(content.maybe_corrupt(chunk))
    }

    fn verify(&self, name: &str) -> Result<(), DiskError> {
        let mut content = self.content(name)?;
        let database = content.databases.get_mut(name);
        let bytes = database.ok_or_else(|| invalid(name))?.packed();
        unpack(name, &bytes).map(drop)
    }

    fn append_at(
        &self,
        name: &str,
        file: &str,
        offset: u64,
        bytes: &[u8],
    ) -> Result<(), DiskError> {
        let mut content = self.content(name)?;
        content.check_space(name)?;
        let fails = content.file_fails();
        let part = content
            .partial
            .entry(name.to_owned())
            .or_default()
            .entry(file.to_owned())
            .or_default();
        if offset == 0 {
            part.clear();
        }
        if offset != part.len() as u64 {
            return Err(invalid(file));
        }
        if fails {
            part.extend_from_slice(&bytes[..bytes.len() / 2]);
            return Err(failed(format!("appending to {name}/{file}")));
        }
        part.extend_from_slice(bytes);
        Ok(())
    }

    fn sync(&self, name: &str) -> Result<(), DiskError> {
        let mut content = self.content(name)?;
        if content.file_fails() {
            return Err(failed(format!("syncing {name}")));
        }
        // A completely received database becomes durable.
        let partial = content.partial.get(name);
        if let Some(bytes) = partial.and_then(|partial| partial.get(FILE))
            && let Ok(map) = unpack(name, bytes)
        {
            content.partial.remove(name);
            content.databases.insert(name.to_owned(), Database::of(map));
        }
        Ok(())
    }
}

struct SimDisk {
    disks: SimDisks,
    incarnation: u64,
    name: String,
}

impl SimDisk {
    fn map(&self) -> Result<Map, DiskError> {
        self.read(|database| database.current.clone())
    }

    fn read<T>(&self, read: impl FnOnce(&Database) -> T) -> Result<T, DiskError> {
        let mut content = self.disks.lock_if_open(self.incarnation, &self.name)?;
        let corrupt = content.faults.corrupt_read_rate;
        if corrupt > 0 && !content.read_faults_suppressed && content.rng.happens(corrupt) {
            content.counts.corrupt_reads += 1;
            return Err(DiskError::corrupt(&self.name, "injected fault"));
        }
        content
            .databases
            .get(&self.name)
            .map(read)
            .ok_or_else(|| invalid(&self.name))
    }

    fn sync(&self, content: &mut Content) -> Result<(), DiskError> {
        let faults = content.faults;
        if faults.sync_failure_rate > 0 && content.rng.happens(faults.sync_failure_rate) {
            content.counts.failed_syncs += 1;
            return Err(failed(format!("syncing {}", self.name)));
        }
        if !faults.skips_sync
            && let Some(database) = content.databases.get_mut(&self.name)
        {
            database.sync();
        }
        Ok(())
    }
}

impl Reader for SimDisk {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError> {
        Ok(self.map()?.get(key).cloned())
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, DiskError> {
        View(self.map()?).multi_get(keys)
    }

    fn iterate(&self, range: &Range, order: Order) -> Result<Pairs<'_>, DiskError> {
        Ok(pairs(self.map()?, range, order))
    }
}

impl Disk for SimDisk {
    fn view(&self) -> Result<Box<dyn Reader>, DiskError> {
        Ok(Box::new(View(self.map()?)))
    }

    fn write(&self, batch: Batch, synced: Synced) -> Result<(), DiskError> {
        let mut content = self.disks.lock_if_open(self.incarnation, &self.name)?;
        let faults = content.faults;
        content.check_space(&self.name)?;
        if faults.write_failure_rate > 0 && content.rng.happens(faults.write_failure_rate) {
            content.counts.failed_writes += 1;
            return Err(failed(format!("writing {}", self.name)));
        }
        let database = content
            .databases
            .get_mut(&self.name)
            .ok_or_else(|| invalid(&self.name))?;
        database.statistics.written_bytes += batch.bytes() as u64;
        database.statistics.keys_written += batch.operations().len() as u64;
        let skips = faults.skips_events && self.name.starts_with(STATE);
        database.write(batch, |key| skips && is_skipped_event(key));
        match synced {
            Synced::Yes => self.sync(&mut content),
            Synced::No => Ok(()),
        }
    }

    /// Always true, because [`super::SimRuntime`] simulates a slow disk by delaying jobs.
    fn can_write_without_blocking(&self) -> bool {
        true
    }

    fn flush(&self) -> Result<(), DiskError> {
        let mut content = self.disks.lock_if_open(self.incarnation, &self.name)?;
        content.check_space(&self.name)?;
        self.sync(&mut content)
    }

    fn checkpoint(&self, into: &str) -> Result<(), DiskError> {
        let map = self.map()?;
        let mut content = self.disks.lock_if_open(self.incarnation, &self.name)?;
        content.check_space(into)?;
        if content.databases.contains_key(into) || content.partial.contains_key(into) {
            return Err(DiskError::io(
                into,
                std::io::Error::from(std::io::ErrorKind::AlreadyExists),
            ));
        }
        content.databases.insert(into.to_owned(), Database::of(map));
        Ok(())
    }

    fn statistics(&self) -> Statistics {
        let content = self.disks.lock();
        content
            .databases
            .get(&self.name)
            .map_or_default(|database| database.statistics)
    }

    fn size(&self) -> Result<u64, DiskError> {
        self.read(|database| database.bytes)
    }
}

/// Whether this is the key of an event whose revision is a multiple of 100. In `eventstore_disk`, that is `e` followed by the revision.
fn is_skipped_event(key: &[u8]) -> bool {
    let revision = key
        .strip_prefix(b"e")
        .and_then(|rest| rest.try_into().ok().map(u64::from_be_bytes));
    revision.is_some_and(|revision| revision > 0 && revision.is_multiple_of(100))
}
