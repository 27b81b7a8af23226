//! The body of a request for a live restore, and its checks.

use eventstore::View;
use past::Moment;
use protocol::{RestoreRequest, RestoreTarget};
use restore_rules::scope::Scope;
use restore_rules::step::MAX_WAIT_S;
use types::error::StatusError;

/// `resource` and `name` become an entry of `include`.
pub(super) fn parse(body: &[u8]) -> Result<RestoreRequest, StatusError> {
    let invalid = |why: String| StatusError::bad_request(format!("invalid restore request: {why}"));
    let mut request: RestoreRequest =
        serde_json::from_slice(body).map_err(|error| invalid(error.to_string()))?;
    if request.wait_seconds.is_some_and(|wait| wait > MAX_WAIT_S) {
        return Err(invalid(format!("waitSeconds must be at most {MAX_WAIT_S}")));
    }
    match (request.resource.take(), request.name.take()) {
        (Some(resource), name @ Some(_)) => request.include.push(RestoreTarget { resource, name }),
        (None, None) => {}
        _ => {
            return Err(StatusError::bad_request(
                "resource and name must be specified together",
            ));
        }
    }
    let (is_undo, has_before) = (request.undo.is_some(), request.before.is_some());
    let problem = if request.objects.is_some() && (is_undo || has_before) {
        "an upload takes neither undo nor before"
    } else if is_undo
        && (has_before || !request.include.is_empty() || request.label_selector.is_some())
    {
        "an undo takes no before, resource, include or labelSelector"
    } else if !is_undo && has_before != request.at.is_empty() {
        "exactly one of at and before is required"
    } else {
        return Ok(request);
    };
    Err(invalid(problem.to_owned()))
}

/// A name that exists neither now nor in the past is a typo, not a restore with nothing to do.
pub(super) fn check_exists(scope: &Scope, then: &Moment, now: &View) -> Result<(), StatusError> {
    for key in scope.roots() {
        if then.get(&key)?.is_none() && now.get(&key).is_none() {
            let (group, plural) = key.resource.rsplit_once('/').unwrap_or(("", &key.resource));
            let mut error = StatusError::not_found(group, plural, &key.name);
            error.message += &format!(", neither now nor at revision {}", then.revision());
            return Err(error);
        }
    }
    Ok(())
}
