//! Silent corruption: a corrupt record gives an error that names it, and verify finds what checksums cannot.

use crate::builders::*;
use crate::folder::{TestStore, directory, faulty};
use eventstore::{Command, Key, Position};
use eventstore_disk::{ReadError, Store, StoreConfig, StoreError, VerifyError, WatchRequest};
use seams::{Batch, Disk, DiskOptions, Order, Range, Synced};
use std::path::Path;

/// Revisions: 1 bootstrap, 2 and 3 the ConfigMap `a`, 4 a session, 5 and 6 `b` and `c`, 7 `a` again, 8 the removal of `c`.
fn history(fixture: &mut TestStore) {
    let open = Command::OpenSession {
        node: "n1".into(),
        server: "server-1".into(),
    };
    fixture.commit(objects(2, vec![put(&map("a"), "1")]));
    fixture.commit(objects(3, vec![put(&map("a"), "2")]));
    fixture.commit(with_actor(proposal(4, open), server()));
    fixture.commit(objects(5, vec![put(&map("b"), "1"), put(&map("c"), "1")]));
    fixture.commit(objects(6, vec![put(&map("a"), "3")]));
    fixture.commit(objects(7, vec![remove(&map("c"))]));
    fixture.store.flush().unwrap();
}

/// Writes the current-revision index with every change.
fn all_records() -> StoreConfig {
    StoreConfig {
        max_unindexed_changes: 0,
        ..StoreConfig::default()
    }
}

fn bytes(parts: &[&[u8]]) -> Vec<u8> {
    parts.concat()
}

fn version(key: &Key, revision: u64) -> Vec<u8> {
    bytes(&[b"v", &key.to_bytes(), b"\0", &revision.to_be_bytes()])
}

fn outcome(sequence: u64) -> Vec<u8> {
    bytes(&[b"q", &sequence.to_be_bytes()])
}

fn event(revision: u64) -> Vec<u8> {
    bytes(&[b"e", &revision.to_be_bytes()])
}

#[test]
fn a_flipped_bit_is_an_error_that_names_its_record() {
    let folder = tempfile::tempdir().unwrap();
    let (faults, faulty) = faulty(folder.path());
    // There are too few creations for a key set, and the watch cache holds only one group.
    let config = StoreConfig {
        watch_cache_events: 1,
        ..all_records()
    };
    let mut fixture = TestStore::open(&faulty, config.clone());
    history(&mut fixture);
    let store = &fixture.store;
    let (a, c) = (map("a"), map("c"));
    let check = |what: &str, prefix: &[u8], read: &dyn Fn() -> String, want: &str| {
        let good = read();
        faults.flip(Some(prefix));
        let bad = read();
        faults.flip(None);
        assert!(!good.contains("corrupt"), "{what}: {good}");
        assert_eq!(
            bad,
            format!("database state: {want}: corrupt: checksum mismatch"),
            "{what}"
        );
        assert_eq!(read(), good, "{what}: the corrupt value is not cached");
    };
    let text = |result: Result<String, eventstore_disk::ReadError>| {
        result.unwrap_or_else(|error| error.to_string())
    };
    let debug = |value: &dyn std::fmt::Debug| format!("{value:?}");
    let object = || text(store.object_at(&a, 3).map(|object| debug(&object)));
    check(
        "an object of the past",
        &version(&a, 3),
        &object,
        "object configmaps/default/a at revision 3",
    );
    let gone = || text(store.history(&c, None, 9).map(|versions| debug(&versions)));
    check(
        "a deletion",
        &version(&c, 8),
        &gone,
        "object configmaps/default/c at revision 8",
    );
    check(
        "an event",
        &event(6),
        &|| text(store.event_at(5).map(|event| debug(&event))),
        "event 6",
    );
    let list = || {
        text(
            store
                .list_at("configmaps", None, 6, .., 9)
                .map(|page| debug(&page)),
        )
    };
    check(
        "a creation record",
        b"b",
        &list,
        "creation or deletion of configmaps at revision 2",
    );
    check(
        "an object in a list",
        &version(&c, 6),
        &list,
        "object configmaps/default/c at revision 6",
    );
    let time = || {
        text(
            store
                .revision_at(START.plus_ms(-1))
                .map(|revision| debug(&revision)),
        )
    };
    check("an event in a search", b"e", &time, "event 4");
    let watch = || {
        let request = WatchRequest {
            resource: "configmaps".into(),
            namespace: None,
            name: None,
            node: None,
            labels: Vec::new(),
            from: 1,
        };
        let mut watch = store.watch(request).unwrap();
        text(
            watch
                .ready(99)
                .map(|batch| debug(&batch.map(|batch| batch.revision))),
        )
    };
    check(
        "a watch",
        &version(&c, 6),
        &watch,
        "object configmaps/default/c at revision 6",
    );
    drop(fixture);
    let open = || match Store::open(faulty.clone(), "state", config.clone()) {
        Ok(store) => store.view().digest.to_string(),
        Err(error) => error.to_string(),
    };
    for (what, prefix, want) in [
        ("the position", b"m".to_vec(), "store metadata"),
        (
            "the current-revision index",
            bytes(&[b"c", &a.to_bytes()]),
            "current revision of configmaps/default/a",
        ),
        (
            "the index checkpoint",
            b"u".to_vec(),
            "checkpoint of the current-revision index",
        ),
        (
            "the current version",
            version(&a, 7),
            "object configmaps/default/a at revision 7",
        ),
        ("the last outcome", outcome(7), "outcome 7"),
        ("a session", b"sn1".to_vec(), "session of node n1"),
        (
            "a resource",
            b"rconfigmaps".to_vec(),
            "statistics of resource configmaps",
        ),
    ] {
        check(what, &prefix, &open, want);
    }
    let known = || {
        let store = Store::open(faulty.clone(), "state", config.clone()).unwrap();
        match store.outcomes_of(&[id(2).uuid].into(), 0) {
            Ok(known) => debug(&known),
            Err(error) => error.to_string(),
        }
    };
    check("an outcome", &outcome(3), &known, "outcome 3");
}

