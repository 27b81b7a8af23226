//! Expiry: which base the archive then begins with, what stops it, and what readers and writers make of the result.

use super::chains::Scene;
use super::merge::{Unstored, stopping, with_unstored_writes};
use super::new_base::{around_a_base, base, wrong};
use super::*;
use archive::expire::Plan;
use archive::new_base::When;
use archive::{holes, merge};
use object_store::memory::InMemory;
use std::fs;

pub async fn plan(scene: &Scene, retention_s: u64) -> Result<Plan, ArchiveError> {
    let cluster = scene.server.replica().view().cluster;
    Plan::new(&scene.archive, cluster, retention_s).await
}

/// Returns the base before which files were deleted.
async fn expire(scene: &Scene, retention_s: u64) -> Option<u64> {
    let plan = plan(scene, retention_s).await.unwrap();
    plan.execute(&scene.archive).await.unwrap();
    plan.base.map(|(revision, _)| revision)
}

/// As `reckon backup create` and the leader's check do. Returns how many files were written.
async fn repair(scene: &Scene) -> u64 {
    let source = scene.source();
    let appended = write(&scene.archive, &source, None, |_| {}).await.unwrap();
    let filled = holes::fill(&scene.archive, &source, 0).await.unwrap();
    appended.files + filled.files
}

