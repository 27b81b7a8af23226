//! Reads every key and value of a closed database with checksums on.
//!
//! RocksDB verifies a block only when it is read, and a snapshot's receiver reads only current objects. Without this check, corrupt history
//! would be copied and found much later.

use std::path::Path;

use nix::errno::Errno;
use rocksdb::{DB, Options, ReadOptions};

use super::error::{errno, translate};
use super::{framing, open_files};
use seams::DiskError;

/// The readahead for the sequential scan.
const READ_AHEAD_BYTES: usize = 2 << 20;

/// Verifies the database at `path`. An error names the corrupt file, if RocksDB reports it.
pub(crate) fn verify(path: &Path) -> Result<(), DiskError> {
    let doing = format!("verifying {}", path.display());
    match framing::find_corruption(path) {
        Ok(None) => {}
        Ok(Some(corruption)) => return Err(DiskError::corrupt(doing, corruption)),
        Err(error) => return Err(DiskError::io(doing, error)),
    }
    let failed = |error: rocksdb::Error| {
        // A missing file is corruption too.
        if errno(&error) == Some(Errno::ENOENT) {
            return DiskError::corrupt(&doing, error.as_ref());
        }
        translate(&doing, error)
    };
    let mut options = Options::default();
    options.set_paranoid_checks(true);
    options.set_max_open_files(open_files::per_database_limit());
    // Blob files are in key order, so this scan reads them sequentially. RocksDB's default disables the kernel's readahead, and reading 100
    // GiB a page at a time takes hours.
    options.set_advise_random_on_open(false);
    let names = DB::list_cf(&options, path).map_err(failed)?;
    let db = DB::open_cf_for_read_only(&options, path, &names, false).map_err(failed)?;
    for name in &names {
        let Some(family) = db.cf_handle(name) else {
            continue;
        };
        let mut reading = ReadOptions::default();
        reading.set_verify_checksums(true);
        reading.fill_cache(false);
        reading.set_readahead_size(READ_AHEAD_BYTES);
        let mut pairs = db.raw_iterator_cf_opt(family, reading);
        pairs.seek_to_first();
        while pairs.valid() {
            pairs.next();
        }
        pairs.status().map_err(failed)?;
    }
    Ok(())
}
