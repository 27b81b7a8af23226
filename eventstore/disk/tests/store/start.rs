//! The reads at startup depend on the number of current objects, not on the length of history.

use crate::builders::*;
use crate::folder::{Kept, directory, faulty};
use eventstore::{Position, Proposal};
use eventstore_disk::{Store, StoreConfig};
use std::collections::BTreeMap;
use std::fs;

const OBJECTS: u128 = 100;
const WARM: usize = 50;

fn write(living: u128, number: u128) -> Proposal {
    let name = format!("map-{}", number % living);
    objects(2 + number, vec![put(&map(&name), &number.to_string())])
}

/// Writes `changes` changes to `live` objects and restarts. Returns the number of records read, by key prefix.
fn read_by_a_start(living: u128, changes: u128) -> BTreeMap<char, u64> {
    let folder = tempfile::tempdir().unwrap();
    let (faults, directory) = faulty(folder.path());
    let config = StoreConfig {
        max_warm: WARM,
        ..StoreConfig::default()
    };
    let mut kept = Kept::open(&directory, config.clone());
    for number in 0..changes {
        kept.take(write(living, number));
    }
    let before: Vec<_> = kept.store.view().objects().cloned().collect();
    kept.store.flush().unwrap();
    drop(kept);
    faults.take_read();
    let kept = Kept::open(&directory, config);
    let read = faults.take_read();
    let after: Vec<_> = kept.store.view().objects().cloned().collect();
    assert_eq!(before.len(), living as usize);
    assert_eq!(after, before);
    read
}

#[test]
fn twenty_times_the_history_is_no_more_to_read() {
    let once = read_by_a_start(OBJECTS, 5 * OBJECTS);
    let often = read_by_a_start(OBJECTS, 20 * 5 * OBJECTS);
    println!("{once:?}");
    assert_eq!(often, once);
    // Each object is read once, plus the events that the current-revision index does not cover.
    assert_eq!(once[&'v'], OBJECTS as u64);
    assert!(once[&'e'] < 2 * WARM as u64, "{once:?}");
    let all: u64 = once.values().sum();
    assert!(all <= 3 * OBJECTS as u64 + WARM as u64, "{once:?}");
}

/// With this many objects the newest files are prefetched, and a sample of objects determines how much.
#[test]
fn many_objects_are_read_once_and_some_for_their_size() {
    let living = 600;
    let read = read_by_a_start(living, 2 * living);
    let (living, sampled) = (living as u64, 32);
    assert!(read[&'v'] > living, "none was looked at: {read:?}");
    assert!(read[&'v'] <= living + sampled, "{read:?}");
}

/// Intact versions in the shutdown snapshot are not read from the database. However the snapshot is damaged, the loaded state is the same.
#[test]
fn what_a_stop_leaves_is_read_in_the_place_of_history() {
    const LIVING: u64 = 600;
    let folder = tempfile::tempdir().unwrap();
    let (faults, directory) = faulty(folder.path());
    let file = folder.path().join("living/versions");
    let mut kept = Kept::open(&directory, StoreConfig::default());
    let mut number = 0;
    while number < 2 * u128::from(LIVING) {
        kept.take(write(LIVING.into(), number));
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
        ("as it was left", &|| {}, Some(0), 0),
        ("a flipped bit", &|| flip(len(1) as usize - 1), Some(1), 1),
        ("half of it", &|| shorten(len(2)).unwrap(), None, 0),
        ("a length far too large", &|| flip(0), Some(LIVING + 32), 0),
        (
            "nothing in it",
            &|| shorten(0).unwrap(),
            Some(LIVING + 32),
            0,
        ),
        (
            "no such file",
            &|| fs::remove_file(&file).unwrap(),
            Some(LIVING + 32),
            0,
        ),
    ];
    for (what, damage, versions, damages) in cases {
        kept.store.flush().unwrap();
        kept.store.write_shutdown_snapshot().unwrap();
        damage();
        let before: Vec<_> = kept.store.view().objects().cloned().collect();
        drop(kept);
        faults.take_read();
        kept = Kept::open(&directory, StoreConfig::default());
        let mut read = faults.take_read();
        let asked = ['c', 'e'].map(|letter| read.remove(&letter).unwrap_or_default());
        // With an intact snapshot the index is not read. Events are never read, because a clean stop completes the index.
        let unasked = versions == Some(0);
        assert_eq!(asked, [if unasked { 0 } else { LIVING }, 0], "{what}");
        let read = read.remove(&'v').unwrap_or_default();
        let after: Vec<_> = kept.store.view().objects().cloned().collect();
        assert_eq!(after, before, "{what}");
        assert!(
            versions.is_none_or(|versions| versions == read),
            "{what}: {read}"
        );
        assert!(read > 0 || what == "as it was left", "{what}");
        assert_eq!(kept.store.damages().found(), damages, "{what}");
        assert!(!file.exists(), "{what}: it is taken once");
    }

    // A version written after the snapshot is read from the database.
    kept.store.write_shutdown_snapshot().unwrap();
    kept.take(write(LIVING.into(), number));
    kept.store.flush().unwrap();
    let before: Vec<_> = kept.store.view().objects().cloned().collect();
    drop(kept);
    faults.take_read();
    let kept = Kept::open(&directory, StoreConfig::default());
    assert_eq!(faults.take_read()[&'v'], 1);
    let after: Vec<_> = kept.store.view().objects().cloned().collect();
    assert_eq!(after, before);
}

/// A server that has just joined may be stopped before it has applied any entry.
#[test]
fn one_that_was_left_before_it_applied_anything_is_opened_again() {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    for _ in 0..2 {
        let store = Store::open(directory.clone(), "state", StoreConfig::default()).unwrap();
        assert_eq!(store.view().position, Position::default());
        store.write_shutdown_snapshot().unwrap();
    }
    let mut kept = Kept::open(&directory, StoreConfig::default());
    kept.take(write(1, 1));
    kept.store.write_shutdown_snapshot().unwrap();
    drop(kept);
    let kept = Kept::open(&directory, StoreConfig::default());
    assert_eq!(kept.store.view().objects().count(), 1);
}
