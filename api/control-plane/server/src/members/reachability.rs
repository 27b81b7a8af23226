//! Transfers leadership from a server that the others cannot call, as when a firewall blocks its port.
//!
//! Raft does not notice that, because the leader makes all of its calls. But followers call the leader to forward writes, confirm reads
//! and report their agents' sessions.

use bytes::Bytes;
use futures::future::join_all;
use replica::Replica;
use replica::log_version::METHOD_LOG_VERSION;
use seams::{NetworkError, Peer, Refusal, RefusalCode};
use std::time::Duration;
use tokio::time::sleep;

/// The peer RPC that asks a follower to call its leader. The response is one byte.
pub(crate) const METHOD_CALL_BACK: &str = "call-back";
const REACHED: &[u8] = &[1];
const NOT_REACHED: &[u8] = &[0];

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
const CALL_BACK_TIMEOUT: Duration = Duration::from_secs(2);
const RPC_TIMEOUT: Duration = Duration::from_secs(4);
/// So many checks in a row must fail, because lost packets can fail one.
const FAILED_CHECKS: u32 = 3;

/// Never returns.
pub(crate) async fn run(replica: Replica) {
    let mut failed_checks = 0;
    loop {
        sleep(CHECK_INTERVAL).await;
        let cut_off = cut_off_majority(&replica).await;
        failed_checks = if cut_off.is_empty() {
            0
        } else {
            failed_checks + 1
        };
        if failed_checks < FAILED_CHECKS {
            continue;
        }
        failed_checks = 0;
        let servers = Vec::from_iter(cut_off.iter().map(|peer| &peer.name));
        tracing::warn!(
            ?servers,
            "a majority cannot connect to this server; check the firewall. Transferring leadership"
        );
        for peer in &cut_off {
            match replica.node().transfer_leadership(Some(peer.id)).await {
                Ok(_) => break,
                Err(error) => tracing::warn!(%error, to = peer.name, "leadership transfer failed"),
            }
        }
    }
}

/// On the leader, the voters that cannot call it, if they are enough to elect another. A voter that does not answer, or is of a release
/// without this RPC, does not count.
async fn cut_off_majority(replica: &Replica) -> Vec<Peer> {
    let status = replica.node().status();
    let voters = status.members.iter().filter(|member| member.voter);
    let majority = voters.clone().count() / 2 + 1;
    let others = Vec::from_iter(
        voters
            .map(|member| &member.peer)
            .filter(|peer| peer.id != status.id),
    );
    if !status.leads() || others.len() < majority {
        return Vec::new();
    }
    let calls = others.iter().map(|peer| {
        replica
            .node()
            .call(peer, METHOD_CALL_BACK, Bytes::new(), RPC_TIMEOUT)
    });
    let answers = others.iter().zip(join_all(calls).await);
    let cut_off =
        answers.filter(|(_, answer)| answer.as_ref().is_ok_and(|answer| answer == NOT_REACHED));
    let cut_off = Vec::from_iter(cut_off.map(|(peer, _)| (*peer).clone()));
    if cut_off.len() < majority {
        Vec::new()
    } else {
        cut_off
    }
}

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
