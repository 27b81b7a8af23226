//! The replica's part of the exchange between peers: what this server reports, and what it does after each round.

use std::collections::BTreeSet;
use std::time::Duration;

use raft::{Ancestry, PeerView};
use seams::Peer;
use tokio::time::timeout;

use crate::report::Report;
use crate::{Replica, divergence, handover, hash_check, progress};

/// Another member, as the exchange between peers shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerHealth {
    pub id: u64,
    pub name: String,
    pub voter: bool,
    /// Whether this server's calls reach it. None just after a start. False only after two failed rounds in a row.
    pub is_reached: Option<bool>,
    /// Whether it has called this server, or answered it, in the last few seconds.
    pub is_heard: bool,
    /// The members that its own calls do not reach. None if it is not heard.
    pub unreached: Option<BTreeSet<u64>>,
    /// False if it has diverged from this server, or one of the two is held back because its ancestry cannot be proved.
    pub shares_history: bool,
    /// False if it is fenced, or catching up after a rollback: it may vote, but cannot lead or serve.
    pub may_lead: bool,
}

impl PeerHealth {
    fn of(peer: PeerView) -> Self {
        let is_fenced = Report::of(&peer).is_some_and(|report| report.is_fenced);
        Self {
            id: peer.member.peer.id,
            name: peer.member.peer.name,
            voter: peer.member.voter,
            is_reached: peer.is_reached,
            is_heard: peer.is_heard,
            unreached: peer.unreached,
            shares_history: peer.ancestry != Some(Ancestry::Diverged) && !peer.lacks_proof,
            may_lead: !is_fenced && !peer.is_rolled_back,
        }
    }
}

impl Replica {
    /// All other members, learners too.
    pub fn peers(&self) -> Vec<PeerHealth> {
        let peers = self.node().peers();
        peers.into_iter().map(PeerHealth::of).collect()
    }

    /// The member after an exchange that begins now. None if it does not answer in time.
    pub(crate) async fn exchange_now(&self, peer: &Peer, limit: Duration) -> Option<PeerView> {
        timeout(limit, self.node().exchange(peer))
            .await
            .ok()?
            .ok()?;
        let mut peers = self.node().peers().into_iter();
        peers.find(|it| it.member.peer.id == peer.id)
    }
}

/// Never returns.
pub(crate) async fn run(replica: Replica) {
    let mut rounds = replica.node().watch_rounds();
    let mut divergence = divergence::Watch::default();
    let mut handover = handover::Watch::default();
    // The node holds the sender.
    while rounds.changed().await.is_ok() {
        if replica.has_reached_floor() {
            replica.node().store_acknowledgements();
        }
        let peers = replica.node().peers();
        divergence.check(&replica, &peers).await;
        progress::observe(&replica, &peers);
        hash_check::check(&replica, &peers);
        handover.check(&replica, &peers).await;
    }
}
