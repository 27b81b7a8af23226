//! Packed history reads as it was written: after pruning, after a crash, and through a backup.

use crate::backup::Files;
use crate::builders::*;
use crate::folder::{TestStore, crash_image, directory, faulty};
use eventstore::{Command, Digest, Horizons, Key, Object, VERSION_RETENTION};
use eventstore_disk::{Packing, Store, StoreConfig};
use seams::{Directory, Order, Range};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Every version by its revision; `None` for a removal.
type Written = BTreeMap<u64, (Key, Option<Arc<Object>>)>;

pub fn at_level_7(directory: &Arc<dyn Directory>) -> TestStore {
    let mut fixture = TestStore::open(directory, StoreConfig::default());
    let level = VERSION_RETENTION;
    fixture.commit(proposal(2, Command::RaiseVersion { level }));
    fixture
}

/// The proposal's number is the revision that it takes.
pub fn next(fixture: &TestStore) -> u128 {
    u128::from(fixture.store.view().revision + 1)
}

pub fn settle(store: &Store) -> Packing {
    let mut total = Packing::default();
    loop {
        let (pruned, packing) = (store.prune(100).unwrap(), store.pack(100).unwrap());
        total.versions += packing.versions;
        total.saved_bytes += packing.saved_bytes;
        if !pruned.more && !packing.more {
            return total;
        }
    }
}

pub fn prune(fixture: &mut TestStore, all: u64, resources: &[(&str, u64)]) {
    let resources = resources
        .iter()
        .map(|(name, at)| ((*name).into(), *at))
        .collect();
    let horizons = Horizons { all, resources };
    fixture.commit(proposal(next(fixture), Command::Prune(horizons)));
}

/// The keys and values with a prefix in a closed database.
pub fn records(
    directory: &Arc<dyn Directory>,
    name: &str,
    prefix: &[u8],
) -> Vec<(bytes::Bytes, bytes::Bytes)> {
    let disk = directory.open(name, &StoreConfig::default().disk).unwrap();
    disk.scan(&Range::prefix(prefix), Order::Ascending, usize::MAX)
        .unwrap()
}

/// 20 KB that compress by half, of which one line depends on `step`.
fn inventory(step: u64) -> String {
    let line = |line: u64| {
        let changed = if line == step % 300 { step } else { 0 };
        Digest::of(&[&line.to_be_bytes(), &changed.to_be_bytes()]).to_string()
    };
    (0..300).map(line).collect()
}

/// Changes to three objects and a Secret, with a removal now and then.
fn write(fixture: &mut TestStore, written: &mut Written, steps: std::ops::Range<u64>) {
    for step in steps {
        let key = match step % 4 {
            3 => Key::new("secrets", "default", "s"),
            number => map(&format!("m{number}")),
        };
        let changes = match step % 401 {
            400 => vec![remove(&key)],
            200 => vec![put(&key, &inventory(step)), put(&key, &inventory(step + 1))],
            _ => vec![put(&key, &inventory(step))],
        };
        let applied = fixture.apply(vec![vec![objects(next(fixture), changes)]]);
        for change in &applied[0].events[0].0.objects {
            written.insert(change.revision, (change.key.clone(), change.after.clone()));
        }
    }
}

fn check(store: &Store, written: &Written) {
    let view = store.view();
    let retained = |(revision, (key, _)): &(&u64, &(Key, _))| {
        (view.retention.horizon_of(&key.resource)..=view.revision).contains(*revision)
    };
    // Newest first, so that no read finds its base in the cache.
    for (revision, (key, object)) in written.iter().rev().filter(retained) {
        assert_eq!(
            &store.object_at(key, *revision).unwrap(),
            object,
            "{revision}"
        );
    }
    for version in store.history(&map("m0"), None, usize::MAX).unwrap() {
        assert_eq!(version.after, written[&version.revision].1);
    }
    store.verify(0..=u64::MAX, |_| {}).unwrap();
    assert_eq!(store.damages().first(), None);
}

