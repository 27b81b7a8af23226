//! A server's disk, as ordered maps. After a crash it keeps all synced batches and a random prefix of the rest.
//! A crash closes all handles for good, so later writes by the dead server are discarded.

mod database;
#[cfg(test)]
mod tests;

use super::SimRng;
use bytes::Bytes;
use database::{Database, Map, View, pairs, unpack};
use seams::{
    Batch, Directory, Disk, DiskError, DiskOptions, FileInfo, Job, Order, Pairs, Range, Reader,
    Room, Statistics, Synced,
};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A server's own database, before it is rebuilt from another's.
const STATE: &str = "state";
/// The log's database.
const LOG: &str = "log";
/// A checkpoint is one file of this name.
const FILE: &str = "content";
/// What a disk holds that nobody else fills.
pub const EMPTY: Room = Room {
    total: 1 << 40,
    free: 1 << 39,
};

/// What goes wrong with a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskFaults {
    /// Syncs that fail, in a million.
    pub sync_fails: u64,
    /// Writes that fail, in a million: nothing of them is done.
    pub write_fails: u64,
    /// Reads that find a wrong checksum, in a million.
    pub reads_corrupt: u64,
    /// Writes and syncs of files that fail, in a million: of the pointers nothing is written, of a database that is being put together half.
    pub files_fail: u64,
    /// Pieces of files that are read with a wrong bit, in a million.
    pub pieces_wrong: u64,
    /// No room is left for anything.
    pub full: bool,
    /// A planted bug: synced writes are not synced.
    pub skips_sync: bool,
    /// A planted bug: of some events no record is written.
    pub skips_events: bool,
}

/// What went wrong with a disk so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskCounts {
    pub failed_syncs: u64,
    pub failed_writes: u64,
    pub corrupt_reads: u64,
    pub failed_files: u64,
    pub wrong_pieces: u64,
    /// Writes for which there was no room.
    pub full_writes: u64,
    /// By crashes.
    pub lost_batches: u64,
}

/// One server's disk, through all its lives.
#[derive(Clone)]
pub struct SimDisks(Arc<Mutex<Content>>);

struct Content {
    rng: SimRng,
    faults: DiskFaults,
    room: Room,
    /// Grows with each crash: handles of an earlier life are cut.
    life: u64,
    files: BTreeMap<String, Vec<u8>>,
    databases: BTreeMap<String, Database>,
    /// Databases that are being put together file by file.
    parts: BTreeMap<String, BTreeMap<String, Vec<u8>>>,
    /// Whoever checks the run is reading, and not the server.
    hushed: bool,
    counts: DiskCounts,
}

impl SimDisks {
    pub fn new(rng: SimRng) -> Self {
        Self(Arc::new(Mutex::new(Content {
            rng,
            faults: DiskFaults::default(),
            room: EMPTY,
            life: 0,
            files: BTreeMap::new(),
            databases: BTreeMap::new(),
            parts: BTreeMap::new(),
            hushed: false,
            counts: DiskCounts::default(),
        })))
    }

    /// Others fill it, or make room.
    pub fn set_room(&self, room: Room) {
        self.lock().room = room;
    }

    pub fn set_faults(&self, faults: DiskFaults) {
        self.lock().faults = faults;
    }

    pub fn faults(&self) -> DiskFaults {
        self.lock().faults
    }

    /// How much has come of databases that are being put together file by file.
    pub fn received_bytes(&self) -> usize {
        let content = self.lock();
        let files = content.parts.values().flat_map(BTreeMap::values);
        files.map(Vec::len).sum()
    }

    pub fn counts(&self) -> DiskCounts {
        self.lock().counts
    }

    /// Reads are not what a server asked for, and find no fault.
    pub fn hush(&self, hushed: bool) {
        self.lock().hushed = hushed;
    }

