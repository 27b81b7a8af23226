//! Flips bits in, and truncates, the RocksDB files of the state and of snapshots. Each read must give the original history or an
//! error that names the file and the record, never different data.

use crate::builders::*;
use crate::folder::{TestStore, crash_image, directory};
use eventstore_disk::{Store, StoreConfig};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Writes a database with two flushes, so that it has several tables, and a snapshot of it. Small objects go into tables, large
/// ones into blob files.
fn written(folder: &Path) {
    let mut fixture = TestStore::open(&directory(folder), StoreConfig::default());
    for number in 2..=12 {
        let name = format!("m{}", number % 4);
        let value = format!("{number}").repeat(if number % 2 == 0 { 40 } else { 600 });
        fixture.commit(objects(
            u128::from(number as u64),
            vec![put(&map(&name), &value)],
        ));
        if number == 6 {
            fixture.store.flush().unwrap();
        }
    }
    fixture.store.flush().unwrap();
    fixture.store.checkpoint("snapshot").unwrap();
}

/// Reads everything as a server would: the current state at startup, all events, and every version of every object.
fn read(folder: &Path, name: &str) -> Result<(u64, Vec<String>), String> {
    let store = Store::open(directory(folder), name, StoreConfig::default())
        .map_err(|error| error.to_string())?;
    let view = store.view();
    let mut text = Vec::new();
    for number in 0..4 {
        let key = map(&format!("m{number}"));
        let versions = store.history(&key, None, 99);
        for version in versions.map_err(|error| error.to_string())? {
            text.push(format!("{version:?}"));
        }
        let now = store.object_at(&key, view.revision);
        text.push(format!("{:?}", now.map_err(|error| error.to_string())?));
    }
    for revision in 1..=view.revision {
        let event = store.event_at(revision);
        text.push(format!("{:?}", event.map_err(|error| error.to_string())?));
    }
    let verified = store.verify(0..=u64::MAX, |_| {});
    verified.map_err(|error| error.to_string())?;
    Ok((view.revision, text))
}

fn files(folder: &Path, name: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(folder.join(name)).unwrap();
    let files = files.map(|file| file.unwrap().path());
    // RocksDB never reads its info log or its lock file.
    let mut files: Vec<_> = files
        .filter(|path| !["LOG", "LOCK"].contains(&path.file_name().unwrap().to_str().unwrap()))
        .collect();
    files.sort();
    files
}

/// The path that an error about this file gives. RocksDB does not name a corrupt blob file, so that is its database.
fn reported(file: &Path) -> String {
    let is_blob = file.extension().is_some_and(|ending| ending == "blob");
    let path = if is_blob {
        file.parent().unwrap()
    } else {
        file
    };
    path.display().to_string()
}

