//! The query parameters that the audit endpoints share.

use apiserver::filters::own_routes::{GROUP, HISTORY};
use apiserver::request::RequestContext;
use encoding::go::go_quote;
use eventstore::Key;
use kinds::kind::Kind;
use types::error::StatusError;

/// The kind that the query's `resource` names.
pub(super) fn kind(call: &RequestContext) -> Result<&Kind, StatusError> {
    let resource = call.query.text("resource");
    call.catalog
        .by_resource(resource)
        .or_else(|| call.catalog.by_word(resource))
        .ok_or_else(|| {
            StatusError::bad_request(format!(
                "unknown resource {resource:?}; use a name such as apps/deployments"
            ))
        })
}

/// The object that `resource`, `namespace` and `name` of the query name.
pub fn named(call: &RequestContext) -> Result<(&Kind, Key), StatusError> {
    let kind = kind(call)?;
    Ok((kind, key_of(call, kind)?))
}

/// The object of a kind that `namespace` and `name` of the query name.
pub(super) fn key_of(call: &RequestContext, kind: &Kind) -> Result<Key, StatusError> {
    let name = call.query.text("name");
    if name.is_empty() {
        return Err(StatusError::bad_request(
            "name is required, as in resource=apps/deployments&namespace=default&name=web",
        ));
    }
    let namespace = match call.query.text("namespace") {
        _ if !kind.namespaced => "",
        "" => "default",
        namespace => namespace,
    };
    Ok(Key::new(kind.resource(), namespace, name))
}

/// Refuses to say that nothing ever happened to an object where history does not reach back to the first event.
pub fn before_horizon(call: &RequestContext, key: &Key) -> Result<(), StatusError> {
    match call.replica().view().retention.horizon_of(&key.resource) {
        0 => Ok(()),
        horizon => Err(StatusError::expired(format!(
            "no changes are retained: this object's history, if any, lies before the horizon {horizon}"
        ))),
    }
}

/// 403 for a revision whose event changed nothing that the caller sees.
pub fn unseen_revision(call: &RequestContext, revision: u64) -> StatusError {
    let user = go_quote(&call.user.name);
    let text = format!("User {user} cannot read any object that revision {revision} changed");
    StatusError::forbidden(GROUP, HISTORY, "", &text)
}

/// A number of the query that is no sign and no fraction.
pub fn number(call: &RequestContext, name: &str) -> Result<Option<u64>, StatusError> {
    match call.query.text(name) {
        "" => Ok(None),
        text => text.parse().map(Some).map_err(|_| {
            StatusError::bad_request(format!("{name} must be a number, not {text:?}"))
        }),
    }
}

/// Such a number is a mistake, and usually a date.
pub fn check_not_far_ahead(revision: u64, current: u64) -> Result<(), StatusError> {
    if revision.saturating_sub(current) <= apiserver::registry::read_at::AHEAD_MAX {
        return Ok(());
    }
    Err(StatusError::bad_request(format!(
        "revision {revision} is in the future; the current revision is {current}. If you meant a date, write it as in 2026-11-21"
    )))
}