    /// A planted bug: does a job of the log without the syncs that it asks for. They are done by what is given back, unless the machine
    /// dies before.
    pub fn sync_log_later(&self, job: Job) -> Job {
        let (faults, life) = {
            let content = self.lock();
            (content.faults, content.life)
        };
        self.set_faults(DiskFaults {
            skips_sync: true,
            ..faults
        });
        job();
        self.set_faults(faults);
        let disks = self.clone();
        Box::new(move || {
            if let Ok(mut content) = disks.alive(life, LOG)
                && let Some(database) = content.databases.get_mut(LOG)
            {
                database.sync();
            }
        })
    }

    /// The machine dies: handles are cut, and each database keeps a prefix of its batches.
    pub fn crash(&self) {
        let mut content = self.lock();
        content.life += 1;
        let rng = content.rng.clone();
        let mut lost = 0;
        for database in content.databases.values_mut() {
            let written = database.unsynced.len() as u64;
            let kept = rng.below(written + 1);
            lost += written - kept;
            database.crash(kept as usize);
        }
        content.counts.lost_batches += lost;
        // What was being received was never synced.
        content.parts.clear();
    }

    /// The directory as one life of the server sees it.
    pub fn directory(&self) -> Arc<dyn Directory> {
        Arc::new(SimDirectory {
            disks: self.clone(),
            life: self.lock().life,
        })
    }

    fn lock(&self) -> MutexGuard<'_, Content> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn alive(&self, life: u64, what: &str) -> Result<MutexGuard<'_, Content>, DiskError> {
        let content = self.lock();
        if content.life == life {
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
    life: u64,
}

impl SimDirectory {
    fn content(&self, what: &str) -> Result<MutexGuard<'_, Content>, DiskError> {
        self.disks.alive(self.life, what)
    }
}

impl Content {
    /// Whether there is room to write.
    fn room_for(&mut self, what: &str) -> Result<(), DiskError> {
        if !self.faults.full {
            return Ok(());
        }
        self.counts.full_writes += 1;
        Err(DiskError::Full {
            what: what.to_owned(),
        })
    }

    /// Whether this write or sync of a file is one of those that fail.
    fn file_fails(&mut self) -> bool {
        let fails = self.faults.files_fail;
        let fails = fails > 0 && self.rng.happens(fails);
        self.counts.failed_files += u64::from(fails);
        fails
    }

    /// What was read of a file, or nearly.
    fn piece(&mut self, bytes: Bytes) -> Bytes {
        let wrong = self.faults.pieces_wrong;
        if wrong == 0 || bytes.is_empty() || !self.rng.happens(wrong) {
            return bytes;
        }
        self.counts.wrong_pieces += 1;
        let mut bytes = bytes.to_vec();
        let at = self.rng.below(bytes.len() as u64) as usize;
        bytes[at] ^= 1 << self.rng.below(8);
        bytes.into()
    }
}

fn invalid(what: &str) -> DiskError {
    DiskError::io(what, std::io::Error::from(std::io::ErrorKind::InvalidInput))
}

fn failed(doing: String) -> DiskError {
    DiskError::io(doing, std::io::Error::other("injected fault"))
}

impl Directory for SimDirectory {
    fn open(&self, name: &str, _options: &DiskOptions) -> Result<Arc<dyn Disk>, DiskError> {
        let mut content = self.content(name)?;
        if let Some(parts) = content.parts.remove(name) {
            let map = parts
                .get(FILE)
                .map_or_else(|| Err(invalid(name)), |bytes| unpack(name, bytes))?;
            content.databases.insert(name.to_owned(), Database::of(map));
        }
        content.databases.entry(name.to_owned()).or_default();
        Ok(Arc::new(SimDisk {
            disks: self.disks.clone(),
            life: self.life,
            name: name.to_owned(),
        }))
    }

