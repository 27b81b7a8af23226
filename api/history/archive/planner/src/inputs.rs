//! All that the planner knows.

use eventstore::{Calendar, Time};

use crate::action::Task;
use crate::inventory::Inventory;
use crate::schedule::Schedule;

pub struct Inputs<'a> {
    /// On a monotonic clock.
    pub now_s: u64,
    pub policy: Policy,
    pub schedule: &'a Schedule,
    /// Only on the leader.
    pub writer: Option<Writer<'a>>,
    /// On every server, once the leader has written.
    pub reader: Option<Reader>,
}

impl Inputs<'_> {
    pub(crate) fn is_due(&self, task: Task) -> bool {
        self.schedule.due_s(task, self.policy.list_s) <= self.now_s
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// The history that the archive keeps at least. None keeps everything.
    pub retention_s: Option<u64>,
    /// No base is due before the event files since the last have this size.
    pub base_bytes: u64,
    /// Between two listings by the leader. The other periods of maintenance are multiples of it.
    pub list_s: u64,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            retention_s: None,
            // Fewer bytes than this load in seconds.
            base_bytes: 16 << 20,
            list_s: 300,
        }
    }
}

pub struct Writer<'a> {
    /// Where the last upload ended. None: it failed, or there was none.
    pub archived: Option<u64>,
    /// The earliest revision that a hold keeps.
    pub hold: Option<u64>,
    pub calendar: &'a Calendar,
    pub inventory: &'a Inventory,
    /// The recovery point.
    pub proved: Option<Point>,
    pub damage: Option<Damage>,
}

/// An event's last revision and its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Point {
    pub revision: u64,
    pub time: Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Damage {
    /// No event file can mend it.
    pub needs_base: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct Reader {
    /// Only on the server that the leader has named, while it can read the archive.
    pub prover: Option<Prover>,
}

#[derive(Clone, Copy, Debug)]
pub struct Prover {
    /// How far the leader has written.
    pub archived: u64,
    pub proved: Option<u64>,
    /// The leader has changed no event file before this revision since this server's last listing.
    pub list_from: u64,
    /// The files before the newest base are not those of the last check.
    pub has_older_changed: bool,
}
