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
use seams::{NetworkError, Peer};
use tokio::time::sleep;

use crate::codec;
use crate::membership::is_removal;
use crate::state_machine::Raft;
use crate::transport::TransportShared;
use crate::transport::messages::{AskVote, Message, PRE_VOTE};
use crate::types::{NodeId, Vote};

const ASK_EVERY: Duration = Duration::from_secs(5);
const ASK_DEADLINE: Duration = Duration::from_secs(1);
/// Whoever had this server removed, and asked for it here, is answered before it ends.
const PARTING: Duration = Duration::from_secs(1);

/// Goes on until this server was removed, and says so.
pub(super) async fn notice(id: NodeId, raft: Raft, transport: Arc<TransportShared>) {
    let why = loop {
        sleep(ASK_EVERY).await;
        if let Some(why) = ask(id, &raft, &transport).await {
            break why;
        }
    };
    sleep(PARTING).await;
    transport.is_refused(why);
}

/// Asks all others, for who leads may have changed unheard. Only a leader says that this server was removed.
async fn ask(id: NodeId, raft: &Raft, transport: &TransportShared) -> Option<String> {
    let (body, others) = question(id, raft, transport)?;
    let from = transport.known_peers.me().clone();
    let message = codec::encode(&Message { from, body });
    let asked = others.iter().map(|other| {
        let message = message.clone();
        transport
            .network
            .call(other, PRE_VOTE, message, ASK_DEADLINE)
    });
    join_all(asked).await.into_iter().find_map(removal)
}

/// None: it votes; or it was never a member, as was committed. That one may be on its way in: a leader whose word did not last had taken it
/// in, and the next one will.
fn question(id: NodeId, raft: &Raft, transport: &TransportShared) -> Option<(AskVote, Vec<Peer>)> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let committed = &metrics.committed_membership_config;
    let was_member = committed.get_node(&id).is_some() || transport.known_peers.is_gone(id);
    if metrics.state != ServerState::Learner || !was_member {
        return None;
    }
    let members = metrics.membership_config.nodes();
    let others = members.filter(|(other, _)| **other != id);
    let others = others.map(|(other, node)| node.peer(*other)).collect();
    // The next term, as of one that stands: a leader of an earlier one than this server knows can't say who is a member.
    let vote = Vote::new(metrics.current_term + 1, id);
    let ask = AskVote {
        vote: (&vote).into(),
        // With nothing in its log it gets no vote, and wants none.
        last: None,
        transfer: false,
    };
    Some((ask, others))
}

fn removal(answer: Result<Bytes, NetworkError>) -> Option<String> {
    match answer {
        Err(NetworkError::Refused { peer, message, .. }) if is_removal(&message) => {
            Some(format!("{peer} refused this server: {message}"))
        }
        Ok(_) | Err(_) => None,
    }
}
