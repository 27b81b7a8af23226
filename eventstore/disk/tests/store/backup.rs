//! Loading a backup reproduces its database. Corrupt or missing files, and files of another history, are refused.

use crate::builders::*;
use crate::folder::{TestStore, directory, faulty};
use eventstore::{Command, Horizons, Key, Proposal, Text};
use eventstore_disk::backup::{Base, FileError, LoadError, Loader, Merge, Omissions, Segment};
use eventstore_disk::{ReadError, Store, StoreConfig, WatchRequest};
use seams::Directory;
use std::sync::Arc;

/// The files of a backup, in order.
#[derive(Clone, Default)]
pub struct Files {
    pub base: Vec<Vec<u8>>,
    pub segments: Vec<Vec<u8>>,
}

impl Files {
    /// Backs up the store's whole retained history.
    pub fn of(store: &Store, max_bytes: usize) -> Self {
        let mut files = Self::default();
        let mut from = None;
        while let Some((head, page)) = store.base_page(from).unwrap() {
            assert_eq!(Base::read_head(&page).unwrap(), head);
            files.base.push(page);
            from = head.next;
            if from.is_none() {
                break;
            }
        }
        files.extend(store, max_bytes);
        files
    }

    /// Adds segments for the events since the last file.
    pub fn extend(&mut self, store: &Store, max_bytes: usize) {
        let base = self.base.first().map(|page| Base::read(page).unwrap().head);
        let last = self
            .segments
            .last()
            .map(|file| Segment::read(file).unwrap().head.last);
        let mut after = last
            .or(base.map(|head| head.beginning.revision))
            .unwrap_or(0);
        while let Some((head, file)) = store.segment_after(after, max_bytes).unwrap() {
            assert_eq!(Segment::read_head(&file).unwrap(), head);
            after = head.last;
            self.segments.push(file);
        }
        assert_eq!(after, store.view().revision);
    }

    pub fn load(&self, directory: &Arc<dyn Directory>, name: &str) -> Result<Store, LoadError> {
        let config = StoreConfig::default();
        let wrong = |error: FileError| LoadError::Invalid(error.to_string());
        let base: Result<Vec<_>, _> = self.base.iter().map(|page| Base::read(page)).collect();
        let base = base.map_err(wrong)?;
        let segments: Result<Vec<_>, _> = self
            .segments
            .iter()
            .map(|file| Segment::read(file))
            .collect();
        let segments = segments.map_err(wrong)?;
        let mut omissions = Omissions::default();
        base.iter()
            .for_each(|page| omissions.add(&page.head.omissions));
        segments
            .iter()
            .for_each(|segment| omissions.add(&segment.head.omissions));
        let last = segments.last().map_or(0, |segment| segment.head.last);
        let mut loader =
            Loader::new(&**directory, name, &config, [])?.with_omissions(&omissions, last);
        for page in base {
            loader.base(page)?;
        }
        for segment in segments {
            loader.segment(segment)?;
        }
        let view = loader.finish()?;
        let store = Store::open(directory.clone(), name, config).unwrap();
        assert_eq!(store.view().digest, view.digest);
        Ok(store)
    }
}

fn change(number: u64) -> Proposal {
    objects(
        u128::from(number),
        vec![put(&map(&format!("m{}", number % 7)), &number.to_string())],
    )
}

/// A store with events 1 to 41, and its backup in segments of a few events each.
fn backed_up_store() -> (tempfile::TempDir, Arc<dyn Directory>, TestStore, Files) {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let mut fixture = TestStore::open(&directory, StoreConfig::default());
    for number in 2..=40 {
        fixture.commit(change(number));
    }
    fixture.commit(proposal(41, Command::RaiseVersion { level: 2 }));
    let files = Files::of(&fixture.store, 2_000);
    assert!(files.segments.len() > 3 && files.base.is_empty());
    (folder, directory, fixture, files)
}

