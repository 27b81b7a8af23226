//! Archives that get a new base: what a restore then reads, and which history it has.

use super::chains::{Scene, Was};
use super::*;
use archive::holes;
use archive::new_base::{self, When};
use archive::{Chains, Moment, verify};
use eventstore::{Digest, encode};
use eventstore_disk::backup::{Base, BaseHead};
use replay::{Request, of_backup};
use std::fs;

/// Archives what is new, then writes a base if one is due. Returns its revision.
pub async fn base(scene: &mut Scene, when: When) -> Option<u64> {
    let source = scene.source();
    let end = write(&scene.archive, &source, None, |_| {}).await.unwrap();
    let hold = source.store.view().retention.floor();
    let written = new_base::write(&scene.archive, &source, &end, hold, when).await;
    written.unwrap().map(|base| base.revision)
}

/// A moment before a base, the base's revision, and a moment after it.
pub async fn around_a_base() -> (Scene, Was, u64, Was) {
    let mut scene = Scene::begin().await;
    let early = scene.write("early").await;
    for number in 0..10 {
        scene.write(&number.to_string()).await;
    }
    let revision = base(&mut scene, When::Now).await.unwrap();
    let late = scene.write("late").await;
    scene.write("last").await;
    scene.archive().await;
    (scene, early, revision, late)
}

