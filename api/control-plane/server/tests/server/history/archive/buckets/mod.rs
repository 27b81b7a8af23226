//! Archives in an S3 store, through the real client.

mod client;
mod conditions;
mod store;

use std::time::Duration;

use archive::opener::Opener;
use archive::{Archive, Chains, Policy, status, verify};
use serde_json::json;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use crate::harness::{MAPS, Server};

const TICK: Duration = Duration::from_millis(20);

fn start_archiver(server: &Server, opener: Opener) -> AbortOnDropHandle<()> {
    let archiver = super::archiver(server, opener, Policy::default(), TICK);
    AbortOnDropHandle::new(tokio::spawn(archiver))
}

/// Writes an object, and waits until it has been read back from the archive. Returns its revision.
async fn write_and_prove(server: &Server) -> u64 {
    let map = json!({"metadata": {"generateName": "map-"}});
    assert_eq!(server.json("POST", MAPS, map).await.0, 201);
    let revision = server.replica().view().revision;

    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        let found = status(server.replica(), server.archiving()).unwrap_or_default();
        if found.proof().is_ok_and(|proof| proof.revision >= revision) {
            return revision;
        }
        assert!(Instant::now() < deadline, "{found:?}");
        sleep(TICK).await;
    }
}

/// Reads every file, and requires an unbroken history up to the revision.
async fn assert_complete(server: &Server, archive: &Archive, revision: u64) {
    // The requests of a stopped archiver may still be on their way.
    sleep(5 * TICK).await;

    let cluster = server.replica().view().cluster;
    let chains = Chains::of(archive, cluster).await.unwrap();
    let place = tempfile::tempdir().unwrap();
    let report = verify(archive, &chains, place.path(), |_| {})
        .await
        .unwrap();

    assert!(
        report.wrong.is_empty() && report.gaps.is_empty(),
        "{report:?}"
    );
    assert_eq!(report.sound.len(), 1, "{report:?}");
    assert!(report.sound[0].chain.last() >= revision, "{report:?}");
}
