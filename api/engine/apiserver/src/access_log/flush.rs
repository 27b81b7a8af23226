//! Has every server write the accesses that it has only counted so far, so that a search finds them.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use replica::Replica;
use seams::{Peer, Refusal, RefusalCode};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::AccessLog;

/// The peer RPC. It succeeds once the records are in the log.
pub const METHOD_FLUSH_ACCESSES: &str = "flush-accesses";
const TIMEOUT: Duration = Duration::from_secs(3);

/// Handles the RPC.
pub async fn answer(log: &AccessLog) -> Result<Bytes, Refusal> {
    if own(log).await {
        Ok(Bytes::new())
    } else {
        Err(Refusal::new(
            RefusalCode::Unavailable,
            "the access records were not written in time",
        ))
    }
}

/// Returns the names of the members that have done it.
pub async fn all(log: &AccessLog, replica: &Replica) -> BTreeSet<String> {
    let node = replica.node();
    let flush = async |peer: Peer| {
        let is_done = if peer.id == node.id() {
            own(log).await
        } else {
            let call = node.call(&peer, METHOD_FLUSH_ACCESSES, Bytes::new(), TIMEOUT);
            call.await.is_ok()
        };
        is_done.then_some(peer.name)
    };
    let members = node.status().members.into_iter();
    let done = join_all(members.map(|member| flush(member.peer))).await;
    done.into_iter().flatten().collect()
}

async fn own(log: &AccessLog) -> bool {
    let (sender, done) = oneshot::channel();
    let Some(log) = log.0.get() else {
        return false;
    };
    let is_asked = log.flushes.try_send(sender).is_ok();
    log.has_work.notify_one();
    is_asked && matches!(timeout(TIMEOUT, done).await, Ok(Ok(())))
}
