//! Advises the kernel to read a database's newest files ahead, which speeds up a start. Errors are ignored; the reads report them.

use std::cmp::Reverse;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use rocksdb::{DB, DEFAULT_COLUMN_FAMILY_NAME};

/// The prefetch limit for SST files, which hold the references to values.
const TABLE_BYTES_MAX: u64 = 32 << 20;
/// The prefetch limit for blob files.
const BLOB_BYTES_MAX: u64 = 128 << 20;
/// Linux reads at most its readahead size per call.
const ADVICE_BYTES: usize = 128 << 10;

/// Prefetches the default family's newest SST files. The ordered families are read sequentially, and need no hint.
pub(super) fn tables(db: &DB, database: &Path) {
    let files = db.live_files().unwrap_or_default();
    let tables = files
        .iter()
        .filter(|file| file.column_family_name == DEFAULT_COLUMN_FAMILY_NAME)
        .map(|file| database.join(file.name.trim_start_matches('/')));
    newest(tables.collect(), TABLE_BYTES_MAX);
}

/// Prefetches about `bytes` of the newest blob files.
pub(super) fn blobs(database: &Path, bytes: u64) {
    let files = fs::read_dir(database).into_iter().flatten().flatten();
    let blobs = files
        .map(|file| file.path())
        .filter(|path| path.extension().is_some_and(|kind| kind == "blob"));
    newest(blobs.collect(), bytes.min(BLOB_BYTES_MAX));
}

fn newest(mut files: Vec<PathBuf>, bytes: u64) {
    files.sort_unstable_by_key(|path| Reverse(number(path)));
    let mut left = bytes;
    for path in files {
        if left == 0 {
            return;
        }
        left = left.saturating_sub(fetch(&path));
    }
}

/// A file's number. RocksDB numbers files in order of creation.
pub(super) fn number(path: &Path) -> Option<u64> {
    path.file_stem()?.to_str()?.parse().ok()
}

/// Prefetches a whole file, because its values are ordered by key and not by age. Returns its length.
fn fetch(path: &Path) -> u64 {
    let Ok(file) = File::open(path) else { return 0 };
    let len = file.metadata().map_or(0, |metadata| metadata.len());
    let ahead = PosixFadviseAdvice::POSIX_FADV_WILLNEED;
    for at in (0..len).step_by(ADVICE_BYTES) {
        let _ = posix_fadvise(&file, at as i64, ADVICE_BYTES as i64, ahead);
    }
    len
}
