//! Converts RocksDB's errors to [`DiskError`].

use rocksdb::ErrorKind;
use seams::DiskError;

/// RocksDB's errors are text with a class in front; for a corrupt table the text names the file. `what` names the database.
pub(super) fn translate(what: &str, error: rocksdb::Error) -> DiskError {
    let text = error.as_ref();
    if text.contains("No space left on device") || text.contains("Disk quota exceeded") {
        return DiskError::Full {
            what: what.to_owned(),
        };
    }
    match error.kind() {
        ErrorKind::Corruption => DiskError::corrupt(what, text),
        ErrorKind::ShutdownInProgress => DiskError::Closed {
            what: what.to_owned(),
        },
        _ => DiskError::Io {
            what: what.to_owned(),
            source: std::io::Error::other(text.to_owned()),
        },
    }
}