#[tokio::test(flavor = "multi_thread")]
async fn age_counts_from_the_newest_archived_event() {
    let (mut scene, early, first, late) = around_a_base().await;
    let chains = scene.chains().await;
    let age_ms = chains.latest.ms() - chains.spare[0].head.beginning.clock.ms();
    let retention_s = age_ms as u64 / 1_000 + 1;
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    assert_eq!(expire(&scene, retention_s).await, None);
    scene.write("a second later").await;
    let second = base(&mut scene, When::Now).await;
    scene.archive().await;
    assert_eq!(expire(&scene, u64::MAX).await, None);
    assert_eq!(expire(&scene, retention_s).await, Some(first));
    scene.restores(Some(&late.time.milli()), &late, 1).await;
    scene
        .refuses(
            Some(&early.revision.to_string()),
            &["the archive begins at"],
        )
        .await;

    assert_eq!(expire(&scene, 0).await, second);
    assert_eq!(expire(&scene, 0).await, None);
    assert_eq!(
        ["base", "events", "expired"].map(|kind| scene.files(kind).len()),
        [1, 0, 1]
    );
    let last = scene.write("after the only base").await;
    scene.archive().await;
    scene.restores(None, &last, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_interruption_leaves_a_sound_archive() {
    let (mut scene, whole) = (Scene::begin().await, Arc::new(InMemory::new()));
    (scene.archive, _) = stopping(&whole, usize::MAX);
    base(&mut scene, When::Now).await;
    let (first, mut newest) = (expire(&scene, 0).await.unwrap(), 0);
    for number in 0..3 {
        scene.write(&number.to_string()).await;
        newest = base(&mut scene, When::Now).await.unwrap();
    }
    let last = scene.write("last").await;
    scene.archive().await;
    let planned = plan(&scene, 0).await.unwrap();
    assert!(planned.files.len() >= 6, "{planned:?}");
    // The new mark is written, and the old one deleted.
    let steps = planned.files.len() + 2;
    for allowed in 0..=steps {
        let copy = Arc::new(whole.fork());
        let result = planned.execute(&stopping(&copy, allowed).0).await;
        assert_eq!(result.is_ok(), allowed == steps, "{allowed}");
        (scene.archive, _) = stopping(&copy, usize::MAX);
        let chains = scene.chains().await;
        let begins = if allowed == 0 { first } else { newest };
        assert_eq!((chains.expired, chains.all.len()), (begins, 1));
        assert_eq!(wrong(&scene).await, [""; 0], "{allowed}");
        scene.restores(None, &last, 0).await;
        assert_eq!(repair(&scene).await, 0, "{allowed}");
        // Once the mark is there, any retention finishes the work.
        expire(&scene, if allowed == 0 { 0 } else { u64::MAX }).await;
        let left = scene.archive.contents(chains.cluster).await.unwrap();
        assert_eq!((left.bases.len(), left.segments.len()), (1, 1), "{allowed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn held_history_stays_until_it_is_released() {
    let (mut scene, _, first, late) = around_a_base().await;
    let second = base(&mut scene, When::Now).await;
    let hold = json!({"name": "audit", "at": late.revision.to_string()});
    assert_eq!(
        scene.server.json("POST", "/reckon/v1/holds", hold).await.0,
        201
    );
    let policy = Policy {
        retention_s: Some(0),
        ..Policy::default()
    };
    let has_expired = async || scene.chains().await.expired > 0;
    archive_until(&scene.server, &scene.archive, policy, has_expired).await;
    assert_eq!(scene.chains().await.expired, first);

    scene.archive().await;
    let held = plan(&scene, 0).await.unwrap();
    assert_eq!(
        (held.base, held.hold),
        (None, Some(("audit".into(), late.revision)))
    );
    assert_eq!(scene.restored(None).await.unwrap().1.horizon(), first + 1);
    assert_eq!(
        scene
            .server
            .json("DELETE", "/reckon/v1/holds/audit", json!({}))
            .await
            .0,
        200
    );
    scene.archive().await;
    assert_eq!(expire(&scene, 0).await, second);
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_or_a_lost_mark_stops_an_expiry() {
    let (mut scene, ..) = around_a_base().await;
    for (kind, expected) in [("base", "checksum"), ("events", "holds are unknown")] {
        let file = scene.files(kind).pop().unwrap();
        let sound = fs::read(&file).unwrap();
        let mut damaged = sound.clone();
        *damaged.last_mut().unwrap() ^= 1;
        fs::write(&file, damaged).unwrap();
        let error = plan(&scene, 0).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        fs::write(&file, sound).unwrap();
    }
    let unstored = Arc::new(Unstored::default());
    scene.archive = with_unstored_writes(unstored.clone());
    base(&mut scene, When::Now).await;
    unstored.lost.store(1, Ordering::Relaxed);
    let result = plan(&scene, 0).await.unwrap().execute(&scene.archive).await;
    assert!(
        result
            .unwrap_err()
            .to_string()
            .contains("cannot be read back")
    );
    assert_eq!(scene.chains().await.all[0].first(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_files_are_still_reported_and_replaced() {
    let (mut scene, _, first, late) = around_a_base().await;
    assert_eq!(expire(&scene, 0).await, Some(first));
    scene.write("more").await;
    scene.archive().await;
    for has_later_base in [false, true] {
        if has_later_base {
            base(&mut scene, When::Now).await.unwrap();
        }
        for kind in ["base", "events"] {
            // A file that is missing at the very end cannot be noticed.
            scene.write(kind).await;
            scene.archive().await;
            fs::remove_file(&scene.files(kind)[0]).unwrap();
            let said = wrong(&scene).await.join("\n");
            assert!(said.contains("missing"), "{kind}: {said}");
            assert!(repair(&scene).await > 0);
            assert_eq!(wrong(&scene).await, [""; 0], "{kind}");
            assert_eq!(plan(&scene, u64::MAX).await.unwrap().files, []);
            scene
                .restores(
                    Some(&late.revision.to_string()),
                    &late,
                    scene.written.len() - 1,
                )
                .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn other_writers_may_merge_append_and_expire_meanwhile() {
    let (mut scene, ..) = around_a_base().await;
    let overtaken = plan(&scene, 0).await.unwrap();
    let second = base(&mut scene, When::Now).await.unwrap();
    let planned = plan(&scene, 0).await.unwrap();
    let kept = scene.write("kept").await;
    for number in 0..12 {
        scene.write(&number.to_string()).await;
        scene.archive().await;
    }
    let cluster = scene.server.replica().view().cluster;
    merge(&scene.archive, cluster, None).await.unwrap();
    planned.execute(&scene.archive).await.unwrap();
    overtaken.execute(&scene.archive).await.unwrap();
    expire(&scene, 0).await;
    let chains = scene.chains().await;
    assert_eq!(chains.expired, second);
    assert!(
        chains.all[0].segments[0].1.first <= second,
        "a merged file spans the base"
    );
    assert_eq!(wrong(&scene).await, [""; 0]);
    scene
        .restores(Some(&kept.revision.to_string()), &kept, 12)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ancestor_and_its_descendant_expire_separately() {
    let (scene, _, first, _) = around_a_base().await;
    let (made, store) = scene.restored(None).await.unwrap();
    let source = StoreSource {
        store,
        segment_bytes: SEGMENT_BYTES,
    };
    let end = write(&scene.archive, &source, None, |_| {}).await.unwrap();
    archive::new_base::write(&scene.archive, &source, &end, None, When::Now)
        .await
        .unwrap();
    let files = scene.files("events");
    let planned = Plan::new(&scene.archive, made.cluster, 0).await.unwrap();
    assert_eq!(planned.base.unwrap().0, end.revision);
    planned.execute(&scene.archive).await.unwrap();
    assert_eq!(scene.files("events"), files);
    assert_eq!(expire(&scene, 0).await, Some(first));
    let (again, store) = scene.restored(None).await.unwrap();
    assert_eq!(
        (again.before, maps(&store)),
        (made.cluster, maps(&source.store))
    );
}
