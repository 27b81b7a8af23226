//! CheckQuorum (Ongaro's dissertation, section 6.2): a leader that hears only a minority of the voters steps down.
//!
//! Such a leader commits nothing, yet the followers that its heartbeats reach vote for no other candidate. openraft's
//! `quorum_loss_probe_interval` is not used, because one slow sync on two followers would trigger it.

use std::sync::Weak;
use std::time::Duration;

use tokio::time::sleep;

use super::{Inner, Node};
use crate::membership::ReplicationStatus;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Consecutive checks that must find only a minority before a transfer. A restarting server is back sooner.
const CHECKS_BEFORE_TRANSFER: u32 = 3;
/// Consecutive checks that must find no other voter before the term ends. This is rarely urgent: the leader blocks an election only if
/// its messages arrive and the responses do not.
const CHECKS_BEFORE_RESIGNING: u32 = 10;

/// The voters that respond to the leader.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Responding {
    Majority,
    Minority,
    OnlyLeader,
}

impl Responding {
    fn of(replication_status: &ReplicationStatus) -> Self {
        let members = replication_status.members.iter();
        let voters = members.filter(|member| member.voter);
        let answering = voters.clone().filter(|member| member.answers).count();
        if 2 * answering > voters.count() {
            Self::Majority
        } else if answering > 1 {
            Self::Minority
        } else {
            Self::OnlyLeader
        }
    }
}

pub(crate) async fn watch(node: Weak<Inner>) {
    let mut previous = None;
    let mut checks = 0_u32;
    loop {
        sleep(POLL_INTERVAL).await;
        let Some(node) = node.upgrade().map(Node::from) else {
            return;
        };
        let responding = node.replication_status().as_ref().map(Responding::of);
        if responding != previous {
            previous = responding;
            checks = 0;
        }
        checks = checks.saturating_add(1);
        match responding {
            Some(Responding::Minority) if checks >= CHECKS_BEFORE_TRANSFER => transfer(&node).await,
            Some(Responding::OnlyLeader) if checks >= CHECKS_BEFORE_RESIGNING => {
                if node.resign().await {
                    tracing::warn!("stepped down as the leader because no other voter responds");
                }
            }
            _ => continue,
        }
        checks = 0;
    }
}

async fn transfer(node: &Node) {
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