/// A change made directly in the database, bypassing the store.
enum Tamper {
    /// Changes a key's value and recomputes its checksum.
    Value(Vec<u8>, fn(&mut Vec<u8>)),
    Lose(Vec<u8>),
    /// Puts one key's value under another's.
    Copy(Vec<u8>, Vec<u8>),
}

fn tamper(disk: &dyn Disk, tamper: &Tamper) {
    let mut batch = Batch::new();
    match tamper {
        Tamper::Value(key, change) => {
            let mut value = disk.get(key).unwrap().unwrap().to_vec();
            change(&mut value);
            let sum = crc32fast::hash(&[key, &value[4..]].concat());
            value[..4].copy_from_slice(&sum.to_le_bytes());
            batch.put(key.clone(), value);
        }
        Tamper::Lose(key) => batch.delete(key.clone()),
        Tamper::Copy(from, to) => batch.put(to.clone(), disk.get(from).unwrap().unwrap()),
    }
    disk.write(batch, Synced::Yes).unwrap();
}

#[test]
fn verify_finds_what_no_checksum_can() {
    let (a, b, c) = (map("a"), map("b"), map("c"));
    let current = |key: &Key| bytes(&[b"c", &key.to_bytes()]);
    let last = |value: &mut Vec<u8>| *value.last_mut().unwrap() ^= 1;
    for (what, how, want) in [
        ("nothing", None, "fine"),
        (
            "a body",
            Some(Tamper::Value(version(&a, 3), last)),
            "verification failed at revision 3: object configmaps/default/a at revision 3: the body does not match the hash in the event",
        ),
        // The last byte of the creation time, which follows the checksum, format, uid and revision.
        (
            "a stamp",
            Some(Tamper::Value(version(&b, 5), |value| {
                value[4 + 1 + 16 + 8 + 7] ^= 1
            })),
            "verification failed at revision 5: object configmaps/default/b at revision 5: the uid, revision or timestamps do not match the event",
        ),
        (
            "an envelope",
            Some(Tamper::Value(event(4), last)),
            "verification failed at revision 4: the event's digest does not match the digest chain",
        ),
        (
            "a digest",
            Some(Tamper::Value(event(3), |value| value[5] ^= 1)),
            "verification failed at revision 3: the event's digest does not match the digest chain",
        ),
        (
            "a lost event",
            Some(Tamper::Lose(event(6))),
            "verification failed at revision 5: the event is missing",
        ),
        (
            "a lost version",
            Some(Tamper::Lose(version(&c, 6))),
            "verification failed at revision 6: object configmaps/default/c at revision 6 is missing",
        ),
        (
            "an older version in its place",
            Some(Tamper::Copy(version(&a, 2), version(&a, 3))),
            "verification failed at revision 3: database state: object configmaps/default/a at revision 3: corrupt: checksum mismatch",
        ),
        (
            "a body before the chain's break",
            Some(Tamper::Value(version(&a, 2), last)),
            "verification failed at revision 2: object configmaps/default/a at revision 2: the body does not match the hash in the event",
        ),
        (
            "current, and older than the newest",
            Some(Tamper::Value(current(&a), |value| value[11] = 3)),
            "verification failed at revision 3: configmaps/default/a has newer versions than the current one",
        ),
        (
            "current is lost",
            Some(Tamper::Lose(current(&b))),
            "verification failed at revision 5: configmaps/default/b is in the key index but does not exist",
        ),
        (
            "a lost outcome",
            Some(Tamper::Lose(outcome(4))),
            "database state: outcome 4: corrupt: record is missing",
        ),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let directory = directory(folder.path());
        let mut fixture = TestStore::open(&directory, all_records());
        history(&mut fixture);
        let before = fixture.store.verify(0..=u64::MAX, |_| {}).unwrap();
        assert_eq!((before.events, before.versions, before.revision), (7, 6, 8));
        drop(fixture);
        if let Some(how) = how {
            tamper(
                &*directory
                    .open("state", &DiskOptions::without_wal())
                    .unwrap(),
                &how,
            );
        }
        let store = Store::open(directory, "state", all_records()).unwrap();
        let mut progress = Vec::new();
        let verified = match store.verify(0..=u64::MAX, |revision| progress.push(revision)) {
            Ok(_) => "fine".to_owned(),
            Err(error) => error.to_string(),
        };
        assert_eq!(verified, want, "{what}");
    }
}

