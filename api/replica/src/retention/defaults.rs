//! The retention policy that a cluster records when it is created empty.

use crate::{Draft, ProposeError, Replica};
use eventstore::{
    Actor, Cause, Command, EventKind, Intent, Key, Retain, RetentionPolicy, VERSION_RETENTION,
};
use tokio::time::Instant;

const RENEWALS_S: u64 = 3_600;
const EVENTS_S: u64 = 30 * 86_400;
/// The rest of the disk is for the Raft log, for snapshots, and for pruned data that is not freed yet.
const DISK_DIVISOR: u64 = 2;
/// About a hundred times what a whole medium cluster writes.
const NAMESPACE_BYTES_PER_HOUR: u64 = 8 << 30;

/// The defaults for this server's disk.
pub fn policy(replica: &Replica) -> Result<RetentionPolicy, String> {
    let disk = replica.seams().directory.capacity();
    let disk = disk.map_err(|error| format!("failed to measure the disk: {error}"))?;
    Ok(RetentionPolicy {
        all: Retain::Forever,
        resources: [("events".into(), Retain::AgeS(EVENTS_S))].into(),
        renewals: Retain::AgeS(RENEWALS_S),
        max_bytes: Some(disk.total / DISK_DIVISOR).filter(|bytes| *bytes > 0),
        namespace_bytes_per_hour: Some(NAMESPACE_BYTES_PER_HOUR),
    })
}

/// Records the defaults if the cluster is new. The leader must succeed in this before it creates the namespaces, so that the next
/// leader can tell from the log alone whether it is still to do.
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
        command: Command::SetRetention(policy.map_err(ProposeError::Unavailable)?),
    };
    let name = replica.name().into();
    let mut request = replica.request(Actor::Server { name }, Cause::default());
    let proposed = replica.propose(&mut request, draft, deadline).await;
    proposed.map(drop)
}

/// An upgraded cluster was bootstrapped at a lower level, and a recovered or forked one under another id.
fn is_due(replica: &Replica) -> Result<bool, ProposeError> {
    let view = replica.view();
    let has_started = view.get(&Key::namespace_object("default")).is_some();
    if has_started || view.settings.policy.is_some() || view.retention.horizon() > 0 {
        return Ok(false);
    }
    let first = replica.store().recorded_at(1);
    let first = first.map_err(|error| ProposeError::Unavailable(error.to_string()))?;
    Ok(matches!(
        first.map(|event| event.envelope.happened),
        Some(EventKind::Bootstrapped { cluster, level })
            if cluster == view.cluster && level >= VERSION_RETENTION
    ))
}
