//! Finds out what a restore has written whose answer was lost, by the Audit-Id that the command chose for it.

use std::time::Duration;

use protocol::{ChangePage, RequestOutcome};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::commands::resource::escape;
use crate::rest::{Client, RequestError};

/// A server that is cut off from the others goes on trying a write for this long.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_secs(1);

/// The revisions of the request's events, as soon as it has one. Empty only if it has none after the timeout of a request.
pub async fn revisions(
    client: &Client,
    audit_id: Uuid,
    namespace: &str,
) -> Result<Vec<u64>, RequestError> {
    let path = format!(
        "/reckon/v1/history?id={audit_id}&namespace={}",
        escape(namespace)
    );
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    loop {
        let is_last = Instant::now() >= deadline;
        let outcome = client.read_optional::<RequestOutcome>(&path).await;
        let found = outcome.map(|it| it.map_or_default(|it| it.revisions));
        if is_last || found.as_ref().is_ok_and(|it| !it.is_empty()) {
            return found;
        }

        sleep(PAUSE).await;
    }
}

/// The id by which the restore that wrote this revision is resumed. None if the caller may not read that event.
pub async fn restore_id(
    client: &Client,
    revision: u64,
    namespace: &str,
) -> Result<Option<Uuid>, RequestError> {
    let path = format!(
        "/reckon/v1/changes?since={revision}&until={revision}&unfold=true&limit=1&namespace={}",
        escape(namespace)
    );
    let page: ChangePage = client.read(&path).await?;
    Ok(page.items.first().and_then(|it| it.event.id.parse().ok()))
}
