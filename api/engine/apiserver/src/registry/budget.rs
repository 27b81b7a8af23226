//! Refuses a client's write to a namespace that is over its budget of history.

use bytesize::ByteSize;
use eventstore::{Actor, View};
use replica::retention::budget;
use replica::{Draft, Replica};
use types::error::StatusError;

/// Clients sleep for all of `Retry-After`, and would otherwise miss that the budget was raised.
const RETRY_AFTER_S_MAX: u64 = 60;

pub(crate) fn check(
    replica: &Replica,
    view: &View,
    actor: &Actor,
    draft: &Draft,
) -> Result<(), StatusError> {
    budget::check(replica, view, actor, draft).map_err(|over| {
        let message = format!(
            "namespace {} has exceeded its history budget of {} an hour; try again in {} s. An administrator can change the budget with \
             'reckon retention set --namespace-budget'",
            over.namespace,
            ByteSize(over.bytes_per_hour),
            over.wait_s
        );
        StatusError::too_many_requests(message, over.wait_s.min(RETRY_AFTER_S_MAX) as u32)
    })
}
