//! Asks the members which version and commit of the program they run.

use bytes::Bytes;
use futures::future::join_all;
use protocol::{Build, Member, to_json};
use replica::Replica;
use seams::Peer;
use std::time::Duration;

/// Returns a [`Build`] as JSON. Servers before 0.3 refuse it.
pub(crate) const METHOD_BUILD: &str = "build";
const TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) fn answer() -> Bytes {
    to_json(&history::own_build()).into()
}

/// Members that do not answer the leader are not asked, so that they do not delay the list.
pub(super) async fn add(replica: &Replica, members: &mut [Member]) {
    let mut calls = Vec::new();
    for member in members {
        if member.id == replica.node().id() {
            member.build = history::own_build();
        } else if member.answers == Some(true) {
            calls
                .push(async move { member.build = ask(replica, member).await.unwrap_or_default() });
        }
    }
    join_all(calls).await;
}

async fn ask(replica: &Replica, member: &Member) -> Option<Build> {
    let peer = Peer {
        id: member.id,
        name: member.name.clone(),
        address: member.address.clone(),
    };
    let called = replica
        .node()
        .call(&peer, METHOD_BUILD, Bytes::new(), TIMEOUT);
    serde_json::from_slice(&called.await.ok()?).ok()
}
