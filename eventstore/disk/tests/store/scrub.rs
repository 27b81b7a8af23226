//! Scrubbing: steps add up to a pass, and a pass finds damage that no read has met.

use crate::builders::*;
use crate::folder::{TestStore, directory};
use eventstore_disk::{Store, StoreConfig, StoreError};
use seams::{Batch, Synced};
use std::fs;
use std::path::Path;

fn filled(path: &Path) -> TestStore {
    let mut fixture = TestStore::open(&directory(path), StoreConfig::default());
    for number in 2..=40_u32 {
        let body = number.to_string().repeat(1 + 500 * (number as usize % 2));
        let change = put(&map(&format!("m{}", number % 4)), &body);
        fixture.commit(objects(u128::from(number), vec![change]));
    }
    fixture.store.flush().unwrap();
    fixture
}

/// The steps and the bytes of a whole pass.
fn pass(store: &Store, step_bytes: u64) -> Result<(u64, u64), StoreError> {
    let (mut next, mut steps, mut bytes) = (Some(Vec::new()), 0, 0);
    while let Some(from) = next {
        let step = store.scrub(&from, step_bytes)?;
        (next, steps, bytes) = (step.next, steps + 1, bytes + step.bytes);
    }
    Ok((steps, bytes))
}

#[test]
fn small_steps_check_the_same_records_as_one_large_step() {
    let folder = tempfile::tempdir().unwrap();
    let store = filled(folder.path()).store;
    let (one, whole) = pass(&store, u64::MAX).unwrap();
    let (records, bytes) = pass(&store, 1).unwrap();
    assert_eq!((one, bytes), (1, whole));
    assert!(records > 2 * 39, "an event and a version for each write");
    assert_eq!(store.damages().count(), 0);
}

#[test]
fn damage_in_any_file_is_found_although_it_was_cached() {
    let folder = tempfile::tempdir().unwrap();
    filled(folder.path()).store.checkpoint("copy").unwrap();
    // Read-only, so that no compaction replaces the files.
    let mut config = StoreConfig::default();
    config.disk.read_only = true;
    let store = Store::open(directory(folder.path()), "copy", config).unwrap();
    let files = fs::read_dir(folder.path().join("copy")).unwrap();
    let mut damaged = 0;
    for path in files.map(|file| file.unwrap().path()) {
        let kind = path.extension().unwrap_or_default();
        if kind != "sst" && kind != "blob" {
            continue;
        }
        pass(&store, 1_000).unwrap();
        let good = fs::read(&path).unwrap();
        let mut bad = good.clone();
        // In the first block or blob.
        bad[100] ^= 1;
        fs::write(&path, bad).unwrap();
        let error = pass(&store, 1_000).unwrap_err();
        assert!(error.is_corrupt(), "{path:?}: {error}");
        assert!(store.damages().first().is_some(), "{path:?}");
        fs::write(&path, good).unwrap();
        store.damages().reset();
        damaged += 1;
    }
    assert!(damaged >= 3, "two tables and a blob file");
}

#[test]
fn record_with_a_wrong_checksum_is_named() {
    let folder = tempfile::tempdir().unwrap();
    drop(filled(folder.path()));
    let (directory, config) = (directory(folder.path()), StoreConfig::default());
    let disk = directory.open("state", &config.disk).unwrap();
    let mut batch = Batch::new();
    batch.put(&b"vwrong"[..], &b"not sealed"[..]);
    disk.write(batch, Synced::Yes).unwrap();
    drop(disk);
    let store = Store::open(directory, "state", config).unwrap();
    let error = pass(&store, 1_000).unwrap_err().to_string();
    assert!(
        error.contains("record vwrong: corrupt: checksum"),
        "{error}"
    );
    assert_eq!(store.damages().first(), Some(error));
}
