//! A restart recovers the current objects from the current-revision index and the events after it.

use crate::builders::*;
use crate::folder::{TestStore, directory};
use eventstore::{Command, Horizons, Object};
use eventstore_disk::StoreConfig;
use seams::{Batch, Directory, DiskOptions, Order, Range, Synced};
use std::sync::Arc;

fn config_with_unindexed(max_unindexed_changes: usize) -> StoreConfig {
    StoreConfig {
        max_unindexed_changes,
        ..StoreConfig::default()
    }
}

/// Closes the store, runs `between` on its directory, and reopens it.
fn reopened(
    fixture: TestStore,
    directory: &Arc<dyn Directory>,
    max_unindexed_changes: usize,
    between: impl FnOnce(&dyn Directory),
) -> TestStore {
    fixture.store.flush().unwrap();
    drop(fixture);
    between(&**directory);
    TestStore::open(directory, config_with_unindexed(max_unindexed_changes))
}

fn current_objects(fixture: &TestStore) -> Vec<Arc<Object>> {
    fixture.store.view().objects().cloned().collect()
}

/// The names in the current-revision index. The store must be closed.
fn records(directory: &dyn Directory) -> Vec<String> {
    let disk = directory
        .open("state", &DiskOptions::without_wal())
        .unwrap();
    let records = disk
        .scan(&Range::prefix(*b"c"), Order::Ascending, usize::MAX)
        .unwrap();
    let name = |record: &[u8]| {
        let name = record.rsplit(|byte| *byte == 0).next().unwrap();
        String::from_utf8(name.to_vec()).unwrap()
    };
    records.iter().map(|(record, _)| name(record)).collect()
}

#[test]
fn only_cold_keys_are_written_to_the_index() {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let mut fixture = TestStore::open(&directory, config_with_unindexed(8));
    let hot = map("hot");
    for number in 0..20 {
        fixture.commit(objects(2 + 2 * number, vec![put(&hot, "")]));
        let cold = map(&format!("cold-{number:02}"));
        fixture.commit(objects(3 + 2 * number, vec![put(&cold, "")]));
    }
    let before = current_objects(&fixture);
    assert_eq!(before.len(), 21);
    let mut fixture = reopened(fixture, &directory, 8, |directory| {
        // The last eight changes are pending; four of them are to the hot key.
        let cold: Vec<String> = (0..16).map(|number| format!("cold-{number:02}")).collect();
        assert_eq!(records(directory), cold);
    });
    assert_eq!(current_objects(&fixture), before);
    // Remove one indexed key and one pending key. Both removals are then pending.
    for (number, name) in [(100, "cold-00"), (101, "hot")] {
        fixture.commit(objects(number, vec![remove(&map(name))]));
    }
    let before = current_objects(&fixture);
    assert_eq!(before.len(), 19);
    let mut fixture = reopened(fixture, &directory, 8, |directory| {
        assert!(records(directory).contains(&"cold-00".to_owned()));
    });
    assert_eq!(current_objects(&fixture), before);
    for number in 0..20 {
        fixture.commit(objects(200 + number, vec![put(&map("other"), "")]));
    }
    reopened(fixture, &directory, 8, |directory| {
        let cold: Vec<String> = (1..20).map(|number| format!("cold-{number:02}")).collect();
        assert_eq!(records(directory), cold);
    });
}

#[test]
fn index_is_written_before_its_events_are_pruned() {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let mut fixture = TestStore::open(&directory, config_with_unindexed(1_000));
    fixture.commit(with_actor(
        proposal(200, Command::RaiseVersion { level: 2 }),
        server(),
    ));
    for number in 0..30 {
        let name = format!("map-{}", number % 10);
        fixture.commit(objects(2 + number, vec![put(&map(&name), "")]));
    }
    let all = fixture.store.view().revision - 3;
    let horizons = Horizons {
        all,
        resources: Vec::new(),
    };
    fixture.commit(with_actor(
        proposal(100, Command::Prune(horizons)),
        server(),
    ));
    while fixture.store.prune(7).unwrap().more {}
    let before = current_objects(&fixture);
    let fixture = reopened(fixture, &directory, 1_000, |_| {});
    assert_eq!(current_objects(&fixture), before);
    fixture.store.verify(0..=u64::MAX, |_| {}).unwrap();
}

#[test]
fn older_database_without_index_checkpoint_opens() {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let mut fixture = TestStore::open(&directory, config_with_unindexed(0));
    for number in 0..10 {
        let name = format!("map-{}", number % 5);
        fixture.commit(objects(2 + number, vec![put(&map(&name), "")]));
    }
    let before = current_objects(&fixture);
    let mut fixture = reopened(fixture, &directory, 8, |directory| {
        let disk = directory
            .open("state", &DiskOptions::without_wal())
            .unwrap();
        let mut batch = Batch::new();
        batch.delete(b"u".to_vec());
        disk.write(batch, Synced::Yes).unwrap();
    });
    assert_eq!(current_objects(&fixture), before);
    fixture.commit(objects(100, vec![remove(&map("map-1"))]));
    fixture.commit(objects(101, vec![put(&map("map-2"), "")]));
    let before = current_objects(&fixture);
    let fixture = reopened(fixture, &directory, 8, |_| {});
    assert_eq!(current_objects(&fixture), before);
    fixture.store.verify(0..=u64::MAX, |_| {}).unwrap();
}