#[test]
fn loaded_backup_equals_the_original() {
    let (_folder, directory, fixture, files) = backed_up_store();
    let again = files.load(&directory, "again").unwrap();
    let (was, is) = (fixture.store.view(), again.view());
    assert_eq!(
        (is.digest, is.position, is.clock),
        (was.digest, was.position, was.clock)
    );
    assert_eq!(
        (is.cluster, is.level, is.round),
        (was.cluster, was.level, was.round)
    );
    assert!(is.objects().eq(was.objects()));
    let verified = again.verify(0..=u64::MAX, |_| {}).unwrap();
    assert_eq!((verified.events, verified.digest), (41, was.digest));
}

/// A batched read takes little longer than a single one, but the memory for large objects must be bounded.
#[test]
fn versions_are_read_in_bounded_batches() {
    // Checks the batch sizes for writing the first segment, and for verifying the whole history.
    let check = |bytes, events, max_bytes, archived: &[usize], verified: &[usize]| {
        let folder = tempfile::tempdir().unwrap();
        let (faults, directory) = faulty(folder.path());
        let mut fixture = TestStore::open(&directory, StoreConfig::default());
        let value = "x".repeat(bytes);
        let entry = |number| vec![objects(number, vec![put(&map("a"), &value)])];
        fixture.apply((2..=events).map(entry).collect());
        faults.take_batch_sizes();
        fixture.store.segment_after(0, max_bytes).unwrap().unwrap();
        assert_eq!(faults.take_batch_sizes(), archived, "{bytes} bytes each");
        fixture.store.verify(0..=u64::MAX, |_| {}).unwrap();
        assert_eq!(faults.take_batch_sizes(), verified, "{bytes} bytes each");
    };
    let small = [7, 64, 512, 316];
    check(10, 900, usize::MAX, &small, &small);
    check(10_240, 20, 8 * 10_240, &[7, 1], &[7, 12]);
}

#[test]
fn consecutive_segments_merge() {
    let (_folder, directory, fixture, files) = backed_up_store();
    let segments: Vec<_> = files
        .segments
        .iter()
        .map(|file| Segment::read(file).unwrap())
        .collect();
    let digests = |segment: &Segment| (segment.head.before, segment.head.digest);
    let (whole, _) = fixture.store.segment_after(0, usize::MAX).unwrap().unwrap();
    let mut merge = Merge::begin(segments[0].clone(), None);
    // A segment that leaves a gap, or is already merged, is refused.
    assert!(!merge.add(segments[2].clone()));
    assert!(!merge.add(segments[0].clone()));
    for segment in &segments[1..] {
        assert!(merge.add(segment.clone()));
    }
    let (head, file) = merge.finish().unwrap();
    assert_eq!(head, whole);
    let merged = Segment::read(&file).unwrap();
    assert_eq!(merged.events.len(), 41);
    for segment in &segments {
        let (before, end) = digests(segment);
        let has = merged.digests();
        assert!(has.contains(&before) && has.contains(&end));
        let to_end = segment.head.last as usize;
        let to_begin = segment.head.first as usize - 1;
        assert_eq!(
            merged.events_to(segment.head.first - 1, before),
            Some(to_begin),
            "one event per revision"
        );
        assert_eq!(merged.events_to(segment.head.last, end), Some(to_end));
        assert_eq!(segment.events_to(segment.head.first - 1, before), Some(0));
        assert_eq!(
            segment.events_to(segment.head.last, end),
            Some(segment.events.len())
        );
    }
    assert_eq!(
        segments[0].events_to(segments[1].head.last, segments[1].head.digest),
        None
    );
    let one = Files {
        segments: vec![file.clone()],
        ..Files::default()
    };
    one.load(&directory, "of-one").unwrap();

    // The next segment may overlap the merged ones.
    let inside = segments[0].head.last - 1;
    let (_, more) = fixture
        .store
        .segment_after(inside, usize::MAX)
        .unwrap()
        .unwrap();
    let mut merge = Merge::begin(segments[0].clone(), None);
    assert!(merge.add(Segment::read(&more).unwrap()));
    assert_eq!(merge.finish().unwrap(), (head, file.clone()));

    // Loading may stop inside a segment.
    let loader = Loader::new(&*directory, "to-ten", &StoreConfig::default(), []).unwrap();
    let mut loader = loader.up_to(10);
    let added = loader.segment(merged).unwrap();
    let ended = loader.finish().unwrap();
    let event = fixture.store.recorded_at(10).unwrap().unwrap();
    assert_eq!(
        (ended.revision, ended.digest),
        (event.revision(), event.digest)
    );
    assert_eq!(added, 10);
}

