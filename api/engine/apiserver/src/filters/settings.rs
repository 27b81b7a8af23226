//! Serves a request only under the cluster's settings: not before this server has applied them, and not while it lacks what they need.
//!
//! It also keeps the ways to become `system:masters`, who alone may change those settings, to that group.

use super::authentication::Identity;
use crate::authorizers::baseline::always_allows;
use crate::request::RequestContext;
use crate::state::ApiState;
use eventstore::VERSION_CLUSTER_SETTINGS;
use std::time::Duration;
use types::access::Access;
use types::cluster_settings::RESOURCE;
use types::error::StatusError;

/// Applying them takes milliseconds.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);

fn stored_revision(api: &ApiState) -> u64 {
    api.replica().view().last_change(RESOURCE)
}

/// Waits until the stored settings are in force, and returns the revision of those that are.
pub(crate) async fn wait_until_applied(api: &ApiState) -> u64 {
    let stored = stored_revision(api);
    let applied = api.security.borrow().revision;
    if applied >= stored {
        return applied;
    }

    let mut security = api.security.clone();
    let caught_up = async { security.wait_for(|it| it.revision >= stored).await.is_ok() };
    // After a time-out, `check_unchanged` refuses the request.
    let _ = Box::pin(tokio::time::timeout(APPLY_TIMEOUT, caught_up)).await;
    api.security.borrow().revision
}

/// `system:masters`, health checks and joins depend on no setting. The sender counts, because impersonation needs the authorizers.
fn is_exempt(identity: &Identity, access: &Access) -> bool {
    let sender = identity.authenticated.as_ref();
    sender.is_some_and(|user| always_allows(user, access))
}

pub(crate) fn check_complete(
    api: &ApiState,
    identity: &Identity,
    access: &Access,
) -> Result<(), StatusError> {
    match &api.security.borrow().lacks {
        Some(lacks) if !is_exempt(identity, access) => {
            Err(StatusError::service_unavailable(&**lacks))
        }
        _ => Ok(()),
    }
}

/// For after authorization, during which a lagging server catches up. `applied` is the result of [`wait_until_applied`].
pub(crate) fn check_unchanged(
    api: &ApiState,
    applied: u64,
    identity: &Identity,
    access: &Access,
) -> Result<(), StatusError> {
    if stored_revision(api) <= applied || is_exempt(identity, access) {
        return Ok(());
    }
    let why = "the cluster's settings have just changed, please try again";
    Err(StatusError::too_many_requests(why, 1))
}

/// For a route that gives out the CA's key, a seat in the log, or a credential of `system:masters`. `action` completes "may".
pub fn require_master(call: &RequestContext, action: &str) -> Result<(), StatusError> {
    if call.replica().view().level < VERSION_CLUSTER_SETTINGS || call.user.is_master_by_credential()
    {
        return Ok(());
    }
    let why = format!(
        "only a credential of the group system:masters may {action}, because that gives control of the servers' hosts; use a server's \
         admin.kubeconfig"
    );
    Err(StatusError::new(
        403,
        "Forbidden",
        why,
        serde_json::Value::Null,
    ))
}
