//! The size of history, the retention flags and the warnings about the size bound, as one server's status shows them.

use bytesize::ByteSize;
use protocol::HistorySize;
use protocol::retention_syntax as syntax;
use replica::Replica;
use replica::retention::plan::Blocker;

/// A bound above this percentage of the disk gets a warning.  It is a little over half, because equal disks differ slightly.
const DISK_PERCENT_MAX: u64 = 55;

fn max_bytes(replica: &Replica) -> Option<u64> {
    replica.view().settings.policy.as_ref()?.max_bytes
}

/// As of the last measurement.
pub(crate) fn size(replica: &Replica) -> Option<HistorySize> {
    replica.retention().size().map(|size| HistorySize {
        bytes: size.bytes,
        max_bytes: max_bytes(replica),
        growth_bytes_per_day: size.growth_bytes_per_day,
        age_s: size.age_s,
        reach_s: size.reach_s,
    })
}

/// Scales a sum of `Store::stored_bytes` as the size of history is scaled.
pub(super) fn on_disk(replica: &Replica, bytes: f64) -> u64 {
    let size = replica.retention().size();
    (bytes * size.map_or(1.0, |size| size.scale)) as u64
}

pub(crate) fn flags(replica: &Replica) -> Vec<String> {
    let given = replica.retention().flags().given();
    Vec::from_iter(given.map(|(flag, keep)| format!("--{flag}={}", syntax::text(keep))))
}

pub(crate) fn warnings(replica: &Replica) -> Vec<String> {
    let small_disk = small_disk_warning(replica, max_bytes(replica));
    Vec::from_iter(
        over_bound_warning(replica)
            .into_iter()
            .chain(small_disk.or_else(|| no_room_for_copy(replica))),
    )
}

/// A cluster that was created by 0.3 has a bound of half the disk.
fn no_room_for_copy(replica: &Replica) -> Option<String> {
    let third = replica.disk_monitor().own()?.total / replica::retention::defaults::DISK_DIVISOR;
    let size = replica.retention().size()?.bytes.min(max_bytes(replica)?);
    (size > third + third / 10 && replica.node().status().members.len() > 1).then(|| format!("history takes over a third of {}'s disk, so after an absence or damage a new copy may not fit: enlarge it, or run 'reckon retention set --max-size {}Mi'", replica.name(), third >> 20))
}

/// Only the leader knows why it does not prune.
fn over_bound_warning(replica: &Replica) -> Option<String> {
    let (state, max_bytes) = (replica.retention(), max_bytes(replica)?);
    let size = state.size().filter(|size| size.bytes > max_bytes)?;
    Some(format!(
        "history takes {}, over its size bound of {}, {}",
        ByteSize(size.bytes),
        ByteSize(max_bytes),
        blocked_by(&state.blocker()?)
    ))
}

pub(super) fn blocked_by(blocker: &Blocker) -> String {
    match blocker {
        Blocker::Hold { name, revision } => format!(
            "because hold {name} keeps it from revision {revision}: move or release the hold"
        ),
        Blocker::Archive { revision } => format!(
            "because the archive is not known to have what follows revision {revision}: check the archive, and that every server has \
             --archive"
        ),
        Blocker::Backup { revision } => {
            format!("because a backup is reading it from revision {revision}")
        }
    }
}

pub(super) fn small_disk_warning(replica: &Replica, max_bytes: Option<u64>) -> Option<String> {
    let total = replica.disk_monitor().own()?.total;
    let max_bytes = max_bytes.filter(|max| *max > total / 100 * DISK_PERCENT_MAX)?;
    Some(format!(
        "{}'s disk of {} is less than twice the size bound of history, {}, and may fill up: enlarge it, or lower the bound with \
         'reckon retention set --max-size'",
        replica.name(),
        ByteSize(total),
        ByteSize(max_bytes)
    ))
}
