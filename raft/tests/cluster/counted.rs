//! Disk and network wrappers that count a snapshot's bytes in flight: read by the sender, and not yet written by the receiver.
//!
//! The counters are global, so only one test may use them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use async_trait::async_trait;
use bytes::Bytes;
use seams::{
    Directory, Disk, DiskCapacity, DiskError, DiskOptions, FileInfo, Network, NetworkError, Peer,
};
use tokio::sync::Semaphore;

use super::intercepted::{Interceptor, intercepted};

static READ: AtomicU64 = AtomicU64::new(0);
static WRITTEN: AtomicU64 = AtomicU64::new(0);
static PEAK: AtomicU64 = AtomicU64::new(0);
/// Permits for delivering large chunks.
pub static CHUNK_PERMITS: Semaphore = Semaphore::const_new(0);
const LARGE: usize = 100 << 10;

/// Bytes read so far.
pub fn read() -> u64 {
    READ.load(SeqCst)
}

/// Bytes in flight.
pub fn in_flight() -> u64 {
    READ.load(SeqCst) - WRITTEN.load(SeqCst)
}

/// The peak of the bytes in flight.
pub fn peak_in_flight() -> u64 {
    PEAK.load(SeqCst)
}

pub fn disk(inner: Arc<dyn Directory>) -> Arc<dyn Directory> {
    Arc::new(CountedDirectory(inner))
}

pub fn network(inner: Arc<dyn Network>) -> Arc<dyn Network> {
    intercepted(inner, LargeChunks)
}

struct CountedDirectory(Arc<dyn Directory>);

impl Directory for CountedDirectory {
    fn open(&self, name: &str, options: &DiskOptions) -> Result<Arc<dyn Disk>, DiskError> {
        self.0.open(name, options)
    }
    fn exists(&self, name: &str) -> Result<bool, DiskError> {
        self.0.exists(name)
    }
    fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.0.remove(name)
    }
    fn list(&self) -> Result<Vec<String>, DiskError> {
        self.0.list()
    }
    fn read_file(&self, name: &str) -> Result<Option<Vec<u8>>, DiskError> {
        self.0.read_file(name)
    }
    fn write_file(&self, name: &str, content: &[u8]) -> Result<(), DiskError> {
        self.0.write_file(name, content)
    }
    fn capacity(&self) -> Result<DiskCapacity, DiskError> {
        self.0.capacity()
    }
    fn files(&self, name: &str) -> Result<Vec<FileInfo>, DiskError> {
        self.0.files(name)
    }
    fn read_at(&self, name: &str, file: &str, offset: u64, len: usize) -> Result<Bytes, DiskError> {
        let content = self.0.read_at(name, file, offset, len)?;
        let read = READ.fetch_add(content.len() as u64, SeqCst) + content.len() as u64;
        PEAK.fetch_max(read - WRITTEN.load(SeqCst), SeqCst);
        Ok(content)
    }
    fn verify(&self, name: &str) -> Result<(), DiskError> {
        self.0.verify(name)
    }
    fn append_at(
        &self,
        name: &str,
        file: &str,
        offset: u64,
        content: &[u8],
    ) -> Result<(), DiskError> {
        self.0.append_at(name, file, offset, content)?;
        WRITTEN.fetch_add(content.len() as u64, SeqCst);
        Ok(())
    }
    fn sync(&self, name: &str) -> Result<(), DiskError> {
        self.0.sync(name)
    }
}

/// Holds each large chunk until it gets a permit.
struct LargeChunks;

#[async_trait]
impl Interceptor for LargeChunks {
    async fn intercept(
        &self,
        _: &Peer,
        method: &'static str,
        bytes: usize,
    ) -> Result<(), NetworkError> {
        if method == "raft.snapshot-chunk" && bytes > LARGE {
            CHUNK_PERMITS.acquire().await.unwrap().forget();
        }
        Ok(())
    }
}