/// Although versions are read in batches, the error names the unreadable one, and only a read that reaches it fails.
#[test]
fn unreadable_version_is_reported_at_its_revision() {
    let folder = tempfile::tempdir().unwrap();
    let (faults, directory) = faulty(folder.path());
    let mut fixture = TestStore::open(&directory, all_records());
    history(&mut fixture);
    let unreadable = "corrupt: reading a block: corrupt: injected fault";
    for (name, revision) in [("a", 2), ("a", 3), ("b", 5), ("c", 6), ("a", 7)] {
        *faults.unreadable.lock().unwrap() = Some(version(&map(name), revision));
        let verified = fixture.store.verify(0..=u64::MAX, |_| {});
        assert_eq!(
            verified.unwrap_err().to_string(),
            format!(
                "verification failed at revision {revision}: reading a block: corrupt: injected fault"
            )
        );
        // One segment per event.
        for (after, end) in [(0, 1), (1, 2), (2, 3), (3, 4), (4, 6), (6, 7), (7, 8)] {
            let error = fixture.store.segment_after(after, 1).err();
            let has_it = after < revision && revision <= end;
            let named = format!(
                "database state: object configmaps/default/{name} at revision {revision}: {unreadable}"
            );
            assert_eq!(
                error.map(|error| error.to_string()),
                has_it.then_some(named),
                "after {after}"
            );
        }
    }
    // Earlier corruption is reported first.
    faults.flip(Some(&version(&map("a"), 3)));
    let verified = fixture.store.verify(0..=u64::MAX, |_| {});
    let error = verified.unwrap_err().to_string();
    assert!(
        error.starts_with("verification failed at revision 3"),
        "{error}"
    );
}

/// The history of these tests without the event that ends at a revision.
fn store_without_event(folder: &Path, lost: u64) -> Store {
    let directory = directory(folder);
    let mut fixture = TestStore::open(&directory, all_records());
    history(&mut fixture);
    drop(fixture);
    let disk = directory.open("state", &DiskOptions::without_wal());
    tamper(&*disk.unwrap(), &Tamper::Lose(event(lost)));
    Store::open(directory, "state", all_records()).unwrap()
}

