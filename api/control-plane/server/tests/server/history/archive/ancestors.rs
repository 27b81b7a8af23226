//! A read of a recovered cluster's archive goes on into its ancestor's.

use super::chains::{Scene, Was};
use super::new_base::{around_a_base, base};
use super::*;
use archive::new_base::When;
use archive::{Chains, Moment, Until, cluster_at};

/// Recovers the archive's newest cluster, and archives the new one beside it.
async fn recover(scene: &Scene) -> StoreSource {
    let (_, store) = scene.restored(None).await.unwrap();
    assert!(store.horizon() > 0);
    let source = StoreSource {
        store,
        segment_bytes: SEGMENT_BYTES,
    };
    write(&scene.archive, &source, None, |_| {}).await.unwrap();
    source
}

/// Loads the cluster's history from the first revision on, and checks that it has `early` and the cluster's own end.
async fn check_whole_history(scene: &Scene, recovered: &Store, early: &Was) {
    let (archive, start) = (&scene.archive, Moment::Revision(0));
    let end = recovered.view();
    let chains = Chains::from_latest_base(archive, end.cluster, start)
        .await
        .unwrap();
    let chains = chains.with_ancestors(archive, start).await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let directory = Arc::new(FileDirectory::open(folder.path()).unwrap());
    let loading = chains.load(
        archive,
        (Moment::End, Until::Moment),
        &*directory,
        "state",
        |_| {},
    );
    let loaded = loading.await.unwrap().1.view;
    assert_eq!(
        (loaded.cluster, loaded.revision, loaded.digest),
        (end.cluster, end.revision, end.digest)
    );

    let store = Store::open(directory, "state", StoreConfig::default()).unwrap();
    store.verify(1..=u64::MAX, |_| {}).unwrap();
    let key = eventstore::Key::new("configmaps", "default", "m");
    let then = store.object_at(&key, early.revision).unwrap().unwrap();
    assert_eq!(then.to_value()["data"]["value"], "early");
}

#[tokio::test(flavor = "multi_thread")]
async fn history_goes_on_into_an_ancestor_that_went_on_differently() {
    let (scene, early, _, _) = around_a_base().await;
    let recovered = recover(&scene).await.store;
    let (ancestor, cluster) = (
        scene.server.replica().view().cluster,
        recovered.view().cluster,
    );
    let stray = scene.write("after the recovery").await;

    // As after a merge, one file has events from both sides of the recovery.
    let folder = scene.folder.path().join("backups");
    std::fs::remove_dir_all(folder.join(ancestor.to_string())).unwrap();
    let source = StoreSource {
        segment_bytes: SEGMENT_BYTES,
        ..scene.source()
    };
    write(&scene.archive, &source, None, |_| {}).await.unwrap();
    assert_eq!(scene.files("events").len(), 1);

    check_whole_history(&scene, &recovered, &early).await;
    for (moment, expected) in [
        (Moment::Revision(early.revision), ancestor),
        (Moment::Time(early.time), ancestor),
        (Moment::Revision(recovered.view().revision), cluster),
        (Moment::Time(stray.time), cluster),
        (Moment::End, cluster),
    ] {
        let found = cluster_at(&scene.archive, cluster, moment).await.unwrap();
        assert_eq!(found, expected, "{moment:?}");
    }
}

/// Each archive ends with a base, so the next one begins with an event that no ancestor has.
#[tokio::test(flavor = "multi_thread")]
async fn history_goes_on_through_two_recoveries() {
    let mut scene = Scene::begin().await;
    let early = scene.write("early").await;
    scene.write("late").await;
    base(&mut scene, When::Now).await.unwrap();

    let parent = recover(&scene).await;
    let end = write(&scene.archive, &parent, None, |_| {}).await.unwrap();
    archive::new_base::write(&scene.archive, &parent, &end, None, When::Now)
        .await
        .unwrap();
    let child = recover(&scene).await.store;

    check_whole_history(&scene, &child, &early).await;
    let found = cluster_at(
        &scene.archive,
        child.view().cluster,
        Moment::Revision(early.revision),
    )
    .await;
    assert_eq!(found.unwrap(), scene.server.replica().view().cluster);
}
