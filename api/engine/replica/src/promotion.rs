//! Keeps a learner from becoming a voter while it lacks what the cluster's settings need, such as a webhook's credentials.

use crate::Replica;
use crate::peer_calls::serve_peers;
use bytes::Bytes;
use eventstore::VERSION_CLUSTER_SETTINGS;
use seams::Peer;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Returns the reason as text, or nothing.
const METHOD: &str = "promotion-hold";
const RPC_TIMEOUT: Duration = Duration::from_secs(2);

/// Why this server must not be promoted.
#[derive(Default)]
pub struct Hold(Mutex<Option<String>>);

impl Hold {
    pub fn set(&self, reason: Option<String>) {
        *self.reason() = reason;
    }

    fn reason(&self) -> MutexGuard<'_, Option<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Call it once the hold says whether there is a reason.
pub(crate) fn serve(replica: &Replica) {
    serve_peers(replica, METHOD, replica.promotion_hold(), |hold, _| {
        hold.reason().clone().unwrap_or_default().into()
    });
}

/// Fails with the reason unless the member supports the log's level and says that it has no hold.
pub async fn check(replica: &Replica, member: &Peer) -> Result<(), String> {
    crate::log_version::check_supported(replica, member).await?;
    if replica.view().level < VERSION_CLUSTER_SETTINGS {
        return Ok(());
    }

    let call = replica
        .node()
        .call(member, METHOD, Bytes::new(), RPC_TIMEOUT);
    match call.await {
        Ok(reason) if reason.is_empty() => Ok(()),
        Ok(reason) => Err(String::from_utf8_lossy(&reason).into_owned()),
        Err(error) => Err(format!(
            "failed to ask {} whether it can apply the cluster's settings: {error}",
            member.name
        )),
    }
}
