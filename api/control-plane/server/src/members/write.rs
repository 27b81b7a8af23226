//! Writes member records for a request, and reports failures as a `Status`.

use apiserver::server_write;
use eventstore::{Intent, View};
use replica::membership::record::{self, Record};
use replica::{Replica, Request};
use tokio::time::Instant;
use types::error::StatusError;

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
    server_write::hidden(replica, request, deadline, |view| {
        Ok(plan(view)?.map(|record| record::draft(view, intent.clone(), &record, others)))
    })
    .await
}
