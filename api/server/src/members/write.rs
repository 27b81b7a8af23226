//! Writes member records and other hidden objects for a request, and reports failures as a `Status`.

use apiserver::response::{propose_error, unavailable};
use eventstore::{Intent, View};
use kinds::error::StatusError;
use replica::membership::record::{self, Record};
use replica::membership::stored::{self, WriteError};
use replica::{Draft, Replica, Request};
use tokio::time::Instant;

/// Proposes what `plan` makes of a linearizable view, and plans again after a conflict. `None` writes nothing.
pub(crate) async fn objects(
    replica: &Replica,
    request: &mut Request,
    deadline: Instant,
    plan: impl FnMut(&View) -> Result<Option<Draft>, StatusError>,
) -> Result<(), StatusError> {
    let written = stored::write(replica, request, deadline, plan).await;
    written.map(drop).map_err(|error| match error {
        WriteError::Plan(error) => error,
        WriteError::Read(error) => unavailable(&error),
        WriteError::Propose(error) => propose_error(error),
        WriteError::Contended => StatusError::too_many_requests(error.to_string(), 1),
    })
}

/// The same for one member's record.
pub(super) async fn member(
    replica: &Replica,
    request: &mut Request,
    intent: Intent,
    deadline: Instant,
    plan: impl FnMut(&View) -> Result<Option<Record>, StatusError>,
) -> Result<(), StatusError> {
    member_among(replica, request, intent, deadline, &[], plan).await
}

/// The same for a plan that depends on the records of `others`: a change to one of them is a conflict too.
pub(super) async fn member_among(
    replica: &Replica,
    request: &mut Request,
    intent: Intent,
    deadline: Instant,
    others: &[u64],
    mut plan: impl FnMut(&View) -> Result<Option<Record>, StatusError>,
) -> Result<(), StatusError> {
    objects(replica, request, deadline, |view| {
        Ok(plan(view)?.map(|record| record::draft(view, intent.clone(), &record, others)))
    })
    .await
}
