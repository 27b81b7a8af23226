//! The leader revokes the key of a removed server that had joined with a token.
//!
//! Other servers' keys are not recorded, and their operator may add them again with the same certificate.

use super::{Connections, Revocation, RevocationList, Target};
use eventstore::{Actor, Cause, View};
use replica::Replica;
use replica::membership::record::{self, Record};
use replica::membership::stored;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A removed server keeps its certificate for at least this long, in which it answers the request that removed it.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// Never returns.
pub async fn run(replica: Replica, connections: Connections) {
    let mut seen = Vec::new();
    loop {
        sleep(CHECK_INTERVAL).await;
        if !replica.node().status().leads() {
            continue;
        }
        let view = replica.view();
        let found = unrevoked(&replica, &view, &connections.revocations(&view));
        for removed in found.iter().filter(|removed| seen.contains(*removed)) {
            match revoke(&replica, removed).await {
                Ok(()) => tracing::info!(server = removed.0, "revoked a removed server's key"),
                Err(error) => tracing::debug!(error, "failed to revoke a key; retrying"),
            }
        }
        seen = found;
    }
}

/// The name and key of each removed server, unless it has joined again with that key.
fn unrevoked(replica: &Replica, view: &View, list: &RevocationList) -> Vec<(String, String)> {
    let members = replica.node().status().members;
    let is_present = |record: &Record| {
        record.is_wanted() || members.iter().any(|member| member.peer.id == record.id)
    };
    let (present, gone): (Vec<_>, Vec<_>) = record::all(view).into_iter().partition(is_present);
    gone.into_iter()
        .filter(|record| present.iter().all(|other| other.joined != record.joined))
        .filter_map(|record| Some((record.name, record.joined?.key?)))
        .filter(|(_, key)| list.of_key(key).is_none())
        .collect()
}

async fn revoke(replica: &Replica, removed: &(String, String)) -> Result<(), String> {
    let name = replica.name().into();
    let mut request = replica.request(Actor::Server { name }, Cause::default());
    let plan = |view: &View| {
        let list = RevocationList::of(view);
        if !unrevoked(replica, view, &list).contains(removed) {
            return Ok(None);
        }
        let revocation = Revocation {
            target: Target::RemovedServer(removed.0.clone()),
            keys: vec![removed.1.clone()],
            at_ms: list.time_of_revocation(replica),
            by: replica.name().to_owned(),
            reason: "removed from the cluster".to_owned(),
        };
        list.append(&revocation).map(Some)
    };
    let written = stored::write(replica, &mut request, Instant::now() + WRITE_TIMEOUT, plan).await;
    written.map(drop).map_err(|error| error.to_string())
}
