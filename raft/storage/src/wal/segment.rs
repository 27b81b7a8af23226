//! Segment files, which are written once from start to end, and the spare files from which they are made.
//!
//! Overwriting allocated blocks changes no file system metadata, so a sync waits only for the record. That is why files are reused, and new
//! ones are filled with zeros first. Writes use `O_DIRECT` and `O_DSYNC` where the file system supports them; reads use the page cache.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, OFlag, fallocate};
use seams::{DiskError, Operation};

use super::record::{Extent, SECTOR, Stamps};
use super::recovery::Records;
use crate::filesystem::sync_folder;

/// A segment's size, unless a single record is larger.
pub(super) const SEGMENT_BYTES: u64 = 8 << 20;
const SEGMENT: &str = "segment";
const SPARE: &str = "spare";
/// The name of a spare that is being filled.
const UNFINISHED: &str = "unfinished";
/// A new file is zeroed and synced in chunks of this size, so that a record's sync never queues behind it for long.
const ZERO_CHUNK_BYTES: u64 = 256 << 10;
/// After each chunk, the zeroing thread pauses for this multiple of the time that it took. On a saturated disk, zeroing would cost the log
/// as much as it saves; the log then uses files that are allocated but not zeroed.
const ZERO_PAUSE_FACTOR: u32 = 9;
/// Buffered zeros are written page by page, because the kernel caches a larger write as one unit, and dirties all of it when one byte
/// changes.
const PAGE: usize = 4 << 10;

/// A file of records.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) number: u64,
    pub(super) stamps: Stamps,
    pub(super) path: PathBuf,
    pub(super) len: u64,
    file: File,
    /// The same file opened with `O_DIRECT`, if the file system supports that.
    direct: Option<File>,
    /// The disk rejected a direct write, because its sectors are larger than a record's.
    direct_rejected: AtomicBool,
    /// The page cache may hold unsynced writes.
    unsynced: AtomicBool,
}

impl Segment {
    fn new(number: u64, path: PathBuf, len: u64, file: File) -> Self {
        Self {
            number,
            stamps: Stamps::new(number),
            direct: open_direct(&path),
            path,
            len,
            file,
            direct_rejected: AtomicBool::new(false),
            // An existing file may have unsynced writes.
            unsynced: AtomicBool::new(true),
        }
    }

