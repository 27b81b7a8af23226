//! A data directory that reports a disk of a chosen size.

use bytes::Bytes;
use raft_storage::FileDirectory;
use seams::{Directory, Disk, DiskCapacity, DiskError, DiskOptions, FileInfo};
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A directory on a disk of its own, of so many bytes.
pub(crate) struct SmallDisk {
    pub directory: FileDirectory,
    pub total: Arc<AtomicU64>,
}

/// What the files below a folder take, each once however many names it has.
pub(crate) fn taken(folder: &Path) -> u64 {
    fn files(folder: &Path, found: &mut BTreeMap<u64, u64>) {
        // What goes meanwhile is not there.
        for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(about) if about.is_dir() => files(&entry.path(), found),
                Ok(about) => drop(found.insert(about.ino(), 512 * about.blocks())),
                Err(_) => {}
            }
        }
    }
    let mut found = BTreeMap::new();
    files(folder, &mut found);
    found.values().sum()
}

impl Directory for SmallDisk {
    fn capacity(&self) -> Result<DiskCapacity, DiskError> {
        let total = self.total.load(Ordering::Relaxed);
        let free = total.saturating_sub(taken(self.directory.path()));
        Ok(DiskCapacity { total, free })
    }

    fn open(&self, name: &str, options: &DiskOptions) -> Result<Arc<dyn Disk>, DiskError> {
        self.directory.open(name, options)
    }
    fn exists(&self, name: &str) -> Result<bool, DiskError> {
        self.directory.exists(name)
    }
    fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.directory.remove(name)
    }
    fn list(&self) -> Result<Vec<String>, DiskError> {
        self.directory.list()
    }
    fn read_file(&self, name: &str) -> Result<Option<Vec<u8>>, DiskError> {
        self.directory.read_file(name)
    }
    fn write_file(&self, name: &str, content: &[u8]) -> Result<(), DiskError> {
        self.directory.write_file(name, content)
    }
    fn files(&self, name: &str) -> Result<Vec<FileInfo>, DiskError> {
        self.directory.files(name)
    }
    fn exclusive_bytes(&self, name: &str) -> Result<u64, DiskError> {
        self.directory.exclusive_bytes(name)
    }
    fn read_at(&self, name: &str, file: &str, offset: u64, len: usize) -> Result<Bytes, DiskError> {
        self.directory.read_at(name, file, offset, len)
    }
    fn verify(&self, name: &str) -> Result<(), DiskError> {
        self.directory.verify(name)
    }
    fn append_at(
        &self,
        name: &str,
        file: &str,
        offset: u64,
        content: &[u8],
    ) -> Result<(), DiskError> {
        self.directory.append_at(name, file, offset, content)
    }
    fn sync(&self, name: &str) -> Result<(), DiskError> {
        self.directory.sync(name)
    }
}
