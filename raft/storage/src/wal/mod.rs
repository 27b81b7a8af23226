//! The write-ahead log that holds the Raft log: records in segment files, and an ordered index in memory, as in Bitcask.
//!
//! A batch costs one write and one sync. Nothing is sorted or compacted, because a Raft log is soon purged, oldest first; an empty segment
//! is reused. Recovery discards a record that a crash tore and refuses one that is corrupt ([`record`]). After a failed write nothing more
//! is written, because the disk's content is unknown. The format is frozen.

mod index;
mod read;
mod record;
mod recovery;
mod segment;
#[cfg(test)]
mod tests;
mod write;

use std::collections::VecDeque;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::thread::JoinHandle;

use seams::{Batch, Disk, DiskError, Order, Range, Reader, Statistics, Synced};

use crate::filesystem::{capacity, sync_folder};
use index::Index;
use read::View;
use record::RecordBuffer;
use segment::{SEGMENT_BYTES, Segment, Spare};

/// The batch size for writing a checkpoint.
const CHECKPOINT_BATCH_BYTES: usize = 4 << 20;

/// An open log.
pub(crate) struct Wal {
    folder: PathBuf,
    index: RwLock<Index>,
    writer: Mutex<Writer>,
    spares: Arc<Spares>,
    spares_max: usize,
    filler: Mutex<Option<JoinHandle<()>>>,
    syncs: AtomicU64,
    record_bytes: AtomicU64,
    batch_bytes: AtomicU64,
    keys: AtomicU64,
}

struct Writer {
    /// Oldest first; the last is being written.
    segments: VecDeque<Arc<Segment>>,
    /// The next record's offset in the last segment.
    at: u64,
    /// The next record's sequence number.
    sequence: u64,
    /// All records with a lower sequence number are synced.
    durable: u64,
    buffer: RecordBuffer,
    failed: bool,
}

#[derive(Default)]
struct Spares {
    ready: Mutex<Vec<Spare>>,
    stop: AtomicBool,
}

impl Wal {
    pub(crate) fn open(parent: &Path, name: &str) -> Result<Self, DiskError> {
        let folder = parent.join(name);
        fs::create_dir_all(&folder).map_err(|error| segment::failed("creating", &folder, error))?;
        sync_folder(parent)?;
        let spares_max = write::spares_max(capacity(&folder)?.total);
        let mut ready = Spare::all(&folder, spares_max)?;
        let mut index = Index::default();
        let mut sequence = None;
        let mut at = 0;
        let mut content = Vec::new();
        let mut segments: VecDeque<Arc<Segment>> =
            Segment::all(&folder)?.into_iter().map(Arc::new).collect();
        for (place, segment) in segments.iter().enumerate() {
            let next = segments.get(place + 1);
            at = segment.recover(
                &mut content,
                next.is_none(),
                &mut sequence,
                |record, operations| {
                    for (operation, extent) in &operations {
                        index.apply(segment, record, operation, *extent);
                    }
                },
            )?;
            if let Some(next) = next
                && next.number != segment.number + 1
            {
                return Err(DiskError::corrupt(
                    format!("opening {}", folder.display()),
                    format!("segment {} is missing", segment.number + 1),
                ));
            }
        }
        match segments.back() {
            // The previous process's unsynced writes are readable, but may not be durable yet.
            Some(last) => last.sync()?,
            None => {
                let spare = match ready.pop() {
                    Some(spare) => Some(spare),
                    None => Spare::fill(&folder, true, || false)?,
                };
                let first = spare.map_or_else(
                    || Segment::create(&folder, 1, SEGMENT_BYTES),
                    |spare| Segment::reuse(&folder, 1, &spare),
                )?;
                segments.push_back(Arc::new(first));
            }
        }
        let sequence = sequence.unwrap_or(1);
        let wal = Self {
            folder,
            index: RwLock::new(index),
            writer: Mutex::new(Writer {
                segments,
                at,
                sequence,
                durable: sequence,
                buffer: RecordBuffer::default(),
                failed: false,
            }),
            spares: Arc::new(Spares {
                ready: Mutex::new(ready),
                stop: AtomicBool::new(false),
            }),
            spares_max,
            filler: Mutex::new(None),
            syncs: AtomicU64::new(0),
            record_bytes: AtomicU64::new(0),
            batch_bytes: AtomicU64::new(0),
            keys: AtomicU64::new(0),
        };
        wal.fill_spare();
        Ok(wal)
    }