    /// Creates a segment that is allocated, if the file system supports that, but not zeroed.
    pub(super) fn create(folder: &Path, number: u64, len: u64) -> Result<Self, DiskError> {
        let path = folder.join(file_name(number));
        let create = || {
            let file = File::create_new(&path)?;
            match allocate(&file, len) {
                // A nearly full disk may still have space for the next record. Release the partial allocation and use a sparse file.
                Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                    file.set_len(0).and_then(|()| file.set_len(len))?;
                }
                allocated => allocated?,
            }
            open_buffered(&path)
        };
        let file = create().map_err(|error| failed("creating", &path, error))?;
        sync_folder(folder)?;
        Ok(Self::new(number, path, len, file))
    }

    /// Turns a spare file into a segment.
    pub(super) fn reuse(folder: &Path, number: u64, spare: &Spare) -> Result<Self, DiskError> {
        let path = folder.join(file_name(number));
        let file = fs::rename(&spare.path, &path)
            .and_then(|()| open_buffered(&path))
            .map_err(|error| failed("reusing", &spare.path, error))?;
        // The rename must be durable before the first write, because recovery ignores spares.
        sync_folder(folder)?;
        Ok(Self::new(number, path, SEGMENT_BYTES, file))
    }

    /// Opens all segments in a folder, oldest first.
    pub(super) fn all(folder: &Path) -> Result<Vec<Self>, DiskError> {
        let mut segments = Vec::new();
        for (path, name) in files(folder)? {
            let Some(number) = parse_number(&name, SEGMENT) else {
                continue;
            };
            let file = open_buffered(&path).map_err(|error| failed("opening", &path, error))?;
            let len = file
                .metadata()
                .map_err(|error| failed("opening", &path, error))?
                .len();
            segments.push(Self::new(number, path, len.max(SEGMENT_BYTES), file));
        }
        segments.sort_by_key(|segment| segment.number);
        Ok(segments)
    }

    /// Writes a record that [`super::record::RecordBuffer`] has aligned. It is durable after the next `sync`.
    pub(super) fn write(&self, record: &[u8], at: u64) -> Result<(), DiskError> {
        match &self.direct {
            Some(direct) if !self.direct_rejected.load(Ordering::Relaxed) => {
                match direct.write_all_at(record, at) {
                    Err(error) if error.raw_os_error() == Some(Errno::EINVAL as i32) => {
                        self.direct_rejected.store(true, Ordering::Relaxed);
                        self.write_buffered(record, at)
                    }
                    written => written.map_err(|error| failed("writing to", &self.path, error)),
                }
            }
            _ => self.write_buffered(record, at),
        }
    }

    fn write_buffered(&self, bytes: &[u8], at: u64) -> Result<(), DiskError> {
        self.unsynced.store(true, Ordering::Relaxed);
        self.file
            .write_all_at(bytes, at)
            .map_err(|error| failed("writing to", &self.path, error))
    }

    pub(super) fn sync(&self) -> Result<(), DiskError> {
        // Clearing the flag first is safe, because a failed sync is never retried: the log stops writing.
        if !self.unsynced.swap(false, Ordering::Relaxed) {
            return Ok(());
        }
        self.file
            .sync_data()
            .map_err(|error| failed("syncing", &self.path, error))
    }

    /// Reads a value from the record at offset `record`.
    pub(super) fn read(&self, record: u64, extent: Extent) -> Result<Vec<u8>, DiskError> {
        let range = extent.range();
        let mut bytes = vec![0; range.len()];
        self.file
            .read_exact_at(&mut bytes, record + range.start as u64)
            .map_err(|error| failed("reading", &self.path, error))?;
        Ok(extent.strip(&bytes))
    }

    /// Calls `each` with every complete record and its offset, zeroes any torn write after them, and returns their end offset. `content` is
    /// a read buffer that is reused across segments.
    pub(super) fn recover(
        &self,
        content: &mut Vec<u8>,
        last: bool,
        sequence: &mut Option<u64>,
        mut each: impl FnMut(u64, Vec<(Operation, Extent)>),
    ) -> Result<u64, DiskError> {
        content.clear();
        (&self.file)
            .read_to_end(content)
            .map_err(|error| failed("reading", &self.path, error))?;
        let damaged = |at: usize| {
            DiskError::corrupt(
                format!("reading {}", self.path.display()),
                format!("the record at byte {at} is damaged"),
            )
        };
        let records = Records {
            content,
            stamps: &self.stamps,
        };
        let end = records
            .replay(sequence, |at, operations| each(at as u64, operations))
            .map_err(damaged)?;
        let torn = records
            .torn_sectors(end, sequence.unwrap_or(1))
            .map_err(damaged)?;
        if !torn.is_empty() {
            if !last {
                return Err(damaged(end));
            }
            tracing::info!(
                segment = %self.path.display(),
                at = end,
                sectors = torn.len(),
                "discarding an incomplete write left by a crash"
            );
            for at in torn {
                self.write_buffered(&[0; SECTOR], at as u64)?;
            }
            self.sync()?;
        }
        Ok(end as u64)
    }

    /// Takes the segment out of the log. Its file becomes a spare or is deleted.
    pub(super) fn retire(&self, keep: bool) -> Result<Option<Spare>, DiskError> {
        let folder = self.path.parent().unwrap_or(Path::new("."));
        let spare = Spare {
            path: folder.join(format!("{}.{SPARE}", self.number)),
        };
        let kept = keep && self.len == SEGMENT_BYTES;
        let moved = if kept {
            fs::rename(&self.path, &spare.path)
        } else {
            fs::remove_file(&self.path)
        };
        moved.map_err(|error| failed("removing", &self.path, error))?;
        // Synced before the next segment is retired, because a gap between segments counts as corruption.
        sync_folder(folder)?;
        Ok(kept.then_some(spare))
    }
}

