//! Which members are damaged or low on space. It travels in the exchange between peers.

use crate::Replica;
use crate::report::State;
use raft::Member;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const RPC_TIMEOUT: Duration = Duration::from_secs(1);

/// A wire format, by the names of its fields.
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

/// The present health of every other member. None for one that does not report it in time.
pub(crate) async fn ask_all(replica: &Replica) -> Vec<(Member, Option<Health>)> {
    let ask = |member: Member| async move {
        let peer = replica.exchange_now(&member.peer, RPC_TIMEOUT).await;
        let state = peer.as_ref().and_then(State::of);
        (member, state.map(|it| it.health))
    };
    let peers = replica.node().peers().into_iter();
    futures::future::join_all(peers.map(|it| ask(it.member))).await
}
