//! Keeps a damaged server out of leadership while a healthy one can lead, because a damaged leader cannot send a snapshot.
//!
//! A damaged leader is better than none. So a damaged server campaigns again when no healthy voter answers, or none gets elected.

use crate::Replica;
use crate::health::{self, Health};
use raft::{NodeId, TransferError};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long a damaged server stays out of elections after a healthy voter last answered, and after a leader last confirmed a read.
const HEALTHY_GRACE: Duration = Duration::from_secs(2);
const LEADER_GRACE: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after a transfer that timed out, because each leaves the cluster briefly without a leader.
const TRANSFER_RETRY: Duration = Duration::from_secs(10);

/// Never returns.
pub async fn run(replica: Replica) {
    loop {
        if replica.damage().is_some() {
            while_damaged(&replica).await;
        }
        replica.node().avoid_leadership(false);
        replica.tick(CHECK_INTERVAL).await;
    }
}

async fn while_damaged(replica: &Replica) {
    let node = replica.node();
    let start = Instant::now();
    let (mut healthy_at, mut led_at, mut next_transfer) = (start, start, start);
    let mut last_log = node.status().last_log;
    while replica.damage().is_some() {
        let read = timeout(READ_TIMEOUT, node.read_index());
        let (answers, read) = futures::future::join(health::ask_all(replica), read).await;
        let own = health::own(replica);
        let voters = Vec::from_iter(answers.iter().filter(|(member, _)| member.voter));
        let healthy = voters.iter().filter(|(_, it)| is_better_leader(it, &own));
        let healthy = Vec::from_iter(healthy.map(|(member, _)| member.peer.id));
        let now = Instant::now();
        if !healthy.is_empty() {
            healthy_at = now;
        }
        if matches!(read, Ok(Ok(_))) {
            led_at = now;
        }
        let others_can_lead = now - healthy_at < HEALTHY_GRACE && now - led_at < LEADER_GRACE;
        node.avoid_leadership(!voters.is_empty() && others_can_lead);
        if now >= next_transfer && hand_over(replica, &healthy, last_log).await.is_err() {
            next_transfer = Instant::now() + TRANSFER_RETRY;
        }
        last_log = node.status().last_log;
        sleep(CHECK_INTERVAL).await;
    }
}

/// A leader that is low on disk space rejects users' writes, which is worse than damage.
fn is_better_leader(other: &Option<Health>, own: &Health) -> bool {
    other.is_some_and(|it| !it.damaged && !it.fenced && (!it.low_on_space || own.low_on_space))
}

/// If this server leads, transfers leadership to the first of `healthy` that has the log up to `last_log`. One that lags may be waiting
/// for the very snapshot that cannot be sent.
async fn hand_over(
    replica: &Replica,
    healthy: &[NodeId],
    last_log: Option<u64>,
) -> Result<(), TransferError> {
    let Some(replication) = replica.node().replication_status() else {
        return Ok(());
    };
    for member in healthy.iter().filter_map(|id| replication.member(*id)) {
        if !member.answers || member.matched < last_log {
            continue;
        }
        let to = &member.name;
        match replica.node().transfer_leadership(Some(member.id)).await {
            Ok(_) => {
                tracing::warn!(
                    to,
                    "transferred leadership because this server's data is damaged"
                );
                break;
            }
            Err(error @ TransferError::TimedOut) => {
                tracing::warn!(to, %error, "failed to transfer leadership; this server's data is damaged");
                return Err(error);
            }
            // The transfer was not started.
            Err(_) => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_healthy_voter_with_space_is_a_better_leader() {
        let health = |damaged, fenced, low_on_space| Health {
            damaged,
            fenced,
            low_on_space,
            ..Health::default()
        };
        // (the other's answer, whether this server is low on space, expected)
        for (answer, low_on_space, expected) in [
            (Some(health(false, false, false)), false, true),
            (Some(health(true, false, false)), false, false),
            (Some(health(false, true, false)), false, false),
            (Some(health(false, false, true)), false, false),
            (Some(health(false, false, true)), true, true),
            (None, false, false),
        ] {
            let own = health(true, false, low_on_space);
            assert_eq!(is_better_leader(&answer, &own), expected, "{answer:?}");
        }
    }
}
