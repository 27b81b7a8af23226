//! The order in which servers are tried. It is the kubeconfig's until one of them keeps a request waiting in vain.
//!
//! It belongs to the process, so that a command with several clients waits for a frozen server only once.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// By URL. A lower rank is tried earlier, and a server without an entry has the rank 0.
static RANKS: Mutex<BTreeMap<String, i64>> = Mutex::new(BTreeMap::new());

pub(super) fn rank(url: &str) -> i64 {
    ranks().get(url).copied().unwrap_or(0)
}

pub(super) fn try_first(url: &str) {
    let mut ranks = ranks();
    let lowest = ranks.values().copied().fold(0, i64::min);
    ranks.insert(url.to_owned(), lowest - 1);
}

pub(super) fn try_last(url: &str) {
    let mut ranks = ranks();
    let highest = ranks.values().copied().fold(0, i64::max);
    ranks.insert(url.to_owned(), highest + 1);
}

fn ranks() -> MutexGuard<'static, BTreeMap<String, i64>> {
    RANKS.lock().unwrap_or_else(PoisonError::into_inner)
}
