//! Runs the continuous archive that the settings name, and starts it again when they change.

use super::InForce;
use crate::Config;
use archive::recovery_key::Keeper;
use archive::{Policy, SharedStatus};
use replica::Replica;
use settings::Section;
use settings::table::{ARCHIVE, ARCHIVE_RETENTION};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
/// An aborted action may still be running on another thread, and would report on the former archive.
const ABORT_WAIT: Duration = Duration::from_millis(100);

/// Never returns.
pub(crate) async fn run(
    in_force: InForce,
    replica: Replica,
    config: Config,
    status: SharedStatus,
    keeper: Option<Arc<Keeper>>,
) {
    let mut values = in_force.values();
    archive::reset_status(&status, values.text(&ARCHIVE).as_deref());
    loop {
        let archiving = async {
            let Some(url) = values.text(&ARCHIVE) else {
                return pending().await;
            };
            let policy = Policy {
                retention_s: values.limit_s(&ARCHIVE_RETENTION),
                ..config.archive_policy
            };
            let store = config.archive_store.clone();
            archive::archiver::run(
                replica.clone(),
                url,
                store,
                policy,
                status.clone(),
                keeper.clone(),
            )
            .await;
        };
        let next = tokio::select! {
            biased;
            next = in_force.changed(&values, |it| it.in_sections(&[Section::Archive])) => next,
            () = archiving => unreachable!("the archiver never returns"),
        };

        sleep(ABORT_WAIT).await;
        if next.get(&ARCHIVE) != values.get(&ARCHIVE) {
            if values.has(&ARCHIVE) {
                release(&replica, &status).await;
            }
            archive::reset_status(&status, next.text(&ARCHIVE).as_deref());
        }
        values = next;
    }
}

/// So that the next writer of that archive need not wait.
pub(crate) async fn release(replica: &Replica, status: &SharedStatus) {
    let released = timeout(
        RELEASE_TIMEOUT,
        archive::archiver::owner::release(replica, status),
    )
    .await;
    if !matches!(released, Ok(Ok(()))) {
        tracing::warn!(
            "failed to release the archive; the next start waits for its ownership to expire"
        );
    }
}