#[test]
fn backup_fails_on_a_missing_event() {
    for (lost, after, named) in [(8, 7, 8), (6, 4, 5), (6, 0, 5)] {
        let folder = tempfile::tempdir().unwrap();
        let store = store_without_event(folder.path(), lost);
        let error = store.segment_after(after, 1 << 20).unwrap_err();
        let missing = format!("database state: event {named}: corrupt: record is missing");
        assert_eq!(error.to_string(), missing, "{lost} after {after}");
    }
}

#[test]
fn missing_record_is_a_typed_error_and_counts_as_corruption_once() {
    let folder = tempfile::tempdir().unwrap();
    let store = store_without_event(folder.path(), 6);
    let Err(ReadError::Store(error)) = store.segment_after(4, 1 << 20) else {
        panic!("expected a store error");
    };
    assert!(matches!(error, StoreError::Missing { .. }), "{error:?}");
    assert!(error.is_corrupt());
    assert_eq!(store.damages().count(), 1);
}

#[tokio::test]
async fn watch_fails_on_a_missing_event() {
    let folder = tempfile::tempdir().unwrap();
    let store = store_without_event(folder.path(), 6);
    let request = WatchRequest {
        resource: "configmaps".into(),
        namespace: None,
        name: None,
        node: None,
        labels: Vec::new(),
        from: 1,
    };
    let mut watch = store.watch(request).unwrap();
    let mut seen = Vec::new();
    let error = loop {
        match watch.next_batch(100).await {
            Ok(batch) => seen.extend(batch.changes.iter().map(|change| change.revision)),
            Err(error) => break error,
        }
    };
    assert_eq!(seen, [2, 3]);
    assert_eq!(
        error.to_string(),
        "database state: the event after revision 4: corrupt: record is missing"
    );
}

#[test]
fn verify_covers_the_requested_range() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = TestStore::open(&directory(folder.path()), all_records());
    history(&mut fixture);
    // (range, events, versions, last revision). An event that contains the range's start is verified; one that extends past its end is not.
    for (range, events, versions, revision) in [
        (0..=8, 7, 6, 8),
        (3..=7, 4, 4, 7),
        (6..=8, 3, 4, 8),
        (1..=5, 4, 2, 4),
        (8..=8, 1, 1, 8),
        (2..=u64::MAX, 6, 6, 8),
    ] {
        let verified = fixture.store.verify(range.clone(), |_| {}).unwrap();
        assert_eq!(
            (verified.events, verified.versions, verified.revision),
            (events, versions, revision),
            "{range:?}"
        );
        let recorded = fixture.store.recorded_at(revision).unwrap().unwrap();
        assert_eq!(verified.digest, recorded.digest, "{range:?}");
    }
}

/// Verification can be cancelled at every callback, and makes no further call.
#[test]
fn verify_can_be_cancelled() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = TestStore::open(&directory(folder.path()), all_records());
    for number in 2..700 {
        let key = map(&format!("m{number}"));
        fixture.commit(objects(number, vec![put(&key, "1")]));
    }
    let mut all = 0;
    fixture.store.verify(0..=u64::MAX, |_| all += 1).unwrap();
    assert!(all > 5, "{all}");
    for max in 0..all {
        let mut asked = 0;
        let ended = fixture.store.verify_while(0..=u64::MAX, |_| {
            asked += 1;
            asked <= max
        });
        assert!(matches!(ended, Err(VerifyError::Cancelled)), "{ended:?}");
        assert_eq!(asked, max + 1);
    }
}

#[test]
fn a_database_without_its_position_is_not_opened() {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let mut fixture = TestStore::open(&directory, all_records());
    history(&mut fixture);
    assert_eq!(fixture.store.applied().0, Position { term: 1, index: 7 });
    drop(fixture);
    let disk = directory
        .open("state", &DiskOptions::without_wal())
        .unwrap();
    tamper(&*disk, &Tamper::Lose(b"m".to_vec()));
    assert!(
        !disk
            .scan(&Range::all(), Order::Ascending, 1)
            .unwrap()
            .is_empty()
    );
    drop(disk);
    let error = Store::open(directory, "state", all_records())
        .err()
        .unwrap();
    assert_eq!(
        error.to_string(),
        "database state: store metadata: corrupt: record is missing"
    );
}
