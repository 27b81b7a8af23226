//! The data directory: a locked folder with one subfolder per database, and small files beside them.
//!
//! A small file is replaced by writing, syncing and renaming a temporary file, so a crash leaves the old or the new content. A database is
//! renamed before it is deleted, so a half-deleted one is never opened.

pub(crate) mod ballast;
mod lock;
pub mod small_file;
#[cfg(test)]
mod tests;

use std::ffi::OsStr;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use nix::fcntl::Flock;
use seams::{Directory, Disk, DiskCapacity, DiskError, DiskOptions, FileInfo};

use crate::filesystem::{capacity, sync_folder};
use crate::rocksdb::verify::verify;
use crate::rocksdb::{RocksDb, open_files};
use crate::wal::Wal;

/// The suffix of a database that is being removed.
const REMOVED: &str = ".removed";

/// A folder of the file system, locked for this process until it is dropped.
#[derive(Debug)]
pub struct FileDirectory {
    path: PathBuf,
    /// Shared with the open databases.
    reserve: Arc<AtomicU64>,
    /// Cleared once the file system has refused to allocate a ballast.
    supports_ballast: AtomicBool,
    _lock: Flock<File>,
}

impl FileDirectory {
    /// Creates the folder if necessary, and locks it. [`DiskError::InUse`] names the process that holds the lock.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, DiskError> {
        let path = path.into();
        fs::create_dir_all(&path)
            .map_err(|error| DiskError::io(format!("creating {}", path.display()), error))?;
        if let Err(error) = lock::restrict_to_owner(&path) {
            // A mounted volume may belong to another user, and grant access through its group.
            tracing::warn!(folder = %path.display(), %error, "failed to restrict the data directory's permissions; other users may be able to read it");
        }
        // Raises the limit now, because a long log has hundreds of open files and is opened before any RocksDB.
        open_files::raise_limit();
        ballast::release_ballast_if_full(&path)?;
        let lock = lock::acquire(&path)?;
        let directory = Self {
            path,
            reserve: Arc::default(),
            supports_ballast: AtomicBool::new(true),
            _lock: lock,
        };
        directory.sweep()?;
        Ok(directory)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Deletes a crash's leftovers: half-removed databases and temporary files.
    fn sweep(&self) -> Result<(), DiskError> {
        for name in self.names()? {
            let path = self.path.join(&name);
            let swept = if name.ends_with(REMOVED) {
                fs::remove_dir_all(&path)
            } else if name.ends_with(atomic_file::TEMPORARY_SUFFIX) {
                fs::remove_file(&path)
            } else {
                Ok(())
            };
            swept.map_err(|error| DiskError::io(format!("removing {}", path.display()), error))?;
        }
        Ok(())
    }

    fn names(&self) -> Result<Vec<String>, DiskError> {
        let failed = |error| DiskError::io(format!("listing {}", self.path.display()), error);
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path).map_err(failed)? {
            // Reckon creates only UTF-8 names.
            names.extend(entry.map_err(failed)?.file_name().into_string());
        }
        names.sort();
        Ok(names)
    }

    fn path_of(&self, name: &str) -> Result<PathBuf, DiskError> {
        Ok(self.path.join(checked_name(name)?))
    }
}

/// Rejects a name that could escape its folder.
fn checked_name(name: &str) -> Result<&str, DiskError> {
    let valid = !name.is_empty()
        && !name.starts_with('.')
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-'));
    if valid {
        Ok(name)
    } else {
        Err(DiskError::io(
            format!("name {name:?}"),
            io::Error::from(ErrorKind::InvalidFilename),
        ))
    }
}

/// Whether a checkpoint hard-links the files with this extension. It copies the others.
fn is_hard_linked(extension: &OsStr) -> bool {
    extension == "sst" || extension == "blob"
}

impl Directory for FileDirectory {
    fn open(&self, name: &str, options: &DiskOptions) -> Result<Arc<dyn Disk>, DiskError> {
        let name = checked_name(name)?;
        Ok(if options.wal {
            Arc::new(Wal::open(&self.path, name)?)
        } else {
            let database = RocksDb::open(&self.path, name, options)?;
            Arc::new(database.with_reserve(self.reserve.clone()))
        })
    }

