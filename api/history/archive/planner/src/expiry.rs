//! Before which base an archive's history may be deleted.

use eventstore::Calendar;

use crate::inputs::Point;
use crate::inventory::{Base, BaseState, Inventory};

pub struct Limits<'a> {
    pub retention_s: u64,
    /// The earliest revision that a hold keeps.
    pub hold: Option<u64>,
    /// Ages count from this event, so a backup that is no longer written to does not age.
    pub newest: Point,
    pub calendar: &'a Calendar,
}

/// The newest base that is at least as old as the retention, and precedes every hold.
pub fn base(inventory: &Inventory, limits: &Limits<'_>) -> Option<u64> {
    let mut newest_first = inventory.bases.range(inventory.expired..).rev();
    // An interrupted expiry is finished whatever the retention and the holds are now.
    let (revision, _) = newest_first.find(|(revision, base)| {
        **revision == inventory.expired || may_begin_with(**revision, base, limits)
    })?;
    Some(*revision)
}

fn may_begin_with(revision: u64, base: &Base, limits: &Limits<'_>) -> bool {
    // On the continuous clock, so that no step of the cluster's time counts.
    let written = limits.calendar.clock_at(revision, base.time);
    let now = limits
        .calendar
        .clock_at(limits.newest.revision, limits.newest.time);
    let age_s = now.since_ms(written).max(0) as u64 / 1_000;
    // A base lacks the changes of its own event, so it must precede the held revision.
    let precedes_holds = limits.hold.is_none_or(|hold| revision < hold);
    revision <= limits.newest.revision
        && age_s >= limits.retention_s
        && precedes_holds
        && base.state != BaseState::Unsuitable
}

/// Whether the names show a file that an expiry before this base may delete.
pub(crate) fn has_files_before(inventory: &Inventory, base: u64) -> bool {
    let mut earlier = inventory.segments.keys().take_while(|it| it.first <= base);
    inventory.bases.range(..base).next().is_some() || earlier.any(|it| it.reaches() <= base)
}
