//! Changes of servers' addresses. A command notes them in a stopped server's data directory.
//!
//! The server then calls its peers at their new addresses, and announces its own until the leader has recorded it.

use std::time::Duration;

use bytes::Bytes;
use eventstore::{Actor, Cause, Intent};
use futures::future::join_all;
use seams::{Directory, DiskError, Peer, Refusal, RefusalCode};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout_at};

use super::record::{self, Record};
use super::stored;
use crate::Replica;

/// The peer RPC that takes the caller's [`Move`] as JSON.
pub const METHOD_MOVED: &str = "members.moved";
const FILE: &str = "moves";
const INTERVAL: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    pub id: u64,
    pub name: String,
    /// `host:port`
    pub from: String,
    pub to: String,
}

impl Move {
    fn peer(&self) -> Peer {
        Peer {
            id: self.id,
            name: self.name.clone(),
            address: self.to.clone(),
        }
    }
}

/// The changes that the cluster may not have recorded yet.
pub fn read(directory: &dyn Directory) -> Result<Vec<Move>, DiskError> {
    let Some(json) = directory.read_file(FILE)? else {
        return Ok(Vec::new());
    };
    serde_json::from_slice(&json)
        .map_err(|error| DiskError::corrupt(format!("the file '{FILE}'"), error.to_string()))
}

pub fn write(directory: &dyn Directory, moves: &[Move]) -> Result<(), DiskError> {
    directory.write_file(FILE, &serde_json::to_vec(moves).unwrap_or_default())
}

/// Returns when the cluster has recorded all of `moves`.
pub async fn run(replica: Replica, mut moves: Vec<Move>) {
    let node = replica.node();
    while !moves.is_empty() {
        moves.iter().for_each(|it| node.redirect(it.peer()));
        if let Some(own) = moves.iter().find(|it| it.id == node.id()) {
            announce(&replica, own).await;
        }
        sleep(INTERVAL).await;
        let members = node.status().members;
        if replica
            .linearizable(Instant::now() + TIMEOUT)
            .await
            .is_err()
            || members != node.status().members
        {
            continue;
        }
        let before = moves.len();
        moves.retain(|it| {
            members
                .iter()
                .any(|member| member.peer.id == it.id && member.peer.address == it.from)
        });
        if moves.len() < before
            && let Err(error) = seams::blocking(|| write(&*replica.seams().directory, &moves))
        {
            tracing::warn!(%error, "failed to forget a recorded change of address");
        }
    }
}

async fn announce(replica: &Replica, own: &Move) {
    let body = Bytes::from(serde_json::to_vec(own).unwrap_or_default());
    let mut others = replica.node().status().members;
    others.retain(|member| member.peer.id != own.id);
    join_all(others.iter().map(|member| {
        replica
            .node()
            .call(&member.peer, METHOD_MOVED, body.clone(), TIMEOUT)
    }))
    .await;
    if let Err(error) = answer(replica, &own.name, &body).await {
        tracing::debug!(%error, "failed to record this server's address; retrying");
    }
}

/// Handles the RPC. A server can change only its own address.
pub async fn answer(replica: &Replica, caller: &str, body: &[u8]) -> Result<Bytes, Refusal> {
    let failed = |why: &dyn std::fmt::Display| Refusal::new(RefusalCode::Failed, why.to_string());
    let (moved, status): (Move, _) = (
        serde_json::from_slice(body).map_err(|it| failed(&it))?,
        replica.node().status(),
    );
    let before = Peer {
        address: moved.from.clone(),
        ..moved.peer()
    };
    let member = status
        .members
        .iter()
        .find(|it| it.peer == before && before.name == caller);
    let member = member.ok_or_else(|| failed(&format!("{before} is not the calling member")))?;
    replica.node().redirect(moved.peer());
    if !status.leads() {
        return Ok(Bytes::new());
    }
    let (deadline, name) = (Instant::now() + TIMEOUT, caller.into());
    let mut request = replica.request(Actor::Server { name }, Cause::default());
    let written =
        stored::write::<std::convert::Infallible>(replica, &mut request, deadline, |view| {
            let before = record::get(view, moved.id).unwrap_or_else(|| record::of_member(member));
            let what = format!("move {caller} to {}", moved.to).into();
            let after = Record {
                address: moved.to.clone(),
                ..before.clone()
            };
            Ok((after != before)
                .then(|| record::draft(view, Intent::Reconcile { what }, &after, &[])))
        });
    written.await.map_err(|it| failed(&it))?;
    let changed = timeout_at(deadline, replica.node().set_address(&moved.peer())).await;
    changed
        .map_err(|it| failed(&it))?
        .map_err(|it| failed(&it))?;
    Ok(Bytes::new())
}
