//! Maps the errors of the replica and the store to a Kubernetes `Status`, so that a cause has the same code wherever it arises.

use eventstore::Rejection;
use eventstore_disk::OverBudget;
use eventstore_disk::{ReadError, StoreError};
use replica::{ProposeError, TooLarge, Unavailable};
use types::error::StatusError;

/// What a caller is told to wait before it asks a server again that has no leader.
const NO_LEADER_RETRY_S: u32 = 1;

pub fn propose(error: ProposeError) -> StatusError {
    match error {
        ProposeError::Rejected(rejection) => rejected(rejection),
        ProposeError::TooBusy { retry_after_s } => StatusError::too_many_requests(
            "too many proposals are waiting, please try again later",
            retry_after_s,
        ),
        ProposeError::TooLarge { bytes, limit } => StatusError::too_large(&format!(
            "the change is {bytes} bytes; the limit is {limit}"
        )),
        ProposeError::NoSpace(why) => StatusError::insufficient_storage(why),
        ProposeError::Unavailable(why) => unavailable_for(&why),
        ProposeError::Unknown(id) => StatusError::timeout(
            &format!(
                "the outcome of this request is unknown: it may have been applied, or may still be; check /reckon/v1/history?id={id} (Audit-Id {id})"
            ),
            0,
        ),
    }
}

/// A rejection that reading afresh does not cure.
fn rejected(rejection: Rejection) -> StatusError {
    match rejection {
        Rejection::TooOld { .. } => StatusError::timeout(
            "the request took too long and its outcome is unknown; read the object before you retry",
            0,
        ),
        rejection @ (Rejection::Expectation { .. }
        | Rejection::OtherTerm { .. }
        | Rejection::Fenced { .. }
        | Rejection::NotNow(_)) => unavailable_for(&rejection.to_string()),
    }
}

/// This server serves nobody: asking it again is of no use, and another will answer. `reckon` knows it by the cause's reason.
pub(crate) fn fenced(why: &str) -> StatusError {
    let mut error = StatusError::service_unavailable(why);
    *error.details = serde_json::json!({"causes": [{"reason": "Diverged", "message": why}]});
    error
}

pub fn unavailable(error: &Unavailable) -> StatusError {
    unavailable_for(&error.to_string())
}

pub(crate) fn unavailable_for(why: &str) -> StatusError {
    let mut error = StatusError::service_unavailable(why);
    *error.details = serde_json::json!({"retryAfterSeconds": NO_LEADER_RETRY_S});
    error
}

pub(crate) fn too_large(error: &TooLarge) -> StatusError {
    StatusError::too_large_resource_version(error.asked, error.current)
}

/// Ends the 410 for a pruned moment. It has no real URL, which not every reader of history may see.
pub const BACKUP_HINT: &str = ". To read older history from a backup, use 'reckon history --backup URL', or the same flag of 'reckon diff' and 'reckon export'";

/// For `/at/` and Reckon's own routes. The errors of Kubernetes' lists and watches do not pass through here.
pub fn with_backup_hint(mut error: StatusError) -> StatusError {
    if error.code == 410 && error.message.contains("before the horizon") {
        error.message += BACKUP_HINT;
    }
    error
}

/// What a read of the past runs into.
pub fn past(error: ReadError) -> StatusError {
    match error {
        ReadError::Compacted { asked, horizon } => StatusError::expired(format!(
            "The resourceVersion for the provided request is too old: revision {asked} is before the horizon {horizon}"
        )),
        error @ ReadError::Lost { .. } => StatusError::expired(format!(
            "The resourceVersion for the provided request is too old: {error}"
        )),
        error @ (ReadError::Inside { .. } | ReadError::Ambiguous(_)) => {
            StatusError::bad_request(error.to_string())
        }
        ReadError::FutureRevision { asked, current } => {
            StatusError::too_large_resource_version(asked, current)
        }
        ReadError::Store(error @ StoreError::TooMany { .. }) => {
            StatusError::too_many_requests(error.to_string(), NO_LEADER_RETRY_S)
        }
        ReadError::Store(StoreError::OverBudget(refusal)) => over_budget(refusal),
        // This disk's alone, so that another server is worth asking.
        ReadError::Store(error) if error.is_corrupt() => StatusError::internal(&format!(
            "{error}; run 'reckon status' for repair steps, or retry on another server"
        )),
        ReadError::Store(error) => StatusError::internal(&error.to_string()),
    }
}

pub(crate) fn over_budget(refusal: OverBudget) -> StatusError {
    match refusal {
        OverBudget::Request { .. } => StatusError::bad_request(refusal.to_string()),
        OverBudget::User => StatusError::too_many_requests(
            format!("Too many requests, please try again later: {refusal}"),
            1,
        ),
    }
}
