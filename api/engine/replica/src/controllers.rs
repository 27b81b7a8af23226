//! The health of a server's controllers.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use eventstore::Key;
use seams::Peer;
use serde::{Deserialize, Serialize};

use crate::Replica;
use crate::peer_calls::serve_peers;

/// Returns an optional [`Fault`] as JSON.
const METHOD: &str = "controllers";
const RPC_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    pub kind: FaultKind,
    /// The object that was being decided or folded, if that is known.
    pub object: Option<Key>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FaultKind {
    /// A thread hangs, and the controllers go on in another.
    Hung,
    /// Too many threads hang.
    Exhausted,
    Panicked,
    /// `--no-controllers`
    Disabled,
}

impl Fault {
    pub fn stops_controllers(&self) -> bool {
        self.kind != FaultKind::Hung
    }

    /// With the remedy.
    pub fn describe(&self, server: &str) -> String {
        let on = self
            .object
            .as_ref()
            .map_or(String::new(), |key| format!(" on {key}"));
        match self.kind {
            FaultKind::Hung => format!(
                "a controller of {server} hangs{on}, and the others go on. Restart {server} to free the thread"
            ),
            FaultKind::Exhausted => format!(
                "the controllers of {server} have stopped, because they hung repeatedly. Restart {server}"
            ),
            FaultKind::Panicked => format!(
                "the controllers of {server} have stopped after a panic{on}. Edit or delete the object that its log names; they restart by themselves"
            ),
            FaultKind::Disabled => format!(
                "the controllers of {server} are turned off. Restart it without --no-controllers"
            ),
        }
    }
}

#[derive(Default)]
pub struct Health(Mutex<Option<Fault>>);

impl Health {
    pub fn fault(&self) -> Option<Fault> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    pub fn set(&self, fault: Option<Fault>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = fault;
    }
}

/// The leader's name and fault. None also if no leader answers.
pub async fn leader_fault(replica: &Replica) -> Option<(String, Fault)> {
    let (_, leader) = replica.node().term_and_leader()?;
    let fault = if leader.id == replica.node().id() {
        replica.controllers().fault()
    } else {
        ask(replica, &leader).await?
    };
    Some((leader.name, fault?))
}

/// None: no answer.
pub(crate) async fn ask(replica: &Replica, peer: &Peer) -> Option<Option<Fault>> {
    let call = replica.node().call(peer, METHOD, Bytes::new(), RPC_TIMEOUT);
    serde_json::from_slice(&call.await.ok()?).ok()
}

/// Answers [`ask`].
pub(crate) fn serve(replica: &Replica) {
    serve_peers(replica, METHOD, replica.controllers(), |health, _| {
        serde_json::to_vec(&health.fault())
            .unwrap_or_default()
            .into()
    });
}
