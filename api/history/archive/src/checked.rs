//! What a reader has learnt about each file. A scan then reads no header twice, and leaves out a file whose checksum has failed.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use eventstore_disk::backup::FileError;
use tokio::time::Instant;

use super::error::ArchiveError;
use super::files::{Contents, StoredFile, file_error};

/// The default remembers nothing. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(super) struct Checked {
    files: Option<Arc<Mutex<BTreeMap<String, File>>>>,
    listing: Arc<Mutex<Option<Listing>>>,
    /// Bytes a second. Readers take turns to wait.
    rate: Option<Arc<tokio::sync::Mutex<u64>>>,
}

/// While one is kept, scans use it and list nothing. A scan that finds a file missing discards it.
#[derive(Clone, Debug, Default)]
pub(super) struct Listing {
    pub contents: Arc<Contents>,
    /// The base before which history has expired.
    pub expired: u64,
}

#[derive(Clone, Debug, Default)]
struct File {
    /// A file of another length is another file.
    bytes: u64,
    head: Option<Arc<dyn Any + Send + Sync>>,
    read_whole: Option<Instant>,
    is_damaged: bool,
}

impl Checked {
    pub fn remembering() -> Self {
        Self {
            files: Some(Arc::default()),
            ..Self::default()
        }
    }

    pub fn paced(mut self, bytes_per_s: u64) -> Self {
        self.rate = Some(Arc::new(bytes_per_s.into()));
        self
    }

    pub fn note_damage(&self, error: &ArchiveError) -> bool {
        let (ArchiveError::File { file, .. } | ArchiveError::Load { file, .. }) = error else {
            return false;
        };
        let mut files = self.lock();
        let known = files.as_mut().and_then(|files| files.get_mut(file));
        known.is_some_and(|it| !std::mem::replace(&mut it.is_damaged, true))
    }

    fn lock_listing(&self) -> MutexGuard<'_, Option<Listing>> {
        self.listing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn listing(&self) -> Option<Listing> {
        self.lock_listing().clone()
    }

    pub fn keep_listing(&self, listing: Listing) {
        *self.lock_listing() = Some(listing);
    }

    pub fn forget_listing(&self) {
        *self.lock_listing() = None;
    }

    fn lock(&self) -> Option<MutexGuard<'_, BTreeMap<String, File>>> {
        Some(
            self.files
                .as_ref()?
                .lock()
                .unwrap_or_else(PoisonError::into_inner),
        )
    }

    fn get(&self, file: &StoredFile) -> File {
        let known = self
            .lock()
            .and_then(|files| files.get(file.name.as_ref()).cloned());
        known
            .filter(|it| it.bytes == file.bytes)
            .unwrap_or_default()
    }

    pub fn is_on(&self) -> bool {
        self.files.is_some()
    }

    pub async fn pace(&self, bytes: u64) {
        if let Some(rate) = &self.rate {
            let rate = rate.lock().await;
            tokio::time::sleep(Duration::from_millis(bytes * 1_000 / *rate)).await;
        }
    }

    /// The remembered header, or else the result of `read`.
    pub async fn head<H: Any + Clone + Send + Sync>(
        &self,
        file: &StoredFile,
        read: impl Future<Output = Result<H, ArchiveError>>,
    ) -> Result<H, ArchiveError> {
        let known = self.get(file);
        if known.is_damaged {
            return Err(file_error(file)(FileError::Checksum));
        }
        if let Some(head) = known.head.and_then(|it| it.downcast_ref().cloned()) {
            return Ok(head);
        }
        let head = read.await?;
        self.insert(file, Some(&head), None);
        Ok(head)
    }

    /// A file was read whole. Without a header, it is damaged.
    pub fn record<H: Any + Clone + Send + Sync>(&self, file: &StoredFile, head: Option<&H>) {
        self.insert(file, head, Some(Instant::now()));
    }

    fn insert<H: Any + Clone + Send + Sync>(
        &self,
        file: &StoredFile,
        head: Option<&H>,
        read_whole: Option<Instant>,
    ) {
        if let Some(mut files) = self.lock() {
            let known = File {
                bytes: file.bytes,
                is_damaged: head.is_none(),
                head: head.map(|it| Arc::new(it.clone()) as _),
                read_whole,
            };
            files.insert(file.name.to_string(), known);
        }
    }

    pub fn damaged_files(&self) -> usize {
        let files = self.lock();
        files.map_or(0, |it| it.values().filter(|file| file.is_damaged).count())
    }

    pub fn has_head(&self, file: &StoredFile) -> bool {
        self.get(file).head.is_some()
    }

    /// When the file was last read whole, and was sound.
    pub fn read_at(&self, file: &StoredFile) -> Option<Instant> {
        let known = self.get(file);
        known.read_whole.filter(|_| !known.is_damaged)
    }

    /// Forgets the files that are gone, which bounds the memory by the archive's listing.
    pub fn retain<'a>(&self, listed: impl Iterator<Item = &'a StoredFile>) {
        let names = BTreeSet::from_iter(listed.map(|file| file.name.as_ref()));
        if let Some(mut files) = self.lock() {
            files.retain(|name, _| names.contains(name.as_str()));
        }
    }
}
