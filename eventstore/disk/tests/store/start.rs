//! The reads at startup depend on the number of current objects, not on the length of history.

use crate::builders::*;
use crate::folder::{TestStore, directory, faulty};
use eventstore::{Position, Proposal};
use eventstore_disk::{Store, StoreConfig};
use std::collections::BTreeMap;
use std::fs;

const OBJECTS: u128 = 100;
const UNINDEXED: usize = 50;

fn write(live: u128, number: u128) -> Proposal {
    let name = format!("map-{}", number % live);
    objects(2 + number, vec![put(&map(&name), &number.to_string())])
}

/// Writes `changes` changes to `live` objects and restarts. Returns the number of records read, by key prefix.
fn startup_reads(live: u128, changes: u128) -> BTreeMap<char, u64> {
    let folder = tempfile::tempdir().unwrap();
    let (faults, directory) = faulty(folder.path());
    let config = StoreConfig {
        max_unindexed_changes: UNINDEXED,
        ..StoreConfig::default()
    };
    let mut fixture = TestStore::open(&directory, config.clone());
    for number in 0..changes {
        fixture.commit(write(live, number));
    }
    let before: Vec<_> = fixture.store.view().objects().cloned().collect();
    fixture.store.flush().unwrap();
    drop(fixture);
    faults.take_read();
    let fixture = TestStore::open(&directory, config);
    let read = faults.take_read();
    let after: Vec<_> = fixture.store.view().objects().cloned().collect();
    assert_eq!(before.len(), live as usize);
    assert_eq!(after, before);
    read
}

#[test]
fn startup_reads_do_not_grow_with_history() {
    let once = startup_reads(OBJECTS, 5 * OBJECTS);
    let often = startup_reads(OBJECTS, 20 * 5 * OBJECTS);
    println!("{once:?}");
    assert_eq!(often, once);
    // Each object is read once, plus the events that the current-revision index does not cover.
    assert_eq!(once[&'v'], OBJECTS as u64);
    assert!(once[&'e'] < 2 * UNINDEXED as u64, "{once:?}");
    let all: u64 = once.values().sum();
    assert!(all <= 3 * OBJECTS as u64 + UNINDEXED as u64, "{once:?}");
}

/// With this many objects the newest files are prefetched, and a sample of objects determines how much.
#[test]
fn startup_reads_each_object_once_plus_a_size_sample() {
    let live = 600;
    let read = startup_reads(live, 2 * live);
    let (live, sampled) = (live as u64, 32);
    assert!(read[&'v'] > live, "no object was sampled: {read:?}");
    assert!(read[&'v'] <= live + sampled, "{read:?}");
}

/// Intact versions in the shutdown snapshot are not read from the database. However the snapshot is damaged, the loaded state is the same.
#[test]
fn shutdown_snapshot_replaces_database_reads() {
    const LIVE: u64 = 600;
    let folder = tempfile::tempdir().unwrap();
    let (faults, directory) = faulty(folder.path());
    let file = folder.path().join("living/versions");
    let mut fixture = TestStore::open(&directory, StoreConfig::default());
    let mut number = 0;
    while number < 2 * u128::from(LIVE) {
        fixture.commit(write(LIVE.into(), number));
        number += 1;
    }
    let flip = |at: usize| {
        let mut content = fs::read(&file).unwrap();
        content[at] ^= 1;
        fs::write(&file, content).unwrap();
    };
    let len = |part: u64| fs::metadata(&file).unwrap().len() / part;
    let shorten = |len: u64| {
        fs::File::options()
            .write(true)
            .open(&file)
            .unwrap()
            .set_len(len)
    };
    // (name, damage, versions read from the database or `None` for some, corrupt records found)
    type Case<'a> = (&'a str, &'a dyn Fn(), Option<u64>, u64);
    let cases: [Case; 6] = [
        ("intact", &|| {}, Some(0), 0),
        ("a flipped bit", &|| flip(len(1) as usize - 1), Some(1), 1),
        ("half of it", &|| shorten(len(2)).unwrap(), None, 0),
        ("a length far too large", &|| flip(0), Some(LIVE + 32), 0),
        ("nothing in it", &|| shorten(0).unwrap(), Some(LIVE + 32), 0),
        (
            "no such file",
            &|| fs::remove_file(&file).unwrap(),
            Some(LIVE + 32),
            0,
        ),
    ];
    for (what, damage, versions, damages) in cases {
        fixture.store.flush().unwrap();
        fixture.store.write_shutdown_snapshot().unwrap();
        damage();
        let before: Vec<_> = fixture.store.view().objects().cloned().collect();
        drop(fixture);
        faults.take_read();
        fixture = TestStore::open(&directory, StoreConfig::default());
        let mut read = faults.take_read();
        let asked = ['c', 'e'].map(|letter| read.remove(&letter).unwrap_or_default());
        // With an intact snapshot the index is not read. Events are never read, because a clean stop completes the index.
        let unasked = versions == Some(0);
        assert_eq!(asked, [if unasked { 0 } else { LIVE }, 0], "{what}");
        let read = read.remove(&'v').unwrap_or_default();
        let after: Vec<_> = fixture.store.view().objects().cloned().collect();
        assert_eq!(after, before, "{what}");
        assert!(
            versions.is_none_or(|versions| versions == read),
            "{what}: {read}"
        );
        assert!(read > 0 || what == "intact", "{what}");
        assert_eq!(fixture.store.damages().count(), damages, "{what}");
        assert!(!file.exists(), "{what}: startup removes the snapshot");
    }

    // A version written after the snapshot is read from the database.
    fixture.store.write_shutdown_snapshot().unwrap();
    fixture.commit(write(LIVE.into(), number));
    fixture.store.flush().unwrap();
    let before: Vec<_> = fixture.store.view().objects().cloned().collect();
    drop(fixture);
    faults.take_read();
    let fixture = TestStore::open(&directory, StoreConfig::default());
    assert_eq!(faults.take_read()[&'v'], 1);
    let after: Vec<_> = fixture.store.view().objects().cloned().collect();
    assert_eq!(after, before);
}

/// A server that has just joined may be stopped before it has applied any entry.
#[test]
fn store_stopped_before_its_first_entry_reopens() {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    for _ in 0..2 {
        let store = Store::open(directory.clone(), "state", StoreConfig::default()).unwrap();
        assert_eq!(store.view().position, Position::default());
        store.write_shutdown_snapshot().unwrap();
    }
    let mut fixture = TestStore::open(&directory, StoreConfig::default());
    fixture.commit(write(1, 1));
    fixture.store.write_shutdown_snapshot().unwrap();
    drop(fixture);
    let fixture = TestStore::open(&directory, StoreConfig::default());
    assert_eq!(fixture.store.view().objects().count(), 1);
}
