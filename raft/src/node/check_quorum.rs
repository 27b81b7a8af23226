//! CheckQuorum (Ongaro's dissertation, section 6.2): a leader that reaches only a minority of the voters transfers leadership.
//!
//! Such a leader commits nothing, yet its followers vote for no other candidate. A leader that reaches no voter blocks no election, and
//! stays. openraft's `quorum_loss_probe_interval` is not used, because one slow sync on two followers would trigger it.

use std::sync::Weak;
use std::time::Duration;

use tokio::time::sleep;

use super::{Inner, Node};
use crate::membership::ReplicationStatus;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Consecutive checks that must find only a minority. A restarting server is back sooner.
const FAILED_CHECKS_MAX: u32 = 3;

pub(crate) async fn watch(node: Weak<Inner>) {
    let mut failed_checks = 0;
    loop {
        sleep(POLL_INTERVAL).await;
        let Some(node) = node.upgrade().map(Node::from) else {
            return;
        };
        let blocks_election = node
            .replication_status()
            .as_ref()
            .is_some_and(leads_a_minority);
        failed_checks = if blocks_election {
            failed_checks + 1
        } else {
            0
        };
        if failed_checks < FAILED_CHECKS_MAX {
            continue;
        }
        failed_checks = 0;
        match node.transfer_leadership(None).await {
            Ok(leader) => {
                tracing::warn!(
                    leader,
                    "transferred leadership because this server cannot reach a majority"
                )
            }
            Err(error) => {
                tracing::warn!(%error, "failed to transfer leadership; this server cannot reach a majority");
            }
        }
    }
}

/// The leader itself counts as responding.
fn leads_a_minority(replication_status: &ReplicationStatus) -> bool {
    let voters = replication_status
        .members
        .iter()
        .filter(|member| member.voter);
    let answering = voters.clone().filter(|member| member.answers).count();
    answering > 1 && 2 * answering <= voters.count()
}
