//! Transfers the leadership when the exchange between peers shows that this server should not have it.

use raft::{NodeId, PeerView};

use crate::report::Report;
use crate::{Replica, controllers};

/// For so many rounds in a row a majority must be unable to call the leader, because their rows lag behind a repair.
const CUT_OFF_ROUNDS: u32 = 3;

#[derive(Default)]
pub(crate) struct Watch {
    cut_off_rounds: u32,
}

impl Watch {
    pub(crate) async fn check(&mut self, replica: &Replica, peers: &[PeerView]) {
        let node = replica.node();
        if !node.status().leads() {
            self.cut_off_rounds = 0;
            return;
        }
        // A fenced server does not campaign, but it may already be the leader, or have just won an election.
        if replica.fenced().is_some() {
            if let Err(error) = node.transfer_leadership(None).await {
                tracing::warn!(%error, "failed to transfer leadership away from this fenced server");
            }
            return;
        }
        let voters = Vec::from_iter(peers.iter().filter(|it| it.member.voter));
        let cut_off = cut_off_majority(node.id(), &voters);
        self.cut_off_rounds = if cut_off.is_empty() {
            0
        } else {
            self.cut_off_rounds + 1
        };
        if self.cut_off_rounds >= CUT_OFF_ROUNDS {
            self.cut_off_rounds = 0;
            let why = "a majority cannot connect to this server; check the firewall";
            transfer(replica, &cut_off, why).await;
        } else {
            let healthier = with_healthier_controllers(replica, &voters).await;
            transfer(
                replica,
                &healthier,
                "another server has healthier controllers",
            )
            .await;
        }
    }
}

/// The voters that cannot call the leader, if they are enough to elect another.
///
/// Raft does not notice that, because the leader makes all of its calls. But followers call the leader to forward writes, confirm reads
/// and report their agents' sessions.
fn cut_off_majority<'a>(leader: NodeId, voters: &[&'a PeerView]) -> Vec<&'a PeerView> {
    let is_cut_off = |it: &&PeerView| it.unreached.iter().any(|ids| ids.contains(&leader));
    let cut_off = Vec::from_iter(voters.iter().copied().filter(is_cut_off));
    if 2 * cut_off.len() > voters.len() + 1 {
        cut_off
    } else {
        Vec::new()
    }
}

async fn with_healthier_controllers<'a>(
    replica: &Replica,
    voters: &[&'a PeerView],
) -> Vec<&'a PeerView> {
    let severity = |fault: Option<controllers::Fault>| fault.map(|it| it.stops_controllers());
    let own = severity(replica.controllers().fault());
    let mut healthier = Vec::new();
    for voter in voters.iter().filter(|it| own.is_some() && it.is_heard) {
        let fault = match &voter.report {
            Some(_) => Report::of(voter).map(|report| report.controllers),
            None => controllers::ask(replica, &voter.member.peer).await,
        };
        if fault.is_some_and(|fault| severity(fault) < own) {
            healthier.push(*voter);
        }
    }
    healthier
}

/// Tries the candidates in turn.
async fn transfer(replica: &Replica, candidates: &[&PeerView], why: &str) {
    for candidate in candidates {
        let to = &candidate.member.peer;
        match replica.node().transfer_leadership(Some(to.id)).await {
            Ok(_) => return tracing::warn!(to = to.name, "transferred leadership, because {why}"),
            Err(error) => {
                tracing::warn!(%error, to = to.name, why, "failed to transfer leadership")
            }
        }
    }
}
