//! Which members are damaged or low on space. It travels in the exchange between peers, and a release before 0.6 is polled for it.

use crate::Replica;
use crate::report::State;
use bytes::Bytes;
use eventstore::{decode, encode};
use raft::Member;
use seams::{NetworkError, Peer, RefusalCode};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The peer RPC that returns a server's health, for releases before 0.6.
pub const METHOD_HEALTH: &str = "health";

const RPC_TIMEOUT: Duration = Duration::from_secs(1);

/// A wire format, by the order of its fields in the RPC, and by their names in the report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Health {
    pub damaged: bool,
    pub fenced: bool,
    /// Below its disk reserve.
    pub low_on_space: bool,
    /// It is rebuilding, or is about to.
    pub rebuilding: bool,
    /// The last applied log index.
    pub applied: u64,
    /// The size of its database.
    pub state_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Known(Health),
    /// Its release has neither this RPC nor those of a rebuild.
    OldRelease,
    Silent,
}

/// Handles the health RPC.
pub fn answer(replica: &Replica) -> Bytes {
    encode(&own(replica)).into()
}

pub(crate) fn own(replica: &Replica) -> Health {
    let usage = replica.disk_monitor().own();
    Health {
        damaged: replica.damage().is_some(),
        fenced: replica.fenced().is_some(),
        low_on_space: usage.is_some_and(|usage| usage.is_below_reserve()),
        rebuilding: replica.0.rebuild.lock().claimed,
        applied: replica.store().position().index,
        state_bytes: replica.store().disk_usage().unwrap_or_default(),
    }
}

/// The present health of every other member.
pub(crate) async fn ask_all(replica: &Replica) -> Vec<(Member, Answer)> {
    let ask = |member: Member| async move {
        let answer = match replica.exchange_now(&member.peer, RPC_TIMEOUT).await {
            None => Answer::Silent,
            Some(peer) => match State::of(&peer) {
                Some(state) => Answer::Known(state.health),
                None => poll(replica, &member.peer).await,
            },
        };
        (member, answer)
    };
    let peers = replica.node().peers().into_iter();
    futures::future::join_all(peers.map(|it| ask(it.member))).await
}

/// Asks a member whose report lacks its health.
pub(crate) async fn poll(replica: &Replica, peer: &Peer) -> Answer {
    let node = replica.node();
    match node
        .call(peer, METHOD_HEALTH, Bytes::new(), RPC_TIMEOUT)
        .await
    {
        Ok(bytes) => decode(&bytes).map_or(Answer::Silent, Answer::Known),
        Err(NetworkError::Refused {
            code: RefusalCode::UnknownMethod,
            ..
        }) => Answer::OldRelease,
        Err(_) => Answer::Silent,
    }
}
