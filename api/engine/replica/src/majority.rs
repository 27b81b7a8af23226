//! Notices that this server reaches no majority, so that clients' requests fail within seconds and not at their deadlines.

use crate::Replica;
use crate::stale::Detector;
use raft::ReadError;
use std::future::pending;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A new request still waits this long, because the majority may have just returned.
const NEW_REQUEST_WAIT: Duration = Duration::from_secs(1);
/// A write that was sent before the loss was noticed waits longer, because giving up leaves its outcome unknown.
pub(crate) const SENT_WRITE_WAIT: Duration = Duration::from_secs(5);
pub(crate) const NO_MAJORITY: &str = "this server reaches no majority of the servers";
pub(crate) const NEXT_STEP: &str = "run 'reckon status' for the next step";

/// True from a read index that no leader confirmed within its deadline of 5 s, until one is confirmed.
pub(crate) type MajorityLost = watch::Sender<bool>;

/// Never returns.
pub async fn run(replica: Replica) {
    let mut detector = Detector::default();
    loop {
        let began = Instant::now();
        let error = replica.node().read_index().await.err();
        let read = error.as_ref().map_or(Ok(began.elapsed()), Err);
        replica.set_staleness(detector.observe(replica.standing(), read));

        let is_lost = matches!(error, Some(ReadError::NoLeader(_)));
        let lost = &replica.0.majority_lost;
        if lost.send_if_modified(|lost| std::mem::replace(lost, is_lost) != is_lost) {
            match error.filter(|_| is_lost) {
                Some(error) => {
                    tracing::warn!(%error, "lost contact with a majority of the servers")
                }
                None => tracing::info!("reached a majority of the servers again"),
            }
        }
        // A failed read retries until its deadline, so without a pause the majority's return is seen at once.
        if !is_lost {
            replica.tick(CHECK_EVERY).await;
        }
    }
}

impl Replica {
    /// Whether no leader has been confirmed to this server for at least 5 s.
    pub fn is_majority_lost(&self) -> bool {
        *self.0.majority_lost.borrow()
    }

    /// False if the majority is lost, and does not return within [`NEW_REQUEST_WAIT`].
    pub(crate) async fn wait_for_majority(&self, deadline: Instant) -> bool {
        if !self.is_majority_lost() {
            return true;
        }
        let mut lost = self.0.majority_lost.subscribe();
        tokio::select! {
            biased;
            _ = lost.wait_for(|lost| !lost) => true,
            () = sleep_until(deadline.min(Instant::now() + NEW_REQUEST_WAIT)) => false,
        }
    }

    /// Resolves once the majority has been lost for `wait`, counted from this call at the earliest.
    pub(crate) async fn majority_lost_for(&self, wait: Duration) {
        let mut lost = self.0.majority_lost.subscribe();
        while lost.wait_for(|lost| *lost).await.is_ok() {
            tokio::select! {
                biased;
                _ = lost.wait_for(|lost| !lost) => {}
                () = sleep(wait) => return,
            }
        }
        pending().await
    }
}
