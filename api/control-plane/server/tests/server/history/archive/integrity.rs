//! Back-off of the archive integrity check.

use crate::harness::server;
use history::archive::ArchiveError;
use history::archive::integrity::{INTERVAL, run_every};
use history::archive::opener::Opener;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::timeout;

#[tokio::test(start_paused = true)]
async fn what_cannot_be_read_is_looked_at_less_and_less_often() {
    let (server, looks) = (server().await, Arc::<AtomicUsize>::default());
    let count = looks.clone();
    let opener = Opener::of(move || {
        count.fetch_add(1, Ordering::Relaxed);
        Err(ArchiveError::Refused("refused".to_owned()))
    });
    let (often, severed) = (Duration::from_millis(10), AtomicBool::new(false));
    let looking = run_every(often, INTERVAL, server.replica(), opener, &severed);
    assert!(timeout(Duration::from_secs(2), looking).await.is_err());
    // 10, 20, 60, 220 and 860 ms after it began.
    let looks = looks.load(Ordering::Relaxed);
    assert!((2..=8).contains(&looks), "{looks}");
}