pub async fn wrong(scene: &Scene) -> Vec<String> {
    let (chains, place) = (scene.chains().await, scene.folder.path().join("verified"));
    let report = verify(&scene.archive, &chains, &place, |_| {}).await;
    report.unwrap().wrong
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_reads_no_event_file_before_the_newest_base() {
    let (scene, early, base, late) = around_a_base().await;
    assert_eq!(wrong(&scene).await, [""; 0]);
    for (was, expected_base) in [(&early, None), (&late, Some(base))] {
        for at in [was.revision.to_string(), was.time.milli()] {
            scene.restores(Some(&at), was, 0).await;
            let (made, store) = scene.restored(Some(&at)).await.unwrap();
            assert_eq!(made.base, expected_base, "{at}");
            assert_eq!(store.horizon(), expected_base.map_or(0, |base| base + 1));
        }
    }
    let mut options = RestoreOptions {
        cluster: None,
        at: None,
        gap: 10,
        user: "tester".to_owned(),
        keep_workloads: false,
        full_history: true,
        secrets: Default::default(),
        ..RestoreOptions::default()
    };
    let place = |name: &str| scene.folder.path().join(name);
    let full = restore(&scene.archive, &place("full"), &options, |_, _| {}).await;
    let full = full.unwrap();
    assert_eq!(full.base, None);

    // Reading any part of these files is now noticed as a defect.
    let files = scene.files("events").into_iter();
    let first = |path: &std::path::PathBuf| -> u64 {
        path.file_name().unwrap().to_str().unwrap().parse().unwrap()
    };
    let earlier: Vec<_> = files.filter(|path| first(path) <= base).collect();
    assert!(earlier.len() > 2, "{earlier:?}");
    for path in &earlier {
        fs::write(path, "unreadable").unwrap();
    }
    // The last one is redundant if it has only the base's own event, which depends on the events' sizes.
    let whole = scene.chains().await;
    let in_base = |path: &&std::path::PathBuf| first(path) >= whole.all[0].first();
    let redundant = earlier.iter().filter(in_base).count();
    assert_eq!(
        (whole.wrong.len(), whole.needless.len()),
        (earlier.len() - redundant, redundant)
    );
    let chains = Chains::from_latest_base(&scene.archive, full.before, Moment::End).await;
    assert_eq!(chains.unwrap().wrong.len(), 0);
    options.full_history = false;
    let quick = restore(&scene.archive, &place("quick"), &options, |_, _| {}).await;
    let quick = quick.unwrap();
    assert_eq!(
        (quick.base, &quick.before_digest, quick.objects),
        (Some(base), &full.before_digest, full.objects)
    );
    assert!(quick.events_loaded + 10 < full.events_loaded, "{quick:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_base_is_due_when_the_events_outweigh_the_last() {
    let mut scene = Scene::begin().await;
    assert_eq!(base(&mut scene, When::Due(1 << 20)).await, None);
    let first = base(&mut scene, When::Due(1)).await.unwrap();
    scene.write("one").await;
    assert_eq!(base(&mut scene, When::Due(1)).await, None);
    // Enough to outweigh a base that has the default roles.
    for number in 0..900 {
        scene.write(&number.to_string()).await;
    }
    assert!(base(&mut scene, When::Due(1)).await > Some(first));

    // The leader, on an archive that is up to date.
    let mut scene = Scene::begin().await;
    scene.archive().await;
    let policy = Policy {
        base_bytes: 1,
        ..Policy::default()
    };
    let has_base = async || !scene.chains().await.spare.is_empty();
    archive_until(&scene.server, &scene.archive, policy, has_base).await;
    // Its end then: with or without the event that records the archive's identity.
    let ends = [scene.written[0], scene.server.replica().view().revision];
    assert!(ends.contains(&scene.chains().await.spare[0].revision()));
}

#[tokio::test(flavor = "multi_thread")]
async fn held_history_is_restored() {
    let (mut scene, early, first_base, late) = around_a_base().await;
    let hold = async |scene: &Scene, name: &str, at: u64| {
        let hold = json!({"name": name, "at": at.to_string()});
        let (code, answer) = scene.server.json("POST", "/reckon/v1/holds", hold).await;
        assert!(code < 300, "{answer}");
    };
    hold(&scene, "late", late.revision).await;
    assert_eq!(base(&mut scene, When::Now).await, Some(late.revision));
    assert!(late.revision > first_base);
    let (made, store) = scene.restored(None).await.unwrap();
    assert_eq!(made.base, Some(late.revision));
    assert_eq!(store.view().retention.holds().count(), 1);

    hold(&scene, "early", early.revision).await;
    assert_eq!(base(&mut scene, When::Now).await, None);
    let (made, store) = scene.restored(None).await.unwrap();
    assert_eq!((made.base, store.horizon()), (None, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_base_is_bypassed_and_a_hole_before_it_is_filled() {
    let (scene, early, _, late) = around_a_base().await;
    for file in &scene.files("events")[..2] {
        fs::remove_file(file).unwrap();
    }
    assert!(
        scene
            .restored(Some(&early.revision.to_string()))
            .await
            .is_err()
    );
    let filled = holes::fill(&scene.archive, &scene.source(), 0).await;
    assert!(filled.unwrap().files > 0);
    assert_eq!(wrong(&scene).await, [""; 0]);
    scene
        .restores(Some(&early.revision.to_string()), &early, 0)
        .await;

    let page = scene.files("base").remove(0);
    let mut bytes = fs::read(&page).unwrap();
    assert!(!Base::read(&bytes).unwrap().objects.is_empty());
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&page, bytes).unwrap();
    assert!(wrong(&scene).await[0].contains("checksum"));
    let at = late.revision.to_string();
    scene.restores(Some(&at), &late, 0).await;
    assert_eq!(scene.restored(Some(&at)).await.unwrap().0.base, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_loads_from_the_base_before_its_start() {
    let (mut scene, early, _, _) = around_a_base().await;
    // A replay's base is at least this many revisions before its start.
    for number in 0..1_000 {
        let patch = json!({"data": {"number": number.to_string()}});
        let path = format!("{MAPS}/often");
        assert_eq!(scene.server.json("PATCH", &path, patch).await.0, 200);
    }
    let late = scene.write("later").await;
    let source = StoreSource {
        segment_bytes: SEGMENT_BYTES,
        ..scene.source()
    };
    write(&scene.archive, &source, None, |_| {}).await.unwrap();
    scene.archive().await;
    let all_bytes = scene.chains().await.all[0].bytes();
    for (row, (from, full_history, loads_all)) in [
        (None, false, true),
        (Some(early.revision), false, true),
        (Some(late.revision), false, false),
        (Some(late.revision), true, true),
    ]
    .into_iter()
    .enumerate()
    {
        let request = Request {
            from: from.map(|from| from.to_string()),
            ..Request::default()
        };
        let (folder, total) = (
            scene.folder.path().join(row.to_string()),
            std::cell::Cell::new(0),
        );
        let told = |progress: archive::Progress| total.set(progress.total);
        let replay = of_backup(&scene.archive, None, &request, full_history, &folder, told).await;
        assert!(replay.is_ok(), "{row}");
        assert_eq!(total.get() == all_bytes, loads_all, "{row}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_and_expire_find_a_base_whose_objects_are_of_another_revision() {
    let (scene, _, _, late) = around_a_base().await;
    let page = scene.files("base").remove(0);
    let sound = fs::read(&page).unwrap();
    let other = scene
        .source()
        .store
        .base_page(Some(Continue::at(late.revision)));
    let (other_head, other) = other.unwrap().unwrap();
    // A file is a type line, the header's length, the header, the objects and a checksum.
    let header = |head: &BaseHead| encode(&(head, &head.omissions, &head.settings));
    let objects_start = |head: &BaseHead| "reckon base 2\n".len() + 4 + header(head).len();
    let mut head = Base::read_head(&sound).unwrap();
    head.objects = other_head.objects;
    let header = header(&head);
    let length = (header.len() as u32).to_be_bytes();
    let objects = &other[objects_start(&other_head)..other.len() - 32];
    let content = [b"reckon base 2\n", &length[..], &header, objects].concat();
    // `chain` is the SHA-256 of its two parts.
    let (start, rest) = content.split_first_chunk().unwrap();
    let sum = Digest(*start).chain(rest);
    fs::write(&page, [&content[..], &sum.0].concat()).unwrap();
    let refused = super::expire::plan(&scene, 0)
        .await
        .unwrap_err()
        .to_string();
    assert!(
        refused.contains("the history before it differ in"),
        "{refused}"
    );
    let said = wrong(&scene).await;
    assert!(
        said.len() == 1 && said[0].contains("the segments before it differ in"),
        "{said:?}"
    );
}
