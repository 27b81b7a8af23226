//! Calls between servers that are answered from memory or from small files.

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use seams::{ByteStream, Handler, PeerIdentity, Refusal, RefusalCode};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::Replica;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Weak, because Raft's node keeps the handler, and the owner keeps the node.
struct Calls<T>(Weak<T>, fn(&T, &[u8]) -> Bytes);

pub fn serve_peers<T: Send + Sync + 'static>(
    replica: &Replica,
    method: &str,
    owner: &Arc<T>,
    answer: fn(&T, &[u8]) -> Bytes,
) {
    let calls = Calls(Arc::downgrade(owner), answer);
    replica.node().handle(method, Arc::new(calls));
}

#[async_trait]
impl<T: Send + Sync + 'static> Handler for Calls<T> {
    async fn call(&self, _: &PeerIdentity, _: &str, body: Bytes) -> Result<Bytes, Refusal> {
        let stopped = || Refusal::new(RefusalCode::Unavailable, "this server has stopped");
        let (owner, answer) = (self.0.upgrade().ok_or_else(stopped)?, self.1);
        // It may wait for the disk, which Raft's messages must not.
        let answered = tokio::spawn(async move { answer(&owner, &body) }).await;
        answered.map_err(|_| stopped())
    }

    async fn stream(
        &self,
        _: &PeerIdentity,
        method: &str,
        _: Bytes,
    ) -> Result<ByteStream, Refusal> {
        Err(Refusal::new(RefusalCode::UnknownMethod, method))
    }
}

/// The answers of the other members that give one, with their names.
pub async fn ask_peers(
    replica: &Replica,
    method: &'static str,
    body: Bytes,
) -> Vec<(String, Bytes)> {
    let peers = replica.node().peers();
    let mut calls = Vec::new();
    for peer in peers.iter().map(|it| &it.member.peer) {
        let call = replica.node().call(peer, method, body.clone(), TIMEOUT);
        calls.push(async move { Some((peer.name.clone(), call.await.ok()?)) });
    }
    join_all(calls).await.into_iter().flatten().collect()
}
