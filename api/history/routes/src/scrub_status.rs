//! The background check and any damage, as a part of this server's status.

use eventstore::Time;
use protocol::ScrubStatus;
use replica::Replica;

pub(crate) fn of(replica: &Replica) -> ScrubStatus {
    let (progress, damage) = (replica.scrub_progress(), replica.damage());
    let last_pass = progress.last_pass_ms.map(|ms| Time::from_ms(ms as i64));
    let phase = replica.rebuild_status().phase;
    ScrubStatus {
        running: progress.is_running(),
        checked_bytes: progress.checked_bytes,
        last_pass: last_pass.map(|time| time.to_string()),
        last_pass_bytes: progress.last_pass_bytes,
        rebuilding: phase.is_rebuilding(),
        damage,
    }
}
