//! The retention policy that a cluster records when it is created empty.

use crate::{Draft, ProposeError, Replica};
use eventstore::{
    Actor, Cause, Command, EventKind, Intent, Key, Operation, Retain, RetentionPolicy,
    VERSION_RETENTION,
};
use tokio::time::Instant;

const RENEWALS_S: u64 = 3_600;
const EVENTS_S: u64 = 30 * 86_400;
/// An absent or damaged server receives a whole copy beside its own. The last third is for the Raft log, the reserve, and pruned data that
/// is not freed yet.
pub const DISK_DIVISOR: u64 = 3;
/// One namespace needs this long to replace all history, so that an operator can act on the alert even after a weekend.
const FLOOD_HOURS: u64 = 72;
/// Several times what a whole medium cluster writes, so that a small disk throttles no routine work.
const NAMESPACE_BYTES_PER_HOUR_MIN: u64 = 256 << 20;

/// The defaults for this server's disk.
pub fn policy(replica: &Replica) -> Result<RetentionPolicy, String> {
    let disk = replica.seams().directory.capacity();
    let disk = disk.map_err(|error| format!("failed to measure the disk: {error}"))?;
    let max_bytes = disk.total / DISK_DIVISOR;
    Ok(RetentionPolicy {
        all: Retain::Forever,
        resources: [("events".into(), Retain::AgeS(EVENTS_S))].into(),
        renewals: Retain::AgeS(RENEWALS_S),
        max_bytes: Some(max_bytes).filter(|bytes| *bytes > 0),
        namespace_bytes_per_hour: Some((max_bytes / FLOOD_HOURS).max(NAMESPACE_BYTES_PER_HOUR_MIN)),
    })
}

/// Records the defaults if the cluster was created empty, has no policy, and is at a level that allows one. The log alone says so, so any
/// leader can do it.
pub async fn record(replica: &Replica, deadline: Instant) -> Result<(), ProposeError> {
    if !is_due(replica)? {
        return Ok(());
    }
    // A new leader may not have applied all that the last one wrote.
    let confirmed = replica.linearizable(deadline).await;
    confirmed.map_err(|error| ProposeError::Unavailable(error.to_string()))?;
    if !is_due(replica)? {
        return Ok(());
    }
    let policy = policy(replica).inspect_err(|error| {
        tracing::warn!(error, "failed to choose the default retention; retrying");
    });
    let draft = Draft {
        intent: Intent::SetRetention,
        expectations: Vec::new(),
        command: Command::SetRetention {
            expected: None,
            policy: policy.map_err(ProposeError::Unavailable)?,
        },
    };
    let name = replica.name().into();
    let mut request = replica.request(Actor::Server { name }, Cause::default());
    let proposed = replica.propose(&mut request, draft, deadline).await;
    proposed.map(drop)
}

/// An upgraded cluster was bootstrapped at a lower level with the ordinary intent, and a recovered or forked one under another id.
fn is_due(replica: &Replica) -> Result<bool, ProposeError> {
    let view = replica.view();
    if view.level < VERSION_RETENTION
        || view.settings.policy.is_some()
        || view.retention.horizon() > 0
    {
        return Ok(false);
    }
    let has_started = view.get(&Key::namespace_object("default")).is_some();
    let first = match replica.store().recorded_at(1) {
        Ok(Some(first)) => first.envelope,
        Err(error) if !has_started => return Err(ProposeError::Unavailable(error.to_string())),
        // Damage in old history must not keep the leader from repairing the system objects.
        Ok(None) | Err(_) => return Ok(false),
    };
    let is_partial = first.operation() == Some(Operation::PartialBootstrap);
    Ok(matches!(
        first.happened,
        EventKind::Bootstrapped { cluster, level }
            if cluster == view.cluster && (level >= VERSION_RETENTION || is_partial)
    ))
}
