//! Asks other servers for their retention flags and their archive, because each server has its own command line.

use crate::Replica;
use crate::config::HistoryRetention;
use bytes::Bytes;
use eventstore::{Retain, decode, encode};
use futures::future::join_all;
use seams::Peer;
use std::time::Duration;

/// The peer RPC that returns a [`Reply`].
pub const METHOD_RETENTION: &str = "retention";

const RPC_TIMEOUT: Duration = Duration::from_secs(2);

/// The two flags, and the last archived revision.
type Reply = (Retain, Retain, Option<u64>);

/// Handles the retention RPC.
pub fn answer(replica: &Replica) -> Bytes {
    let state = replica.retention();
    let flags = state.flags();
    let reply: Reply = (flags.all, flags.ephemeral, state.archived());
    encode(&reply).into()
}

/// `None` from a server that does not answer.
async fn ask(replica: &Replica, peer: &Peer) -> Option<Reply> {
    let node = replica.node();
    let reply = node.call(peer, METHOD_RETENTION, Bytes::new(), RPC_TIMEOUT);
    decode(&reply.await.ok()?).ok()
}

/// The leader's name and flags, which are those in force; this server's if the leader does not tell.
pub async fn leader_flags(replica: &Replica) -> (String, HistoryRetention) {
    if let Some((_, leader)) = replica.node().term_and_leader()
        && leader.id != replica.node().id()
        && let Some((all, ephemeral, _)) = ask(replica, &leader).await
    {
        return (leader.name, HistoryRetention { all, ephemeral });
    }
    (replica.name().to_owned(), replica.retention().flags())
}

/// The last revision that the archive is known to have; `None` if no server has an archive. A server without one asks the others, so
/// that a forgotten `--archive` on the leader loses nothing.
pub async fn archived(replica: &Replica) -> Option<u64> {
    if let Some(own) = replica.retention().archived() {
        return Some(own);
    }
    let status = replica.node().status();
    let peers = status.members.iter().map(|member| &member.peer);
    let others = peers.filter(|peer| peer.id != status.id);
    let replies = join_all(others.map(|peer| ask(replica, peer))).await;
    replies.into_iter().filter_map(|reply| reply?.2).max()
}