#[test]
fn versions_become_deltas_with_a_bounded_chain() {
    let folder = tempfile::tempdir().unwrap();
    let (faults, directory) = faulty(folder.path());
    let (mut fixture, mut written) = (at_level_7(&directory), Written::new());
    write(&mut fixture, &mut written, 0..600);
    let digest = fixture.store.view().digest;
    assert!(settle(&fixture.store).versions > 580);
    assert_eq!(fixture.store.pack(100).unwrap(), Packing::default());
    assert_eq!(fixture.store.view().digest, digest);
    check(&fixture.store, &written);
    let reads = written.iter().rev().map(|(revision, (key, _))| {
        faults.take_read();
        fixture.store.object_at(key, *revision).unwrap();
        (
            &key.resource,
            faults.take_read().get(&'v').copied().unwrap_or(0),
        )
    });
    let (secrets, maps): (Vec<_>, Vec<_>) = reads.partition(|(resource, _)| *resource == "secrets");
    assert_eq!(maps.iter().map(|(_, reads)| *reads).max(), Some(64));
    assert_eq!(secrets.iter().map(|(_, reads)| *reads).max(), Some(1));
    fixture.store.flush().unwrap();
    drop(fixture);
    let stored = records(&directory, "state", b"vconfigmaps");
    let bytes: usize = stored.iter().map(|(_, value)| value.len()).sum();
    assert!(
        bytes / stored.len() < 700,
        "{bytes} bytes in {} versions",
        stored.len()
    );
}

#[test]
fn packing_reads_a_version_once_although_a_later_step_needs_it_as_a_base() {
    let folder = tempfile::tempdir().unwrap();
    let (faults, directory) = faulty(folder.path());
    let (mut fixture, mut written) = (at_level_7(&directory), Written::new());
    write(&mut fixture, &mut written, 0..40);

    faults.take_read();
    let mut packed = 0;
    for _ in 0..40 {
        packed += fixture.store.pack(2).unwrap().versions;
    }

    assert_eq!(packed, 36);
    assert_eq!(faults.take_read().get(&'v').copied(), Some(36));
    check(&fixture.store, &written);
}

#[test]
fn nothing_is_packed_or_indexed_below_level_7() {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let mut fixture = TestStore::open(&directory, StoreConfig::default());
    let mut written = Written::new();
    fixture.commit(proposal(2, Command::RaiseVersion { level: 6 }));
    write(&mut fixture, &mut written, 0..40);
    let before = fixture.store.disk_statistics().keys_written;
    assert_eq!(settle(&fixture.store), Packing::default());
    assert_eq!(fixture.store.disk_statistics().keys_written, before);
    // What was written before is packed afterwards.
    fixture.commit(proposal(next(&fixture), Command::RaiseVersion { level: 7 }));
    assert_eq!(settle(&fixture.store).versions, 36);
    check(&fixture.store, &written);
}

#[test]
fn pruning_keeps_the_bases_of_retained_deltas_and_nothing_else() {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let (mut fixture, mut written) = (at_level_7(&directory), Written::new());
    for round in 0..8 {
        write(&mut fixture, &mut written, round * 110..(round + 1) * 110);
        // Packing is sometimes ahead of the horizons, and sometimes behind.
        if round % 3 != 1 {
            settle(&fixture.store);
        }
        let newest = fixture.store.view().revision;
        prune(
            &mut fixture,
            newest.saturating_sub(150),
            &[("configmaps", newest - 37)],
        );
        settle(&fixture.store);
        check(&fixture.store, &written);
    }
    fixture.commit(objects(next(&fixture), Vec::new()));
    let newest = fixture.store.view().revision;
    prune(&mut fixture, newest, &[]);
    settle(&fixture.store);
    let current = fixture.store.view().objects().count();
    fixture.store.flush().unwrap();
    drop(fixture);
    assert_eq!(records(&directory, "state", b"v").len(), current);
}