    fn exists(&self, name: &str) -> Result<bool, DiskError> {
        let content = self.content(name)?;
        Ok(content.databases.contains_key(name) || content.parts.contains_key(name))
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        let mut content = self.content(name)?;
        content.databases.remove(name);
        content.parts.remove(name);
        Ok(())
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        let content = self.content("list")?;
        let mut names: Vec<_> = content
            .databases
            .keys()
            .chain(content.parts.keys())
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
        content.room_for(name)?;
        if content.file_fails() {
            return Err(failed(format!("writing {name}")));
        }
        content.files.insert(name.to_owned(), bytes.to_vec());
        Ok(())
    }

    fn room(&self) -> Result<Room, DiskError> {
        Ok(self.content("room")?.room)
    }

    fn files(&self, name: &str) -> Result<Vec<FileInfo>, DiskError> {
        let mut content = self.content(name)?;
        if let Some(parts) = content.parts.get(name) {
            return Ok(parts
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
        if let Some(parts) = content.parts.get(name) {
            let bytes = parts.get(file).ok_or_else(|| invalid(file))?;
            let piece = Bytes::copy_from_slice(&bytes[within(bytes)]);
            return Ok(content.piece(piece));
        }
        let database = content.databases.get_mut(name);
        let bytes = database.ok_or_else(|| invalid(name))?.packed();
        let piece = bytes.slice(within(&bytes));
        Ok(content.piece(piece))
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
        content.room_for(name)?;
        let fails = content.file_fails();
        let part = content
            .parts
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
        // Once it is whole it survives as a database does.
        let parts = content.parts.get(name);
        if let Some(bytes) = parts.and_then(|parts| parts.get(FILE))
            && let Ok(map) = unpack(name, bytes)
        {
            content.parts.remove(name);
            content.databases.insert(name.to_owned(), Database::of(map));
        }
        Ok(())
    }
}

struct SimDisk {
    disks: SimDisks,
    life: u64,
    name: String,
}

impl SimDisk {
    fn map(&self) -> Result<Map, DiskError> {
        let mut content = self.disks.alive(self.life, &self.name)?;
        let corrupt = content.faults.reads_corrupt;
        if corrupt > 0 && !content.hushed && content.rng.happens(corrupt) {
            content.counts.corrupt_reads += 1;
            return Err(DiskError::corrupt(&self.name, "injected fault"));
        }
        content
            .databases
            .get(&self.name)
            .map(|database| database.current.clone())
            .ok_or_else(|| invalid(&self.name))
    }

    fn sync(&self, content: &mut Content) -> Result<(), DiskError> {
        let faults = content.faults;
        if faults.sync_fails > 0 && content.rng.happens(faults.sync_fails) {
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
        let mut content = self.disks.alive(self.life, &self.name)?;
        let faults = content.faults;
        content.room_for(&self.name)?;
        if faults.write_fails > 0 && content.rng.happens(faults.write_fails) {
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

    /// What a slow disk holds up is the server's jobs ([`super::SimRuntime`]).
    fn takes_at_once(&self) -> bool {
        true
    }

    fn flush(&self) -> Result<(), DiskError> {
        let mut content = self.disks.alive(self.life, &self.name)?;
        content.room_for(&self.name)?;
        self.sync(&mut content)
    }

    fn checkpoint(&self, into: &str) -> Result<(), DiskError> {
        let map = self.map()?;
        let mut content = self.disks.alive(self.life, &self.name)?;
        content.room_for(into)?;
        if content.databases.contains_key(into) || content.parts.contains_key(into) {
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
            .map(|database| database.statistics)
            .unwrap_or_default()
    }

    fn size(&self) -> Result<u64, DiskError> {
        Ok(self
            .map()?
            .iter()
            .map(|(key, value)| (key.len() + value.len()) as u64)
            .sum())
    }
}

/// One of an event whose revision ends in two zeros: the letter `e` and the revision (`eventstore_disk`'s layout).
fn is_skipped_event(key: &[u8]) -> bool {
    let revision = key
        .strip_prefix(b"e")
        .and_then(|rest| rest.try_into().ok().map(u64::from_be_bytes));
    revision.is_some_and(|revision| revision > 0 && revision.is_multiple_of(100))
}
