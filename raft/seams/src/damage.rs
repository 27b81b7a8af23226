//! Records the corruption that reads have met, for status and metrics. The reader still gets its error.

use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use crate::disk::{Batch, Disk, DiskError, Order, Pairs, Range, Reader, Statistics, Synced};

/// Counts corruption errors, and keeps the first one's description.
#[derive(Debug, Default)]
pub struct DamageTracker {
    first: Mutex<Option<String>>,
    count: AtomicU64,
}

impl DamageTracker {
    /// Records an error. Only the first is logged, because later ones usually repeat it.
    pub fn record(&self, what: impl Display) {
        let mut first = self.lock();
        self.count.fetch_add(1, Ordering::Relaxed);
        if first.is_none() {
            tracing::error!(damage = %what, "data corruption detected on disk");
            *first = Some(what.to_string());
        }
    }

    /// Adds context, such as the affected event, to the first description: replaces it with `what` if that quotes it.
    pub fn add_context(&self, what: impl Display) {
        let what = what.to_string();
        let mut first = self.lock();
        if first.as_ref().is_some_and(|first| what.contains(first)) {
            *first = Some(what);
        }
    }

    /// Forgets all errors, because the damaged data is gone.
    pub fn reset(&self) {
        let mut first = self.lock();
        self.count.store(0, Ordering::Relaxed);
        *first = None;
    }

    /// The description of the first error.
    pub fn first(&self) -> Option<String> {
        self.lock().clone()
    }

    /// The number of errors recorded.
    pub fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    fn lock(&self) -> MutexGuard<'_, Option<String>> {
        self.first.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn observe<T>(&self, result: Result<T, DiskError>) -> Result<T, DiskError> {
        if let Err(error) = &result
            && error.is_corrupt()
        {
            self.record(error);
        }
        result
    }
}

/// Wraps a database, so that every corruption error from it or its views is recorded.
pub fn track_damage(disk: Arc<dyn Disk>, damages: Arc<DamageTracker>) -> Arc<dyn Disk> {
    Arc::new(Tracked {
        inner: disk,
        damages,
    })
}

struct Tracked<D> {
    inner: D,
    damages: Arc<DamageTracker>,
}

impl<D: std::ops::Deref<Target: Reader> + Send + Sync> Reader for Tracked<D> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError> {
        self.damages.observe(self.inner.get(key))
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, DiskError> {
        self.damages.observe(self.inner.multi_get(keys))
    }

    fn iterate(&self, range: &Range, order: Order) -> Result<Pairs<'_>, DiskError> {
        let pairs = self.damages.observe(self.inner.iterate(range, order))?;
        Ok(Box::new(pairs.map(|pair| self.damages.observe(pair))))
    }

    fn last_of_each(&self, ranges: &[Range]) -> Result<Vec<Option<crate::Pair>>, DiskError> {
        self.damages.observe(self.inner.last_of_each(ranges))
    }
}

impl Disk for Tracked<Arc<dyn Disk>> {
    fn view(&self) -> Result<Box<dyn Reader>, DiskError> {
        Ok(Box::new(Tracked {
            inner: self.inner.view()?,
            damages: self.damages.clone(),
        }))
    }

    fn write(&self, batch: Batch, synced: Synced) -> Result<(), DiskError> {
        self.damages.observe(self.inner.write(batch, synced))
    }

    fn can_write_without_blocking(&self) -> bool {
        self.inner.can_write_without_blocking()
    }

    fn flush(&self) -> Result<(), DiskError> {
        self.damages.observe(self.inner.flush())
    }

    fn checkpoint(&self, into: &str) -> Result<(), DiskError> {
        self.damages.observe(self.inner.checkpoint(into))
    }

    /// Does nothing in a damaged database, because a compaction that meets the damage fails all later writes.
    fn reclaim(&self) -> Result<(), DiskError> {
        if self.damages.count() > 0 {
            return Ok(());
        }
        self.damages.observe(self.inner.reclaim())
    }

    fn use_zstd(&self) -> Result<(), DiskError> {
        self.inner.use_zstd()
    }

    fn prefetch(&self, newest_bytes: u64) {
        self.inner.prefetch(newest_bytes);
    }

    fn drop_cache(&self) {
        self.inner.drop_cache();
    }

    fn statistics(&self) -> Statistics {
        self.inner.statistics()
    }

    fn size(&self) -> Result<u64, DiskError> {
        self.inner.size()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_error_is_kept_and_given_context() {
        let damages = DamageTracker::default();
        damages.add_context("event 7: reading a.sst: corrupt: bad");
        assert_eq!((damages.count(), damages.first()), (0, None));
        damages.record("reading a.sst: corrupt: bad");
        damages.add_context("event 7: reading a.sst: corrupt: bad");
        damages.record("reading b.sst: corrupt: bad");
        damages.add_context("event 9: reading b.sst: corrupt: bad");
        let first = Some("event 7: reading a.sst: corrupt: bad".to_owned());
        assert_eq!((damages.count(), damages.first()), (2, first));
    }
}
