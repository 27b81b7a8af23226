//! Asks the members which version and commit of the program they run.

use bytes::Bytes;
use futures::future::join_all;
use protocol::{Build, Member, to_json};
use replica::Replica;
use seams::Peer;
use std::time::Duration;

/// Returns a [`Build`] as JSON.
pub(crate) const METHOD_BUILD: &str = "build";
const TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) fn answer() -> Bytes {
    to_json(&history::own_build()).into()
}

/// Members that do not answer the leader are not asked, so that they do not delay the list.
pub(super) async fn add(replica: &Replica, members: &mut [Member]) {
    let is_asked = |it: &&mut Member| it.id == replica.node().id() || it.answers == Some(true);
    let calls = members.iter_mut().filter(is_asked).map(|it| async move {
        let peer = Peer {
            id: it.id,
            name: it.name.clone(),
            address: it.address.clone(),
        };
        it.build = of(replica, &peer).await;
    });
    join_all(Vec::from_iter(calls)).await;
}

/// Empty if the member does not tell.
pub(super) async fn of(replica: &Replica, member: &Peer) -> Build {
    let node = replica.node();
    if member.id == node.id() {
        return history::own_build();
    }
    let reply = node.call(member, METHOD_BUILD, Bytes::new(), TIMEOUT).await;
    let build = reply.ok().and_then(|it| serde_json::from_slice(&it).ok());
    build.unwrap_or_default()
}
