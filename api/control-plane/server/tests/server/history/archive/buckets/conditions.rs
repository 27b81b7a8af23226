//! Stores that enforce, ignore or lack conditional writes: each keeps every file, and only the last two get a warning.

use archive::write::write;
use archive::{Archive, StoreSource, status};
use object_store::path::Path;

use super::store::{Condition, Store, URL};
use super::{assert_complete, start_archiver, write_and_prove};
use crate::harness::{Server, server};

const IGNORED: &str = "the archive's store ignores the condition of conditional writes";
const UNSUPPORTED: &str = "the archive's store takes no conditional writes";

/// The first clause of each warning about conditional writes in the server's status.
async fn warnings(server: &Server) -> Vec<String> {
    let (_, status) = server.get("/reckon/v1/status").await;
    assert!(status["recovery"].is_object(), "{status}");

    let all = status["recovery"]["warnings"]
        .as_array()
        .into_iter()
        .flatten();
    let messages = all.map(|it| it["message"].as_str().unwrap());
    let found = messages.filter(|it| it.contains("conditional writes"));
    Vec::from_iter(found.map(|it| it.split(',').next().unwrap().to_owned()))
}

async fn assert_no_overwrite(store: &Store, archive: &Archive) {
    let name = Path::from("other/file");
    assert!(archive.put_new(&name, "first".into()).await.unwrap());
    assert!(!archive.put_new(&name, "second".into()).await.unwrap());

    let state = store.state();
    assert_eq!(state.bucket.files["other/file"], "first");
    assert!(state.overwritten.is_empty(), "{:?}", state.overwritten);
}

/// Returns the store.
async fn archives_completely(condition: Condition, expected_warnings: &[&str]) -> Store {
    let (server, store) = (server().await, Store::start(condition).await);
    let opener = store.opener();
    let archiver = start_archiver(&server, opener.clone());
    let mut revision = 0;
    for _ in 0..4 {
        revision = write_and_prove(&server).await;
    }

    assert_eq!(warnings(&server).await, expected_warnings);
    let found = status(server.replica(), server.archiving()).unwrap();
    assert_eq!(found.failures, 0, "{found:?}");
    assert_eq!(store.state().issued, 1);

    drop(archiver);
    let archive = opener.archive().await.unwrap();
    assert_no_overwrite(&store, &archive).await;
    assert_complete(&server, &archive, revision).await;
    store
}

#[tokio::test(flavor = "multi_thread")]
async fn a_healthy_store_is_probed_once_and_then_relied_on() {
    let store = archives_completely(Condition::Enforced, &[]).await;

    let repeated = store.state().repeated_writes.clone();
    let probes = repeated.iter().filter(|name| name.contains("/owner/"));
    assert_eq!(probes.count(), 1, "{repeated:?}");
    // This write was sent, and not held back by a check.
    assert!(repeated.contains(&"other/file".to_owned()), "{repeated:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_ignores_the_condition_is_noticed() {
    archives_completely(Condition::Ignored, &[IGNORED]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_without_conditional_writes_needs_no_setting() {
    archives_completely(Condition::NotImplemented, &[UNSUPPORTED]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_probe_stops_nothing_and_proves_nothing() {
    let store = archives_completely(Condition::Forbidden, &[]).await;

    let repeated = store.state().repeated_writes.clone();
    assert!(!repeated.contains(&"other/file".to_owned()), "{repeated:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_warning_ends_when_the_store_gains_conditional_writes() {
    let (server, store) = (server().await, Store::start(Condition::Ignored).await);
    let opener = store.opener();
    let first = start_archiver(&server, opener.clone());
    write_and_prove(&server).await;
    assert_eq!(warnings(&server).await, [IGNORED]);

    // A new archiver lists the marker at once, and a running one after ten minutes.
    first.abort();
    assert!(first.await.unwrap_err().is_cancelled());
    store.state().condition = Condition::Enforced;
    let _second = start_archiver(&server, opener);
    for _ in 0..2 {
        write_and_prove(&server).await;
    }

    assert_eq!(warnings(&server).await, [""; 0]);
}

/// As `reckon backup create` writes: without a claim, and so without a probe.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_overwrites_nothing_in_any_store() {
    let server = server().await;
    let source = StoreSource {
        store: server.replica().store().clone(),
        segment_bytes: 20_000,
    };

    for (condition, setting, warns) in [
        (Condition::Enforced, "etag", false),
        (Condition::Enforced, "disabled", true),
        (Condition::Ignored, "etag", false),
        (Condition::NotImplemented, "etag", true),
    ] {
        let store = Store::start(condition).await;
        let mut environment = store.environment();
        environment.push(("AWS_CONDITIONAL_PUT".into(), setting.into()));
        let archive = Archive::open_with(URL, environment).unwrap();
        let written = write(&archive, &source, None, |_| {}).await.unwrap();

        let warning = archive.conditional_writes_warning();
        assert_eq!(warning.is_some(), warns, "{condition:?}, {setting}");
        assert_no_overwrite(&store, &archive).await;
        assert_complete(&server, &archive, written.revision).await;
    }
}