#[test]
fn a_crash_between_steps_loses_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let (mut fixture, mut written) = (at_level_7(&directory(folder.path())), Written::new());
    write(&mut fixture, &mut written, 0..200);
    prune(&mut fixture, 90, &[]);
    for step in 0..5 {
        fixture.store.pack(31).unwrap();
        fixture.store.prune(17).unwrap();
        if step % 2 == 0 {
            fixture.store.flush().unwrap();
        }
        let image = tempfile::tempdir().unwrap();
        crash_image(folder.path(), image.path());
        let again = TestStore::open(&directory(image.path()), StoreConfig::default());
        assert_eq!(again.store.view().digest, fixture.store.view().digest);
        check(&again.store, &written);
        settle(&again.store);
        check(&again.store, &written);
    }
}

#[test]
fn a_damaged_base_is_an_error_that_names_it() {
    let folder = tempfile::tempdir().unwrap();
    let (faults, directory) = faulty(folder.path());
    let (mut fixture, mut written) = (at_level_7(&directory), Written::new());
    write(&mut fixture, &mut written, 0..40);
    settle(&fixture.store);
    let base = [&b"vconfigmaps\0default\0m0\0"[..], &7_u64.to_be_bytes()].concat();
    faults.flip(Some(&base));
    let error = fixture
        .store
        .object_at(&map("m0"), 15)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("m0 at revision 7: corrupt: checksum mismatch"),
        "{error}"
    );
}

#[test]
fn a_backup_has_deltas_across_its_files() {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let (mut fixture, mut written) = (at_level_7(&directory), Written::new());
    write(&mut fixture, &mut written, 0..420);
    settle(&fixture.store);
    let files = Files::of(&fixture.store, 1);
    let small = files
        .segments
        .iter()
        .filter(|file| file.len() < 700)
        .count();
    assert!(small > 300, "{small} of {} files", files.segments.len());
    check(&files.load(&directory, "whole").unwrap(), &written);

    prune(&mut fixture, 130, &[]);
    settle(&fixture.store);
    let files = Files::of(&fixture.store, 200_000);
    assert!(files.base[0].starts_with(b"reckon base 2\n"));
    check(&files.load(&directory, "from-base").unwrap(), &written);
}

#[test]
fn a_backup_has_the_objects_of_a_resource_with_a_shorter_retention() {
    // The global horizon, so that the backup begins with a base or with the first event.
    for all in [0, 20] {
        let folder = tempfile::tempdir().unwrap();
        let directory = directory(folder.path());
        let (mut fixture, mut written) = (at_level_7(&directory), Written::new());
        fixture.commit(objects(
            3,
            vec![put(&map("untouched"), "1"), put(&map("removed"), "1")],
        ));
        write(&mut fixture, &mut written, 0..40);
        // These files have versions that are replaced before the horizon.
        let mut continued = Files::of(&fixture.store, 100_000);
        write(&mut fixture, &mut written, 40..80);
        fixture.commit(objects(next(&fixture), vec![remove(&map("removed"))]));
        write(&mut fixture, &mut written, 80..120);
        prune(&mut fixture, all, &[("configmaps", 100)]);
        settle(&fixture.store);
        continued.extend(&fixture.store, 100_000);
        for (name, files) in [
            ("new", Files::of(&fixture.store, 100_000)),
            ("continued", continued),
        ] {
            let store = files.load(&directory, name).unwrap();
            assert!(
                store.view().objects().eq(fixture.store.view().objects()),
                "{all} {name}"
            );
            assert_eq!(store.view().retention.horizon_of("configmaps"), 101);
            let list = |store: &Store| {
                store
                    .list_at("configmaps", None, 101, .., 10)
                    .unwrap()
                    .objects
            };
            assert_eq!(list(&store), list(&fixture.store));
            check(&store, &written);
        }
    }
}

#[test]
fn the_backlog_counts_the_revisions_left_to_pack() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = at_level_7(&faulty(folder.path()).1);
    settle(&fixture.store);
    write(&mut fixture, &mut Written::new(), 0..30);
    assert_eq!(fixture.store.unpacked_revisions().unwrap(), 30);
    fixture.store.pack(10).unwrap();
    assert_eq!(fixture.store.unpacked_revisions().unwrap(), 20);
    settle(&fixture.store);
    assert_eq!(fixture.store.unpacked_revisions().unwrap(), 0);
}
