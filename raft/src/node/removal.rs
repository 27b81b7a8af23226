//! Lets a learner find out that it was removed.
//!
//! A removed voter is told when it campaigns, but a learner never campaigns and would serve stale data for ever. So it sends a pre-vote
//! periodically, even while it hears a leader, which may mistake it for a replacement with the same name and address.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use seams::Network;
use seams::{NetworkError, Peer};
use tokio::time::sleep;

use crate::codec;
use crate::membership::{Rejection, RejectionKind};
use crate::state_machine::Raft;
use crate::term::{Term, first_after};
use crate::transport::TransportShared;
use crate::transport::messages::{Message, PRE_VOTE, RequestVote};
use crate::types::{NodeId, Position, Vote};

const POLL_INTERVAL: Duration = Duration::from_secs(5);
const PROBE_DEADLINE: Duration = Duration::from_secs(1);
/// The delay before stopping, so that a client that requested the removal through this server gets its response.
const STOP_DELAY: Duration = Duration::from_secs(1);

/// Polls until this server has been removed, and then reports the failure.
pub(super) async fn watch(id: NodeId, raft: Raft, transport: Arc<TransportShared>) {
    let rejection = loop {
        sleep(POLL_INTERVAL).await;
        if let Some(rejection) = probe(id, &raft, &transport).await {
            break rejection;
        }
    };
    sleep(STOP_DELAY).await;
    transport.report_refusal(rejection);
}

/// Asks all other members, because only the leader reports a removal, and the leader may have changed unnoticed.
async fn probe(id: NodeId, raft: &Raft, transport: &TransportShared) -> Option<Rejection> {
    let (body, others) = probe_request(id, raft, transport)?;
    let from = transport.known_peers.me().clone();
    let message = codec::encode(&Message { from, body });
    let calls = others.iter().map(|other| {
        let message = message.clone();
        transport
            .network
            .call(other, PRE_VOTE, message, PROBE_DEADLINE)
    });
    join_all(calls).await.into_iter().find_map(removal)
}

/// The pre-vote and its recipients. `None` for a voter, and for a server that was never a committed member. That server may still be
/// joining: its addition was lost with a leader, and the next leader will add it again.
fn probe_request(
    id: NodeId,
    raft: &Raft,
    transport: &TransportShared,
) -> Option<(RequestVote, Vec<Peer>)> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let committed = &metrics.committed_membership_config;
    let was_member = committed.get_node(&id).is_some() || transport.known_peers.is_removed(id);
    if metrics.state != ServerState::Learner || !was_member {
        return None;
    }
    let members = metrics.membership_config.nodes();
    let others = members.filter(|(other, _)| **other != id);
    let others = others.map(|(other, node)| node.peer(*other)).collect();
    // The next term, like a candidate's, so that a leader of an older term, whose membership may be stale, reports no removal.
    let vote = Vote::new(Term(first_after(metrics.current_term.0)), id);
    let request = RequestVote {
        vote: (&vote).into(),
        // A leader that lacks this entry has another history, which this server may never have joined.
        last: metrics.last_applied.map(Position::from),
        transfer: false,
    };
    Some((request, others))
}

fn removal(response: Result<Bytes, NetworkError>) -> Option<Rejection> {
    Rejection::from_error(&response.err()?)
        .filter(|rejection| rejection.kind == RejectionKind::Removed)
}
