//! Waits for terminating objects, whose past versions can be created only after they are gone.

use eventstore::{Key, View};
use replica::Replica;
use restore_rules::notes::Notes;
use restore_rules::reason::{Deletion, Reason, Warning};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The longest grace period by which the wait is extended.
const MAX_GRACE_S: u64 = 600;
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct Wait {
    limit_s: u64,
    /// Set by the first wait.
    deadline: Option<Instant>,
}

impl Wait {
    pub fn new(limit_s: u64) -> Self {
        Self {
            limit_s,
            deadline: None,
        }
    }

    /// Before the first wait: allows for pods that take this long to stop.
    pub fn allow_grace(&mut self, grace_s: u64) {
        if self.deadline.is_none() {
            self.limit_s = restore_rules::step::MAX_WAIT_S + grace_s.min(MAX_GRACE_S);
        }
    }

    /// The next wait has the whole limit again.
    pub fn restart(&mut self) {
        self.deadline = None;
    }

    pub fn is_over(&mut self) -> bool {
        Instant::now() >= self.deadline()
    }

    /// Says of each object that is still there how long it was waited for.
    pub fn note_timeouts(&self, notes: &mut Notes) {
        for note in notes.iter_mut() {
            if let Reason::Terminating(deletion) = &note.reason {
                note.reason = Reason::StillTerminating {
                    deletion: deletion.clone(),
                    limit_s: self.limit_s,
                };
            }
        }
    }

    /// The warning of a dry run, which does not wait.
    pub fn assumed_gone(&self, deletion: Deletion) -> Reason {
        let limit_s = self.limit_s;
        Reason::Warning(Warning::WouldAwaitDeletion { deletion, limit_s })
    }

    pub fn deadline(&mut self) -> Instant {
        let limit = Duration::from_secs(self.limit_s);
        *self.deadline.get_or_insert_with(|| Instant::now() + limit)
    }
}

/// Returns when one of the objects differs from its version in `view`, or after the deadline.
pub(super) async fn until_changed(replica: &Replica, view: &View, keys: &[Key], deadline: Instant) {
    let revision = |view: &View, key: &Key| view.get(key).map(|object| object.revision());
    loop {
        sleep(POLL_INTERVAL).await;
        let now = replica.view();
        let has_changed = |key: &Key| revision(&now, key) != revision(view, key);
        if Instant::now() >= deadline || keys.iter().any(has_changed) {
            return;
        }
    }
}