fn damaged(name: &str) {
    let folder = tempfile::tempdir().unwrap();
    written(folder.path());
    let good = read(folder.path(), name).unwrap();
    assert_eq!(good.0, 12);
    // Start from a fresh database, because reopening changes the files.
    let folder = tempfile::tempdir().unwrap();
    written(folder.path());
    let mut refused: BTreeMap<String, usize> = BTreeMap::new();
    let (mut unharmed, mut older) = (0, 0);
    for file in files(folder.path(), name) {
        let content = fs::read(&file).unwrap();
        let step = (content.len() / 40).max(1);
        let flips = (0..content.len()).step_by(step).map(|at| {
            let mut bad = content.clone();
            bad[at] ^= 0x04;
            (format!("flipped at {at}"), bad)
        });
        let cuts = (0..content.len())
            .step_by(step * 4)
            .map(|len| (format!("torn off at {len}"), content[..len].to_vec()));
        for (how, bad) in flips.chain(cuts) {
            let copy = tempfile::tempdir().unwrap();
            crash_image(folder.path(), copy.path());
            let file_name = file.file_name().unwrap().to_str().unwrap();
            let path = copy.path().join(name).join(file_name);
            fs::write(&path, bad).unwrap();
            let what = format!("{file_name} {how} of {}", content.len());
            match read(copy.path(), name) {
                Err(error) => {
                    let kind = file_name.split(['-', '.']).next_back().unwrap();
                    *refused.entry(kind.to_owned()).or_default() += 1;
                    let named = error.contains(&reported(&path));
                    // A table's properties are not checksummed on open, so RocksDB only reports them as invalid.
                    let invalid_properties =
                        file_name.ends_with(".sst") && error.contains("properties");
                    assert!(named || invalid_properties, "{what}: {error}");
                    assert!(error.contains("corrupt"), "{what}: {error}");
                }
                // The damage hit no data, but a filter or RocksDB's own metadata.
                Ok(read) if read == good => unharmed += 1,
                // Truncating the MANIFEST drops its last record, which undoes the last flush. That is recoverable, because the
                // Raft log is kept from the previous flush on until a snapshot covers this one.
                Ok((revision, text)) => {
                    older += 1;
                    let manifest = file_name.starts_with("MANIFEST") && how.starts_with("torn");
                    assert!(manifest && revision < 12, "{what}: reads another history");
                    let before = revision == 0 || good.1.contains(text.last().unwrap());
                    assert!(before, "{what}: {text:?} is not in the original history");
                }
            }
        }
    }
    println!(
        "{name}: refused {refused:?}, {unharmed} unharmed, {older} as of before the last flush"
    );
    assert!(refused["sst"] > 40 && refused["blob"] > 40, "{refused:?}");
}

#[test]
fn damaged_state_is_never_served() {
    damaged("state");
}

#[test]
fn a_damaged_snapshot_is_never_served() {
    damaged("snapshot");
}

/// A failed read of history names both the file and the revision.
#[test]
fn failed_history_read_names_file_and_revision() {
    let folder = tempfile::tempdir().unwrap();
    written(folder.path());
    let mut names = BTreeSet::new();
    // Disable the block cache, so that every read goes to the file.
    let mut uncached = StoreConfig::default();
    uncached.disk.cache_bytes = 0;
    for file in files(folder.path(), "state") {
        let file_name = file.file_name().unwrap().to_str().unwrap().to_owned();
        if !file_name.ends_with(".sst") && !file_name.ends_with(".blob") {
            continue;
        }
        let content = fs::read(&file).unwrap();
        for at in (30..content.len() / 2).step_by(16) {
            let copy = tempfile::tempdir().unwrap();
            crash_image(folder.path(), copy.path());
            let path = copy.path().join("state").join(&file_name);
            let store = Store::open(directory(copy.path()), "state", uncached.clone()).unwrap();
            // Corrupt the file while the store is open. Current objects are in memory, but past versions are not.
            let mut bad = content.clone();
            bad[at] ^= 0x04;
            fs::write(&path, bad).unwrap();
            let mut first = None;
            for revision in 2..=12 {
                let key = map(&format!("m{}", revision % 4));
                let event = store.event_at(revision).map(drop);
                let object = store.object_at(&key, revision).map(drop);
                for error in [event.err(), object.err()].into_iter().flatten() {
                    let error = error.to_string();
                    let what = format!("{file_name} flipped at {at}, revision {revision}: {error}");
                    assert!(error.contains(&reported(&path)), "{what}");
                    // The error names this revision or that of the previous version, which an event also loads.
                    let before = revision - revision.min(4);
                    let of = |revision: u64| error.contains(&format!("revision {revision}:"));
                    assert!(of(revision) || of(before), "{what}");
                    names.insert(file_name.clone());
                    first.get_or_insert(error);
                }
            }
            // The store remembers the corruption.
            let damages = store.damages();
            assert_eq!(damages.first(), first);
            assert_eq!(damages.count() > 0, first.is_some());
        }
    }
    let of_kind = |kind: &str| names.iter().filter(|name| name.ends_with(kind)).count();
    assert!(of_kind(".sst") > 0 && of_kind(".blob") > 0, "{names:?}");
}
