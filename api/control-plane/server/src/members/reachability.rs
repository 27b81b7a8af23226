//! Answers a leader of release 0.3 or 0.4, which asks its followers whether they can call it. Later releases learn that from the exchange.

use bytes::Bytes;
use replica::Replica;
use replica::log_version::METHOD_LOG_VERSION;
use seams::{NetworkError, Refusal, RefusalCode};
use std::time::Duration;

/// The peer RPC that asks a follower to call its leader. The response is one byte.
pub(crate) const METHOD_CALL_BACK: &str = "call-back";
const REACHED: &[u8] = &[1];
const NOT_REACHED: &[u8] = &[0];

const CALL_BACK_TIMEOUT: Duration = Duration::from_secs(2);

/// The follower's handler. It calls only the server that it knows as its leader.
pub(crate) async fn answer(replica: &Replica, from: &str) -> Result<Bytes, Refusal> {
    let leader = replica
        .node()
        .status()
        .leader
        .filter(|leader| leader.name == from);
    let leader = leader.ok_or_else(|| {
        Refusal::new(
            RefusalCode::Unavailable,
            "the caller is not this server's leader",
        )
    })?;
    let call = replica
        .node()
        .call(&leader, METHOD_LOG_VERSION, Bytes::new(), CALL_BACK_TIMEOUT);
    Ok(Bytes::from_static(match call.await {
        Ok(_) | Err(NetworkError::Refused { .. }) => REACHED,
        Err(_) => NOT_REACHED,
    }))
}
