//! The body of a request for a live restore, and its checks.

use super::scope::Scope;
use super::terminating::MAX_WAIT_S;
use apiserver::registry::read_at::Moment;
use eventstore::View;
use protocol::RestoreRequest;
use types::error::StatusError;

pub(super) fn parse(body: &[u8]) -> Result<RestoreRequest, StatusError> {
    let invalid = |why: String| StatusError::bad_request(format!("invalid restore request: {why}"));
    let request: RestoreRequest =
        serde_json::from_slice(body).map_err(|error| invalid(error.to_string()))?;
    if request.wait_seconds.is_some_and(|wait| wait > MAX_WAIT_S) {
        return Err(invalid(format!("waitSeconds must be at most {MAX_WAIT_S}")));
    }
    Ok(request)
}

/// A name that exists neither now nor in the past is a typo, not a restore with nothing to do.
pub(super) fn check_exists(scope: &Scope, then: &Moment, now: &View) -> Result<(), StatusError> {
    let Some(key) = scope.named() else {
        return Ok(());
    };
    if then.get(&key)?.is_some() || now.get(&key).is_some() {
        return Ok(());
    }
    let (group, plural) = key.resource.rsplit_once('/').unwrap_or(("", &key.resource));
    let mut error = StatusError::not_found(group, plural, &key.name);
    error.message += &format!(", neither now nor at revision {}", then.revision());
    Err(error)
}
