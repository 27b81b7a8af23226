//! Records the corruption that reads have met, for status and metrics. The reader still gets its error.

use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use crate::disk::{Batch, Disk, DiskError, Order, Pairs, Range, Reader, Statistics, Synced};

/// Counts corruption errors, and keeps the first one's description.
#[derive(Debug, Default)]
pub struct Damages {
    first: Mutex<Option<String>>,
    found: AtomicU64,
}

impl Damages {
    /// Records an error. Only the first is logged, because later ones usually repeat it.
    pub fn note(&self, what: impl Display) {
        self.found.fetch_add(1, Ordering::Relaxed);
        let mut first = self.lock();
        if first.is_none() {
            tracing::error!(damage = %what, "data corruption detected on disk");
            *first = Some(what.to_string());
        }
    }

    /// Adds context, such as the affected event, to the first description: replaces it with `what` if that quotes it.
    pub fn explain(&self, what: impl Display) {
        let what = what.to_string();
        let mut first = self.lock();
        if first.as_ref().is_some_and(|first| what.contains(first)) {
            *first = Some(what);
        }
    }

    /// The description of the first error.
    pub fn first(&self) -> Option<String> {
        self.lock().clone()
    }

    /// The number of errors recorded.
    pub fn found(&self) -> u64 {
        self.found.load(Ordering::Relaxed)
    }

    fn lock(&self) -> MutexGuard<'_, Option<String>> {
        self.first.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn observe<T>(&self, result: Result<T, DiskError>) -> Result<T, DiskError> {
        if let Err(error) = &result
            && error.is_corrupt()
        {
            self.note(error);
        }
        result
    }
}

/// Wraps a database, so that every corruption error from it or its views is recorded.
pub fn noting(disk: Arc<dyn Disk>, damages: Arc<Damages>) -> Arc<dyn Disk> {
    Arc::new(Tracked {
        inner: disk,
        damages,
    })
}

struct Tracked<D> {
    inner: D,
    damages: Arc<Damages>,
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

    fn takes_at_once(&self) -> bool {
        self.inner.takes_at_once()
    }

    fn flush(&self) -> Result<(), DiskError> {
        self.damages.observe(self.inner.flush())
    }

    fn checkpoint(&self, into: &str) -> Result<(), DiskError> {
        self.damages.observe(self.inner.checkpoint(into))
    }

    fn reclaim(&self) -> Result<(), DiskError> {
        self.damages.observe(self.inner.reclaim())
    }

    fn prefetch(&self, newest_bytes: u64) {
        self.inner.prefetch(newest_bytes);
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
        let damages = Damages::default();
        damages.explain("event 7: reading a.sst: corrupt: bad");
        assert_eq!((damages.found(), damages.first()), (0, None));
        damages.note("reading a.sst: corrupt: bad");
        damages.explain("event 7: reading a.sst: corrupt: bad");
        damages.note("reading b.sst: corrupt: bad");
        damages.explain("event 9: reading b.sst: corrupt: bad");
        let first = Some("event 7: reading a.sst: corrupt: bad".to_owned());
        assert_eq!((damages.found(), damages.first()), (2, first));
    }
}