    fn read_index(&self) -> RwLockReadGuard<'_, Index> {
        // Poisoning is ignored: at worst a counter is wrong in a server that is going down.
        self.index.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write_index(&self) -> RwLockWriteGuard<'_, Index> {
        self.index.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn writer(&self) -> Result<MutexGuard<'_, Writer>, DiskError> {
        let writer = lock(&self.writer);
        if writer.failed {
            return Err(DiskError::Closed {
                what: format!("{} (after a failed write)", self.folder.display()),
            });
        }
        Ok(writer)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Writer {
    fn current(&self) -> &Arc<Segment> {
        // `open` creates a segment, and the last one is never retired.
        &self.segments[self.segments.len() - 1]
    }
}

impl Disk for Wal {
    fn view(&self) -> Result<Box<dyn Reader>, DiskError> {
        Ok(Box::new(View {
            index: self.read_index().clone(),
            folder: self.folder.clone(),
        }))
    }

    fn write(&self, batch: Batch, synced: Synced) -> Result<(), DiskError> {
        let mut writer = self.writer()?;
        let written = self.write_locked(&mut writer, &batch, synced);
        writer.failed = written.is_err();
        self.batch_bytes
            .fetch_add(batch.bytes() as u64, Ordering::Relaxed);
        self.keys
            .fetch_add(batch.operations().len() as u64, Ordering::Relaxed);
        written
    }

    /// Each write goes to the file system.
    fn can_write_without_blocking(&self) -> bool {
        false
    }

    fn flush(&self) -> Result<(), DiskError> {
        self.write(Batch::new(), Synced::Yes)
    }

    fn checkpoint(&self, into: &str) -> Result<(), DiskError> {
        let parent = self.folder.parent().unwrap_or(Path::new("."));
        let copy = parent.join(into);
        fs::create_dir(&copy).map_err(|error| segment::failed("creating", &copy, error))?;
        let copy = Self::open(parent, into)?;
        let view = self.view()?;
        let mut batch = Batch::new();
        for pair in view.iterate(&Range::all(), Order::Ascending)? {
            let (key, value) = pair?;
            batch.put(key, value);
            if batch.bytes() > CHECKPOINT_BATCH_BYTES {
                copy.write(std::mem::take(&mut batch), Synced::No)?;
            }
        }
        copy.write(batch, Synced::Yes)
    }

    fn statistics(&self) -> Statistics {
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Statistics {
            wal_syncs: count(&self.syncs),
            wal_bytes: count(&self.record_bytes),
            written_bytes: count(&self.batch_bytes),
            keys_written: count(&self.keys),
            flush_bytes: 0,
            compaction_bytes: 0,
        }
    }

    fn size(&self) -> Result<u64, DiskError> {
        let segments = lock(&self.writer)
            .segments
            .iter()
            .map(|one| one.len)
            .sum::<u64>();
        let spares = lock(&self.spares.ready).len() as u64;
        Ok(segments + spares * SEGMENT_BYTES)
    }
}

impl Drop for Wal {
    fn drop(&mut self) {
        self.spares.stop.store(true, Ordering::Relaxed);
        // Joins the thread, because the caller may remove the folder next.
        if let Some(filler) = lock(&self.filler).take() {
            filler.thread().unpark();
            drop(filler.join());
        }
    }
}