/// A file to be used for the next segment.
#[derive(Debug)]
pub(super) struct Spare {
    path: PathBuf,
}

impl Spare {
    /// Creates a zeroed spare, or returns `None` once `stop` is true. Unless `urgent` is set, it pauses between chunks; unparking the
    /// thread ends a pause.
    pub(super) fn fill(
        folder: &Path,
        urgent: bool,
        stop: impl Fn() -> bool,
    ) -> Result<Option<Self>, DiskError> {
        let unfinished = folder.join(UNFINISHED);
        let spare = Self {
            path: folder.join(format!("0.{SPARE}")),
        };
        let filled = || {
            let file = File::create(&unfinished)?;
            allocate(&file, SEGMENT_BYTES)?;
            // Direct I/O avoids copying the zeros into the page cache, from which each record's write would have to evict them.
            let direct = open_direct(&unfinished);
            let memory = vec![0_u8; PAGE + ZERO_CHUNK_BYTES as usize];
            let zeros =
                &memory[memory.as_ptr().align_offset(PAGE) % PAGE..][..ZERO_CHUNK_BYTES as usize];
            for chunk in (0..SEGMENT_BYTES).step_by(ZERO_CHUNK_BYTES as usize) {
                let started = Instant::now();
                // A failed direct write falls back to a buffered one, which reports any real error.
                let direct_io = |direct: &File| direct.write_all_at(zeros, chunk).is_ok();
                if !direct.as_ref().is_some_and(direct_io) {
                    for at in (chunk..chunk + ZERO_CHUNK_BYTES).step_by(PAGE) {
                        file.write_all_at(&zeros[..PAGE], at)?;
                    }
                    file.sync_data()?;
                }
                if stop() {
                    return Ok(false);
                }
                if !urgent {
                    std::thread::park_timeout(started.elapsed() * ZERO_PAUSE_FACTOR);
                }
            }
            file.sync_all()?;
            fs::rename(&unfinished, &spare.path)?;
            Ok(true)
        };
        let filled = filled();
        if !matches!(filled, Ok(true)) {
            // Frees the space, because the disk may be full. If this fails, the next start removes the file.
            drop(fs::remove_file(&unfinished));
        }
        let filled = filled.map_err(|error| failed("preallocating", &unfinished, error))?;
        Ok(filled.then_some(spare))
    }

    /// Lists the spares in a folder, and removes incomplete ones and those beyond `limit`.
    pub(super) fn all(folder: &Path, limit: usize) -> Result<Vec<Self>, DiskError> {
        let mut spares = Vec::new();
        for (path, name) in files(folder)? {
            let whole = fs::metadata(&path).is_ok_and(|metadata| metadata.len() == SEGMENT_BYTES);
            match parse_number(&name, SPARE) {
                Some(_) if whole && spares.len() < limit => spares.push(Self { path }),
                None if name != UNFINISHED => {}
                _ => fs::remove_file(&path).map_err(|error| failed("removing", &path, error))?,
            }
        }
        Ok(spares)
    }
}

fn files(folder: &Path) -> Result<Vec<(PathBuf, String)>, DiskError> {
    let listed = || -> io::Result<Vec<_>> {
        let mut files = Vec::new();
        for file in fs::read_dir(folder)? {
            let file = file?;
            files.push((file.path(), file.file_name().to_string_lossy().into_owned()));
        }
        Ok(files)
    };
    listed().map_err(|error| failed("listing", folder, error))
}

fn file_name(number: u64) -> String {
    format!("{number}.{SEGMENT}")
}

