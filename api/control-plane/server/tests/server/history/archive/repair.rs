//! Archives of which something has gone: it is archived again as far as history has it, and what lay behind it is of use again.

use super::chains::Scene;
use super::merge::{is_whole, with_cold};
use super::*;
use archive::{Written, merge, verify};
use object_store::memory::InMemory;
use std::fs;

/// An archive from the founding on, of an event a file.
async fn archived_anew(scene: &Scene) -> Written {
    let cluster = scene.server.replica().view().cluster.to_string();
    let before = scene.folder.path().join("backups").join(cluster);
    if before.exists() {
        fs::remove_dir_all(before).unwrap();
    }
    let source = StoreSource {
        segment_bytes: 1,
        ..scene.source()
    };
    let written = write(&scene.archive, &source, None, |_| {}).await.unwrap();
    assert!(written.files > 40, "{written:?}");
    written
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_gone_is_archived_again() {
    /// Whether a file goes, by its number and how many there are.
    type Goes = fn(usize, usize) -> bool;
    let mut scene = Scene::begin().await;
    for number in 0..40 {
        scene.write(&number.to_string()).await;
    }
    // What happened; which files go; whether who writes has written them; whether there is something new; how many files that takes at most.
    let rows: [(&str, Goes, bool, bool, u64); 8] = [
        ("nothing", |_, _| false, true, false, 0),
        ("emptied, and idle", |_, _| true, true, false, u64::MAX),
        ("emptied", |_, _| true, true, true, u64::MAX),
        ("put back", |at, of| at + 20 > of, true, true, u64::MAX),
        ("the first lost", |at, _| at == 0, false, false, 1),
        ("one lost", |at, of| at == of / 2, false, true, 2),
        ("two lost", |at, _| at == 10 || at == 30, false, true, 3),
        ("the last left", |at, of| at + 1 < of, false, true, u64::MAX),
    ];
    for (row, goes, knows, news, most_files) in rows {
        let known = archived_anew(&scene).await;
        let files = scene.files("events");
        for (at, file) in files.iter().enumerate() {
            if goes(at, files.len()) {
                fs::remove_file(file).unwrap();
            }
        }
        let mut last = None;
        if news {
            last = Some(scene.write(row).await);
        }
        // Some events a file: what is written again reaches into what is there.
        let source = StoreSource {
            segment_bytes: 4_000,
            ..scene.source()
        };
        let known = knows.then_some(&known);
        let written = write(&scene.archive, &source, known, |_| {}).await.unwrap();
        assert!(written.files <= most_files, "{row}: {written:?}");
        scene.written = vec![written.revision];
        scene.digests = vec![written.digest.to_string()];
        is_whole(&scene, &scene.archive).await;
        if let Some(last) = last {
            scene.restores(None, &last, 0).await;
        }
    }
}

/// History does not go back so far any more: a new base stands in the middle of what is there.
#[tokio::test(flavor = "multi_thread")]
async fn a_base_takes_the_place_of_a_lost_beginning() {
    let mut scene = Scene::begin().await;
    for number in 0..130 {
        scene.write(&number.to_string()).await;
    }
    scene.archive().await;
    compaction::advance_horizons(scene.server.replica(), &SHORT).await;
    let horizon = scene.server.replica().store().horizon();
    assert!(horizon > 0 && horizon < scene.written[0]);
    fs::remove_file(scene.files("events").remove(0)).unwrap();
    scene.refuses(None, &["cannot be restored"]).await;

    let was = scene.write("since").await;
    let before = scene.files("events").len();
    scene.archive().await;
    assert_eq!(scene.files("base").len(), 1);
    assert!(
        scene.files("events").len() <= before + 2,
        "only what is new"
    );
    scene.restores(None, &was, 1).await;
    let (chains, place) = (scene.chains().await, scene.folder.path().join("verified"));
    let report = verify(&scene.archive, &chains, &place, |_| {}).await;
    let report = report.unwrap();
    let [sound] = &report.sound[..] else {
        panic!("{report:?}");
    };
    assert_eq!(sound.events, sound.chain.events());
}

/// What it had is written beside it, once, and it harms nobody: neither who reads, nor who makes few long files of many small ones.
#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_file_in_the_way() {
    let mut scene = Scene::begin().await;
    let cluster = scene.server.replica().view().cluster;
    for number in 0..40 {
        scene.write(&number.to_string()).await;
    }
    archived_anew(&scene).await;
    // One of the writes above. The default objects come in no fixed order, and their largest file is too large to be merged with small ones.
    let another = fs::read(scene.files("events").iter().nth_back(30).unwrap()).unwrap();
    // What is there instead; how many files come behind it.
    let rows: [(&str, &[u8], usize); 4] = [
        ("nothing", b"", 20),
        ("nothing at the end", b"", 0),
        ("no segment", b"no segment", 20),
        ("another segment", &another, 20),
    ];
    for (row, content, behind) in rows {
        archived_anew(&scene).await;
        let mut files = scene.files("events");
        files.truncate(files.len() - behind);
        let damaged = files.pop().unwrap();
        fs::write(&damaged, content).unwrap();
        let begins = damaged.to_string_lossy().into_owned();
        for many in 1..=2 {
            scene.archive().await;
            is_whole(&scene, &scene.archive).await;
            let again = write(&scene.archive, &scene.source(), None, |_| {}).await;
            assert_eq!(again.unwrap().files, 0, "{row}");
            let needless = scene.chains().await.needless;
            let said: Vec<String> = needless.iter().map(ToString::to_string).collect();
            let removable = said.iter().filter(|said| said.ends_with("can be removed"));
            assert_eq!(removable.count(), many, "{row}: {said:?}");
            // What was written beside it is damaged too.
            if many == 1 {
                let files = scene.files("events").into_iter();
                let mut here = files.filter(|file| file.to_string_lossy().starts_with(&begins));
                fs::write(here.nth(1).unwrap(), "").unwrap();
            }
        }
        let (mut before, mut merges) = (Vec::new(), 0);
        let many = scene.files("events").len();
        while before != scene.files("events") {
            before = scene.files("events");
            merge(&scene.archive, cluster, None).await.unwrap();
            merges += 1;
            assert!(merges < 5, "{row}: it comes to no end");
        }
        assert!(3 * before.len() < 2 * many, "{row}: {before:?}");
        is_whole(&scene, &scene.archive).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_file_that_cannot_be_read() {
    let mut scene = Scene::begin().await;
    let store = Arc::new(InMemory::new());
    scene.archive = Archive::in_store("memory:///", store.clone());
    for number in 0..4 {
        scene.write(&number.to_string()).await;
        scene.archive().await;
    }
    let cluster = scene.server.replica().view().cluster;
    let contents = scene.archive.contents(cluster).await.unwrap();
    let (_, old) = contents.segments.first_key_value().unwrap();
    let archive = with_cold(&store, old.name.clone());
    let was = scene.write("since").await;
    let written = write(&archive, &scene.source(), None, |_| {}).await;
    let written = written.unwrap();
    assert!(written.revision >= was.revision && written.files < 4);
    let why = written.unchecked.clone().unwrap_or_default();
    assert!(why.contains("cold storage"), "{why}");
    // That is told once.
    let again = write(&archive, &scene.source(), Some(&written), |_| {}).await;
    let again = again.unwrap();
    assert_eq!((again.files, again.unchecked), (0, None));
    scene.written.push(written.revision);
    scene.digests.push(written.digest.to_string());
    is_whole(&scene, &scene.archive).await;
}