/// A restore starts a new cluster on this one's events.
#[test]
fn restore_changes_the_cluster_id_and_skips_revisions() {
    let (_folder, directory, mut fixture, _) = backed_up_store();
    let session = Command::OpenSession {
        node: "n1".into(),
        server: "server-1".into(),
    };
    fixture.commit(with_actor(proposal(50, session), server()));
    let before = fixture.store.view();
    let restored = |at| Command::Restored {
        cluster: uuid::Uuid::from_u128(99),
        gap: 1_000,
        at,
    };
    let refused = fixture.apply(vec![vec![proposal(51, restored(before.revision + 1))]]);
    assert!(refused[0].events.is_empty(), "the revision does not exist");
    let revision = fixture.commit(proposal(52, restored(5)));
    assert_eq!(revision, before.revision + 1_000);
    assert_eq!(fixture.commit(change(53)), revision + 1);
    let check = |store: &Store| {
        let view = store.view();
        assert_eq!(view.cluster, uuid::Uuid::from_u128(99));
        assert!(view.session("n1").is_none());
        // Every skipped revision belongs to the restore's event.
        let passed = store.event_at(before.revision + 500).unwrap().unwrap();
        assert_eq!(passed.revision(), revision);
        // A client at a skipped revision has seen lost changes. Revisions before and after the gap are valid.
        let ends = before.revision;
        for (from, lost) in [
            (ends, false),
            (ends + 1, true),
            (revision - 1, true),
            (revision, false),
        ] {
            let request = WatchRequest {
                resource: "configmaps".into(),
                namespace: None,
                name: None,
                node: None,
                labels: Vec::new(),
                from,
            };
            match store.watch(request).map(|_| ()) {
                Ok(()) => assert!(!lost, "{from}"),
                Err(ReadError::Lost { asked, ends: end }) => {
                    assert_eq!((asked, end, lost), (from, ends, true));
                }
                Err(error) => panic!("{from}: {error}"),
            }
        }
        store.verify(0..=u64::MAX, |_| {}).unwrap();
    };
    check(&fixture.store);
    fixture.store.flush().unwrap();
    drop(fixture);
    let fixture = TestStore::open(&directory, StoreConfig::default());
    check(&fixture.store);
    let files = Files::of(&fixture.store, 2_000);
    check(&files.load(&directory, "again").unwrap());
}

/// A revision inside an event is the caller's error, and is not counted as corruption.
#[test]
fn segment_cannot_start_inside_an_event() {
    let (_folder, _directory, mut fixture, _) = backed_up_store();
    let three = ["a", "b", "c"].map(|name| put(&map(name), "1"));
    let end = fixture.commit(objects(60, three.to_vec()));
    fixture.commit(change(61));
    for after in [end - 2, end - 1] {
        match fixture.store.segment_after(after, 1 << 20) {
            Err(ReadError::Inside { asked, ends }) => assert_eq!((asked, ends), (after, end)),
            other => panic!("{after}: {other:?}"),
        }
    }
    let (head, _) = fixture.store.segment_after(end, 1 << 20).unwrap().unwrap();
    assert_eq!(head.first, end + 1);
    assert_eq!(fixture.store.damages().first(), None);
}