fn parse_number(name: &str, kind: &str) -> Option<u64> {
    name.strip_suffix(kind)?.strip_suffix('.')?.parse().ok()
}

/// Sets a new file's length, and allocates its blocks if the file system can.
fn allocate(file: &File, len: u64) -> io::Result<()> {
    match fallocate(file, FallocateFlags::empty(), 0, len as i64) {
        Ok(()) => Ok(()),
        Err(Errno::EOPNOTSUPP) => file.set_len(len),
        Err(error) => Err(error.into()),
    }
}

fn open_buffered(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).open(path)
}

fn open_direct(path: &Path) -> Option<File> {
    let flags = OFlag::O_DIRECT | OFlag::O_DSYNC;
    let file = OpenOptions::new()
        .write(true)
        .custom_flags(flags.bits())
        .open(path);
    file.ok()
}

pub(super) fn failed(doing: &str, path: &Path, error: io::Error) -> DiskError {
    DiskError::io(format!("{doing} {}", path.display()), error)
}

#[cfg(test)]
mod tests {
    use nix::fcntl::{FcntlArg, fcntl};

    use super::super::record::RecordBuffer;
    use super::*;
    use seams::Batch;

    /// `sync` skips direct writes, so they must use `O_DSYNC`.
    #[test]
    fn direct_writes_use_o_dsync() {
        let folder = tempfile::tempdir().unwrap();
        let segment = Segment::create(folder.path(), 1, SEGMENT_BYTES).unwrap();
        // `None` on a file system without direct I/O.
        if let Some(direct) = &segment.direct {
            let flags = fcntl(direct, FcntlArg::F_GETFL).unwrap();
            let flags = OFlag::from_bits_retain(flags);
            assert!(flags.contains(OFlag::O_DSYNC), "{flags:?}");
        }
    }

    #[test]
    fn rejected_direct_write_falls_back_to_buffered() {
        let folder = tempfile::tempdir().unwrap();
        let mut batch = Batch::new();
        batch.put("key", vec![7; 10_000]);
        let mut buffer = RecordBuffer::default();
        let segment = Segment::create(folder.path(), 1, SEGMENT_BYTES).unwrap();
        segment.sync().unwrap();
        let (record, _) = buffer.encode(&segment.stamps, 1, 1, &batch);
        let record = record.to_vec();
        let len = record.len() as u64;
        let placed = |aligned: bool| {
            let mut memory = vec![0; 1 << 20];
            let at = memory.as_ptr().align_offset(PAGE) + usize::from(!aligned);
            memory[at..at + record.len()].copy_from_slice(&record);
            (memory, at..at + record.len())
        };
        // Probes the file system, because some accept unaligned direct writes.
        let (memory, range) = placed(false);
        let accepts_unaligned = segment
            .direct
            .as_ref()
            .is_some_and(|direct| direct.write_all_at(&memory[range], 0).is_ok());
        let direct_io = segment.direct.is_some();
        // Whether the buffer is aligned, and whether the write then needs a sync. A rejection disables direct I/O for the segment.
        for (number, (aligned, needs_sync)) in [
            (true, !direct_io),
            (false, !accepts_unaligned),
            (true, !accepts_unaligned),
        ]
        .into_iter()
        .enumerate()
        {
            let (memory, range) = placed(aligned);
            let offset = number as u64 * len;
            segment.write(&memory[range], offset).unwrap();
            let unsynced = segment.unsynced.load(Ordering::Relaxed);
            assert_eq!(unsynced, needs_sync, "{number}");
            segment.sync().unwrap();
            assert!(!segment.unsynced.load(Ordering::Relaxed), "{number}");
            // A buffered read must not return stale data.
            let mut read = vec![0; record.len()];
            segment.file.read_exact_at(&mut read, offset).unwrap();
            assert!(read == record, "{number}");
        }
        assert_eq!(
            segment.direct_rejected.load(Ordering::Relaxed),
            direct_io && !accepts_unaligned,
            "after the unaligned write"
        );
    }
}
