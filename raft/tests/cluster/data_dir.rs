//! Temporary data directories that outlive the test's runtime, whose tasks hold the databases. RocksDB sleeps for a second if its
//! directory is gone when it closes.

use std::cell::RefCell;
use std::sync::Arc;
use tempfile::TempDir;

thread_local! {
    static KEPT: RefCell<Vec<Arc<TempDir>>> = RefCell::default();
}

/// The directory stays until this thread has ended.
pub(super) fn create() -> Arc<TempDir> {
    let directory = Arc::new(tempfile::tempdir().unwrap());
    KEPT.with_borrow_mut(|kept| kept.push(directory.clone()));
    directory
}