/// Covers backups with and without a base, and with a partly pruned resource.
#[test]
fn holds_survive_a_backup() {
    let (_folder, directory, mut fixture, _) = backed_up_store();
    let hold = |name: &str, revision| Command::Hold {
        name: name.into(),
        revision,
    };
    fixture.commit(proposal(60, hold("audit", 20)));
    fixture.commit(proposal(61, hold("over", 15)));
    let over = "over".into();
    fixture.commit(proposal(62, Command::Release { name: over }));
    let check = |name: &str, files: &Files| {
        let view = files.load(&directory, name).unwrap().view();
        let holds: Vec<_> = view.retention.holds().collect();
        assert_eq!(holds, [(&Text::from("audit"), 20)], "{name}");
    };
    check("whole", &Files::of(&fixture.store, 2_000));
    // Prune one resource, and then all history up to the hold.
    let maps = vec![("configmaps".into(), 10)];
    for (number, all, resources, bases) in [(63, 0, maps, 0), (64, 30, vec![], 1)] {
        fixture.commit(proposal(
            number,
            Command::Prune(Horizons { all, resources }),
        ));
        let files = Files::of(&fixture.store, 2_000);
        assert_eq!(files.base.len(), bases);
        check(&format!("pruned-{number}"), &files);
    }
}

#[test]
fn invalid_backup_errors_name_the_cause() {
    let (_folder, directory, fixture, files) = backed_up_store();
    let check = |name: &str, change: &dyn Fn(&mut Files), expected: &str| {
        let mut changed = files.clone();
        change(&mut changed);
        let error = changed.load(&directory, name).err();
        let error = error.map_or_default(|error| error.to_string());
        assert!(error.contains(expected), "{name}: {error}");
    };
    // Flip a bit in each part: the file type, the header, the items and the checksum.
    let len = files.segments[1].len();
    for at in (0..len).step_by(7).chain([len - 1]) {
        check(
            &format!("flipped-{at}"),
            &|files| files.segments[1][at] ^= 1,
            if at < 16 {
                "wrong file type: expected `reckon events 1`"
            } else {
                "checksum mismatch"
            },
        );
    }
    check(
        "cut",
        &|files| files.segments[1].truncate(200),
        "checksum mismatch",
    );
    check(
        "empty",
        &|files| files.segments[1].clear(),
        "file is truncated",
    );
    check(
        "missing",
        &|files| drop(files.segments.remove(1)),
        "do not continue the earlier events",
    );
    check(
        "first-missing",
        &|files| drop(files.segments.remove(0)),
        "do not continue the earlier events",
    );
    check(
        "another-kind",
        &|files| files.base.push(files.segments[0].clone()),
        "wrong file type: expected `reckon base 1`",
    );
    // A segment of a different history.
    let elsewhere = tempfile::tempdir().unwrap();
    let mut other = TestStore::open(
        &crate::folder::directory(elsewhere.path()),
        StoreConfig::default(),
    );
    for number in 102..=150 {
        other.commit(change(number));
    }
    let revision = fixture.store.view().revision;
    let (_, file) = other
        .store
        .segment_after(revision, 1 << 20)
        .unwrap()
        .unwrap();
    check(
        "another",
        &|files| files.segments.push(file.clone()),
        "do not continue the earlier events",
    );
    // Files with wrong contents but a valid checksum.
    let written = |name: &str, change: &dyn Fn(&mut Segment), expected: &str| {
        let mut segment = Segment::read(&files.segments[1]).unwrap();
        change(&mut segment);
        let merge = Merge::begin(segment, None);
        let (_, file) = merge.finish().unwrap();
        check(name, &|files| files.segments[1] = file.clone(), expected);
    };
    let flipped = |bytes: &bytes::Bytes| {
        let mut bytes = bytes.to_vec();
        *bytes.last_mut().unwrap() ^= 1;
        bytes::Bytes::from(bytes)
    };
    written(
        "fewer-events",
        &|segment| drop(segment.events.pop()),
        " events",
    );
    written(
        "another-event",
        &|segment| segment.events[1].envelope = flipped(&segment.events[1].envelope),
        "the contents do not match the header, which declares digest",
    );
    written(
        "another-body",
        &|segment| {
            let (_, body) = segment.events[1].bodies[0].as_mut().unwrap();
            body.tail = flipped(&body.tail);
        },
        "does not match the hash in its event",
    );
    written(
        "no-body",
        &|segment| segment.events[1].bodies[0] = None,
        "is missing",
    );
    // A duplicate segment is harmless.
    let mut twice = files.clone();
    twice.segments.insert(2, files.segments[1].clone());
    assert!(twice.load(&directory, "twice").is_ok());
    assert!(
        twice.load(&directory, "twice").is_err(),
        "the database already exists"
    );
}

