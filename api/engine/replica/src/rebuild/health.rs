//! The peer RPC with which a damaged server learns which members are healthy.

use crate::Replica;
use bytes::Bytes;
use eventstore::{decode, encode};
use raft::Member;
use seams::{NetworkError, RefusalCode};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The peer RPC that returns a server's health.
pub const METHOD_HEALTH: &str = "health";

const RPC_TIMEOUT: Duration = Duration::from_secs(1);

/// The order of the fields is the wire format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Health {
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
pub(super) enum Answer {
    Known(Health),
    /// Its release has neither this RPC nor those of a rebuild.
    OldRelease,
    Silent,
}

/// Handles the health RPC.
pub fn answer(replica: &Replica) -> Bytes {
    encode(&own(replica)).into()
}

pub(super) fn own(replica: &Replica) -> Health {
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

/// Asks every other member.
pub(super) async fn poll(replica: &Replica) -> Vec<(Member, Answer)> {
    let status = replica.node().status();
    let others = status.members.into_iter();
    let others = others.filter(|member| member.peer.id != status.id);
    let calls = others.map(|member| async move {
        let node = replica.node();
        let call = node.call(&member.peer, METHOD_HEALTH, Bytes::new(), RPC_TIMEOUT);
        let answer = match call.await {
            Ok(bytes) => decode(&bytes).map_or(Answer::Silent, Answer::Known),
            Err(NetworkError::Refused {
                code: RefusalCode::UnknownMethod,
                ..
            }) => Answer::OldRelease,
            Err(_) => Answer::Silent,
        };
        (member, answer)
    });
    futures::future::join_all(calls).await
}