    fn exists(&self, name: &str) -> Result<bool, DiskError> {
        Ok(self.path_of(name)?.is_dir())
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        let path = self.path_of(name)?;
        let renamed = self.path.join(format!("{name}{REMOVED}"));
        let failed = |error| DiskError::io(format!("removing {}", path.display()), error);
        match fs::rename(&path, &renamed) {
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(failed(error)),
        }
        sync_folder(&self.path)?;
        fs::remove_dir_all(&renamed).map_err(failed)
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        let names = self.names()?;
        Ok(names
            .into_iter()
            .filter(|name| !name.ends_with(REMOVED) && self.path.join(name).is_dir())
            .collect())
    }

    fn read_file(&self, name: &str) -> Result<Option<Vec<u8>>, DiskError> {
        small_file::read(&self.path_of(name)?)
    }

    fn write_file(&self, name: &str, content: &[u8]) -> Result<(), DiskError> {
        small_file::write(&self.path_of(name)?, content)
    }

    fn capacity(&self) -> Result<DiskCapacity, DiskError> {
        capacity(&self.path)
    }

    fn set_reserve(&self, bytes: u64) {
        self.reserve.store(bytes, Ordering::Relaxed);
    }

    fn ballast(&self) -> Option<u64> {
        let is_supported = self.supports_ballast.load(Ordering::Relaxed);
        is_supported.then(|| ballast::size(&self.path))
    }

    fn set_ballast(&self, bytes: u64) -> Result<(), DiskError> {
        if !ballast::set(&self.path, bytes)? {
            tracing::info!("the file system does not support fallocate; keeping no ballast");
            self.supports_ballast.store(false, Ordering::Relaxed);
        }
        Ok(())
    }

    fn files(&self, name: &str) -> Result<Vec<FileInfo>, DiskError> {
        let folder = self.path_of(name)?;
        let failed = |error| DiskError::io(format!("listing {}", folder.display()), error);
        let mut files = Vec::new();
        for entry in fs::read_dir(&folder).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let metadata = entry.metadata().map_err(failed)?;
            if let (true, Ok(name)) = (metadata.is_file(), entry.file_name().into_string()) {
                files.push(FileInfo {
                    name,
                    len: metadata.len(),
                });
            }
        }
        files.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(files)
    }

    fn exclusive_bytes(&self, name: &str) -> Result<u64, DiskError> {
        let folder = self.path_of(name)?;
        let failed = |error| DiskError::io(format!("listing {}", folder.display()), error);
        let mut bytes = 0;
        for entry in fs::read_dir(&folder).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let shared = entry.path().extension().is_some_and(is_hard_linked);
            let metadata = entry.metadata().map_err(failed)?;
            if shared && metadata.nlink() == 1 {
                bytes += metadata.len();
            }
        }
        Ok(bytes)
    }

    fn read_at(&self, name: &str, file: &str, offset: u64, len: usize) -> Result<Bytes, DiskError> {
        let path = self.path_of(name)?.join(checked_name(file)?);
        let mut content = Vec::new();
        File::open(&path)
            .and_then(|mut file| {
                file.seek(SeekFrom::Start(offset))?;
                file.take(len as u64).read_to_end(&mut content)
            })
            .map_err(|error| DiskError::io(format!("reading {}", path.display()), error))?;
        Ok(Bytes::from(content))
    }

    fn verify(&self, name: &str) -> Result<(), DiskError> {
        verify(&self.path_of(name)?)
    }

    fn append_at(
        &self,
        name: &str,
        file: &str,
        offset: u64,
        content: &[u8],
    ) -> Result<(), DiskError> {
        let folder = self.path_of(name)?;
        let path = folder.join(checked_name(file)?);
        let appended = fs::create_dir_all(&folder).and_then(|()| {
            let mut file = OpenOptions::new().append(true).create(true).open(&path)?;
            if offset == 0 {
                file.set_len(0)?;
            }
            let len = file.metadata()?.len();
            if len != offset {
                return Err(io::Error::other(format!(
                    "the file has {len} bytes, expected {offset}"
                )));
            }
            file.write_all(content)
        });
        appended.map_err(|error| DiskError::io(format!("appending to {}", path.display()), error))
    }

    fn sync(&self, name: &str) -> Result<(), DiskError> {
        let folder = self.path_of(name)?;
        for file in self.files(name)? {
            let path = folder.join(&file.name);
            File::open(&path)
                .and_then(|file| file.sync_all())
                .map_err(|error| DiskError::io(format!("syncing {}", path.display()), error))?;
        }
        sync_folder(&folder)?;
        sync_folder(&self.path)
    }
}