/// Flips every bit of a base, and truncates it at every length.
fn check_base_corruption_is_detected(files: &Files) {
    for (page, good) in files.base.iter().enumerate() {
        for bit in 0..8 * good.len() {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            let error = Base::read(&bad).unwrap_err().to_string();
            let expected = if bit / 8 < "reckon base 1\n".len() {
                "wrong file type: expected `reckon base 1`"
            } else {
                "checksum mismatch"
            };
            assert!(error.contains(expected), "page {page}, bit {bit}: {error}");
        }
        for len in 0..good.len() {
            assert!(
                Base::read(&good[..len]).is_err(),
                "page {page} cut at {len}"
            );
        }
    }
}

#[test]
fn backup_excludes_history_pruned_before_archiving() {
    let (_folder, directory, mut fixture, _) = backed_up_store();
    for number in 50..=60 {
        fixture.commit(objects(
            number,
            vec![put(
                &Key::new("apps/deployments", "n", "d"),
                &number.to_string(),
            )],
        ));
    }
    let mut before = Files::of(&fixture.store, 2_000);
    for number in 61..=70 {
        fixture.commit(objects(
            number,
            vec![put(
                &Key::new("apps/deployments", "n", "d"),
                &number.to_string(),
            )],
        ));
    }
    let newest = fixture.store.view().revision;
    let asked = Horizons {
        all: 20,
        resources: vec![("apps/deployments".into(), newest)],
    };
    fixture.commit(proposal(71, Command::Prune(asked)));
    while fixture.store.prune(8).unwrap().more {}
    fixture.commit(change(72));

    // An archive started before pruning has the full history of the resources under the global horizon.
    before.extend(&fixture.store, 2_000);
    let again = before.load(&directory, "before").unwrap();
    assert_eq!(again.view().digest, fixture.store.view().digest);
    assert_eq!(again.horizon(), 0);
    assert!(again.object_at(&map("m3"), 5).unwrap().is_some());
    let of_deployments = again.view().retention.horizon_of("apps/deployments");
    assert_eq!(of_deployments, newest + 1);
    let deployments_at = |revision| again.list_at("apps/deployments", None, revision, .., 9);
    assert!(deployments_at(newest).is_err());
    assert_eq!(deployments_at(newest + 1).unwrap().objects.len(), 1);
    again.verify(0..=u64::MAX, |_| {}).unwrap();

    // An archive started now begins at the horizon.
    let now = Files::of(&fixture.store, 2_000);
    assert!(!now.base.is_empty());
    check_base_corruption_is_detected(&now);
    let again = now.load(&directory, "now").unwrap();
    assert_eq!(again.view().digest, fixture.store.view().digest);
    assert_eq!(again.horizon(), 21);
    assert!(again.object_at(&map("m3"), 19).is_err());
    for revision in [21, 30, newest] {
        assert_eq!(
            again
                .list_at("configmaps", None, revision, .., 99)
                .unwrap()
                .objects,
            fixture
                .store
                .list_at("configmaps", None, revision, .., 99)
                .unwrap()
                .objects,
        );
    }
    again.verify(again.horizon()..=u64::MAX, |_| {}).unwrap();
}

