//! Converts RocksDB's errors to [`DiskError`].
//!
//! RocksDB's C API returns an error only as text: a class, a description, and `strerror` of any errno. Only this file decodes that text.

use nix::errno::Errno;
use rocksdb::ErrorKind;
use seams::DiskError;

/// The errno that an error reports, if it is one that callers act on.
pub(super) fn errno(error: &impl AsRef<str>) -> Option<Errno> {
    [
        ("No space left on device", Errno::ENOSPC),
        ("Disk quota exceeded", Errno::EDQUOT),
        ("No such file", Errno::ENOENT),
    ]
    .into_iter()
    .find_map(|(text, errno)| error.as_ref().contains(text).then_some(errno))
}

/// `what` names the operation and the database. RocksDB's own text names a corrupt SST file.
pub(super) fn translate(what: &str, error: rocksdb::Error) -> DiskError {
    let text = error.as_ref();
    if matches!(errno(&error), Some(Errno::ENOSPC | Errno::EDQUOT)) {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errno_is_decoded_from_strerror() {
        for (code, is_decoded) in [
            (Errno::ENOSPC, true),
            (Errno::EDQUOT, true),
            (Errno::ENOENT, true),
            (Errno::EIO, false),
        ] {
            let text = format!("IO error: 7.sst: {}", std::io::Error::from(code));
            assert_eq!(errno(&text), is_decoded.then_some(code), "{text}");
        }
    }

    #[test]
    fn missing_file_is_recognised_in_a_real_error() {
        let folder = tempfile::tempdir().unwrap();
        let error = rocksdb::DB::list_cf(&rocksdb::Options::default(), folder.path()).unwrap_err();
        assert_eq!(errno(&error), Some(Errno::ENOENT), "{error}");
    }
}
