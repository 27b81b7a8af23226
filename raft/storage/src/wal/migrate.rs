//! Converts a Raft log that an early release kept in RocksDB to segments, when it is opened.
//!
//! The whole log goes into one segment, which is renamed into place once it is synced. A crash before the rename leaves the old log.
//! A crash after it leaves the new one, and the next start removes the old files.

use std::fs;
use std::path::Path;

use super::record::RecordBuffer;
use super::segment::{self, SEGMENT_BYTES, Segment};
use crate::filesystem::sync_folder;
use crate::rocksdb::RocksDb;
use seams::{Batch, DiskError, DiskOptions, Order, Range, Reader};

/// The file that identifies a RocksDB.
const ROCKSDB_MARKER: &str = "CURRENT";
/// The temporary subfolder for the new segment. A crash can leave it behind.
const STAGING: &str = "migrating";
/// The approximate size of each migrated record.
const RECORD_BYTES: usize = 4 << 20;

pub(super) fn from_rocksdb(parent: &Path, name: &str) -> Result<(), DiskError> {
    let folder = parent.join(name);
    if !folder.join(ROCKSDB_MARKER).exists() {
        return Ok(());
    }
    if is_needed(&folder)? {
        tracing::info!(log = %folder.display(), "migrating the Raft log from RocksDB to segment files");
        copy(parent, name)?;
    }
    remove(&folder)
}

/// Whether the folder has a RocksDB and no segment yet.
pub(super) fn is_needed(folder: &Path) -> Result<bool, DiskError> {
    Ok(folder.join(ROCKSDB_MARKER).exists() && !segment::any(folder)?)
}

fn copy(parent: &Path, name: &str) -> Result<(), DiskError> {
    // Opened first, so that a corrupt log is refused and left unchanged.
    let rocks = RocksDb::open(parent, name, &DiskOptions::with_wal())?;
    let folder = parent.join(name);
    let staging = folder.join(STAGING);
    let failed = |error| segment::failed("creating", &staging, error);
    if staging.exists() {
        fs::remove_dir_all(&staging).map_err(failed)?;
    }
    fs::create_dir(&staging).map_err(failed)?;
    let segment = Segment::create(&staging, 1, SEGMENT_BYTES)?;
    let (mut buffer, mut at, mut sequence) = (RecordBuffer::default(), 0, 1);
    let mut put = |batch: &Batch| -> Result<(), DiskError> {
        let (record, _) = buffer.encode(&segment.stamps, sequence, sequence, batch);
        segment.write(record, at)?;
        at += record.len() as u64;
        sequence += 1;
        Ok(())
    };
    let mut batch = Batch::new();
    for pair in rocks.iterate(&Range::all(), Order::Ascending)? {
        let (key, value) = pair?;
        batch.put(key, value);
        if batch.bytes() > RECORD_BYTES {
            put(&std::mem::take(&mut batch))?;
        }
    }
    // Always writes a record, because a segment without one would look like an unused log.
    put(&batch)?;
    segment.sync()?;
    drop(rocks);
    let target = folder.join(segment.path.file_name().unwrap_or_default());
    fs::rename(&segment.path, &target)
        .map_err(|error| segment::failed("renaming to", &target, error))?;
    sync_folder(&folder)
}

/// Removes everything but segments and spares.
fn remove(folder: &Path) -> Result<(), DiskError> {
    let remove_files = || -> std::io::Result<()> {
        let mut markers = Vec::new();
        for file in fs::read_dir(folder)? {
            let path = file?.path();
            let own = path
                .extension()
                .is_some_and(|kind| kind == "segment" || kind == "spare");
            if own {
                continue;
            }
            // CURRENT is removed last, so that the next start resumes an interrupted removal.
            if path.ends_with(ROCKSDB_MARKER) {
                markers.push(path);
            } else if path.is_dir() {
                fs::remove_dir_all(path)?;
            } else {
                fs::remove_file(path)?;
            }
        }
        markers.into_iter().try_for_each(fs::remove_file)
    };
    remove_files()
        .map_err(|error| segment::failed("removing RocksDB's files from", folder, error))?;
    sync_folder(folder)
}