/// The base contains the resource, but some later versions were pruned before they were archived.
#[test]
fn a_resource_that_is_pruned_after_the_base_loads_with_its_last_version() {
    let (_folder, directory, mut fixture, _) = backed_up_store();
    let key = Key::new("apps/deployments", "n", "d");
    let put_again = |fixture: &mut TestStore, numbers: std::ops::RangeInclusive<u128>| {
        for number in numbers {
            let change = put(&key, &number.to_string());
            fixture.commit(objects(number, vec![change]));
        }
    };
    put_again(&mut fixture, 50..=60);
    let pruned = |all, resources| Command::Prune(Horizons { all, resources });
    let horizon = fixture.store.view().revision - 3;
    fixture.commit(proposal(61, pruned(horizon, Vec::new())));
    let mut files = Files::of(&fixture.store, 2_000);
    let base = Base::read(&files.base[0]).unwrap();
    assert!(base.objects.iter().any(|object| object.key == key));
    assert!(base.head.without.is_empty());

    put_again(&mut fixture, 70..=80);
    let newest = fixture.store.view().revision;
    let of_deployments = vec![("apps/deployments".into(), newest)];
    fixture.commit(proposal(81, pruned(0, of_deployments)));
    while fixture.store.prune(8).unwrap().more {}
    files.extend(&fixture.store, 2_000);
    let again = files.load(&directory, "again").unwrap();
    let view = again.view();
    assert_eq!(view.digest, fixture.store.view().digest);
    assert_eq!(view.get(&key), fixture.store.view().get(&key));
    assert!(view.list("configmaps", None).count() > 0);
    again.verify(again.horizon()..=u64::MAX, |_| {}).unwrap();
}

/// The archiver may be stopped right after writing the base.
#[test]
fn base_without_segments_loads() {
    let (_folder, directory, mut fixture, _) = backed_up_store();
    let asked = Horizons {
        all: 20,
        resources: Vec::new(),
    };
    fixture.commit(proposal(42, Command::Prune(asked)));
    let mut files = Files::of(&fixture.store, 2_000);
    files.segments.clear();
    let alone = files.load(&directory, "alone").unwrap();
    assert_eq!(alone.view().revision, 20);
    let objects = fixture.store.list_at("configmaps", None, 20, .., 99);
    let view = alone.view();
    let now: Vec<_> = view.list("configmaps", None).cloned().collect();
    assert_eq!(now, objects.unwrap().objects);
    alone.verify(alone.horizon()..=u64::MAX, |_| {}).unwrap();
}

#[test]
fn a_file_of_format_1_is_merged_into_format_2() {
    const RELEASE_0_2: &str = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../api/tests/data/released/242065c4.tar.xz"
    );
    let mut tar = std::process::Command::new("tar");
    tar.args(["-xOf", RELEASE_0_2, "--wildcards", "backup/*/events/0*"]);
    let mut files = Files {
        base: Vec::new(),
        segments: vec![tar.output().unwrap().stdout],
    };
    assert!(files.segments[0].starts_with(b"reckon events 1\n"));

    // The store is still at the release's level, and writes its events again in format 2.
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let original = files.load(&directory, "original").unwrap();
    let rewritten = Files::of(&original, 100_000);
    let loaded = rewritten.load(&directory, "rewritten").unwrap();
    assert_eq!(loaded.view().digest, original.view().digest);

    let mut merge = Merge::begin(Segment::read(&rewritten.segments[0]).unwrap(), None);
    assert!(merge.add(Segment::read(&files.segments[0]).unwrap()));
    let alone = Merge::begin(Segment::read(&files.segments[0]).unwrap(), None);
    for (name, merge) in [("mixed", merge), ("alone", alone)] {
        files.segments = vec![merge.finish().unwrap().1];
        assert!(files.segments[0].starts_with(b"reckon events 2\n"));

        let merged = files.load(&directory, name).unwrap().view();
        assert_eq!(merged.digest, original.view().digest, "{name}");
        assert!(merged.objects().eq(original.view().objects()), "{name}");
    }
}
