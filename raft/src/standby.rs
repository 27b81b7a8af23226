//! A thread that stands by lets the runtime's own thread write a lone entry.
//!
//! The log has a thread for its writes, for a disk may stall and Raft's tasks must go on. But where one client waits for each answer, waking
//! that thread and being woken by it took about a twelfth of a write's CPU, and the runtime's thread has nothing else to do meanwhile.
//! So it waits for the disk itself, while another thread of the runtime watches and takes over all else if that lasts. Whether one does is
//! said by whoever owns the runtime; in a simulation nobody says so.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

/// Of one server. Clones are the same.
#[derive(Debug, Clone, Default)]
pub struct Standby(Arc<Said>);

#[derive(Debug, Default)]
struct Said {
    is_there: AtomicBool,
    waited_us: AtomicU64,
}

impl Standby {
    /// Says whether nobody waits behind another, and a thread would go on with the runtime's tasks within some tens of milliseconds
    /// if the one that runs them stood still.
    pub fn set(&self, is_there: bool) {
        self.0.is_there.store(is_there, Relaxed);
    }

    pub fn is_there(&self) -> bool {
        self.0.is_there.load(Relaxed)
    }

    /// How long the runtime's threads have waited for the disk so far. Tokio counts that as busy.
    pub fn waited(&self) -> Duration {
        Duration::from_micros(self.0.waited_us.load(Relaxed))
    }

    pub(crate) fn wait_for(&self, write: impl FnOnce()) {
        let since = Instant::now();
        write();
        let waited_us = u64::try_from(since.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.0.waited_us.fetch_add(waited_us, Relaxed);
    }
}
