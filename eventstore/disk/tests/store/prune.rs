//! Pruning does bounded work in each step, whatever the size of the events, and frees disk space.

use crate::builders::*;
use crate::folder::{TestStore, directory};
use eventstore::{Actor, Command, Horizons, Proposal};
use eventstore_disk::{Pruned, ReadError, StoreConfig};
use std::path::Path;
use std::time::Duration;

/// The number of changes in each event.
const CHANGES: usize = 1_000;
const EVENTS: u128 = 8;
/// The step size that the server uses.
const MAX_EVENTS: usize = 256;

/// Each change deletes at most two records, the replaced version and a tombstone. A step ends with the event that reaches its limit.
const RECORDS_MAX: u64 = 2 * (2_000 + CHANGES as u64);

fn check_steps(fixture: &TestStore, events: u64) {
    let (mut steps, mut gone) = (0, 0);
    loop {
        let pruned = fixture.store.prune(MAX_EVENTS).unwrap();
        assert!(pruned.records <= RECORDS_MAX, "{pruned:?}");
        (steps, gone) = (steps + 1, gone + pruned.events);
        if !pruned.more {
            break;
        }
    }
    assert!(steps >= EVENTS / 3, "all in {steps} steps");
    assert_eq!(gone, events);
    assert_eq!(fixture.store.prune(MAX_EVENTS).unwrap(), Pruned::default());
    fixture
        .store
        .verify(fixture.store.horizon()..=u64::MAX, |_| {})
        .unwrap();
}

#[test]
fn a_step_ends_where_events_have_many_changes() {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let mut fixture = TestStore::open(&directory, StoreConfig::default());
    fixture.commit(with_actor(
        proposal(200, Command::RaiseVersion { level: 2 }),
        server(),
    ));
    let mut newest = 0;
    for number in 0..EVENTS {
        let changes =
            (0..CHANGES).map(|name| put(&map(&format!("map-{name}")), &number.to_string()));
        newest = fixture.commit(objects(2 + number, changes.collect()));
    }
    let before: Vec<_> = fixture.store.view().objects().cloned().collect();
    let setup_events = newest - EVENTS as u64 * CHANGES as u64;
    // Prune by the resource's horizon, and then by the global one.
    let asked = Horizons {
        all: 0,
        resources: vec![("configmaps".into(), newest)],
    };
    fixture.commit(proposal(100, Command::Prune(asked)));
    check_steps(&fixture, setup_events + EVENTS as u64 - 1);
    let asked = Horizons {
        all: newest,
        resources: Vec::new(),
    };
    fixture.commit(proposal(101, Command::Prune(asked)));
    check_steps(&fixture, setup_events + EVENTS as u64 - 1);
    let after: Vec<_> = fixture.store.view().objects().cloned().collect();
    assert_eq!(after, before);
}

/// The total size of the SST files, which hold the events.
fn table_bytes(folder: &Path) -> u64 {
    let files = std::fs::read_dir(folder.join("state")).unwrap();
    let paths = files.map(|file| file.unwrap().path());
    paths
        .filter(|path| path.extension().is_some_and(|kind| kind == "sst"))
        .map(|path| std::fs::metadata(path).map_or(0, |metadata| metadata.len()))
        .sum()
}

/// An event of a KiB that can't be compressed, most of it in its envelope.
fn numbered(number: u64) -> Vec<Proposal> {
    let mut actor = user();
    if let Actor::User { client, .. } = &mut actor {
        let part = |part: u64| {
            let mixed = (number << 8 | part).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            format!("{:016x}", mixed ^ mixed >> 29)
        };
        *client = (0..64).map(part).collect::<String>().into();
    }
    let key = map(&format!("map-{}", number % 50));
    let change = put(&key, &number.to_string());
    let proposal = objects(1_000 + u128::from(number), vec![change]);
    vec![with_actor(proposal, actor)]
}

/// The horizon follows the writes, and finally leaves only the last thousand events.
#[test]
fn pruning_frees_space_without_rewriting_retained_events() {
    const EVENTS: u64 = 50_000;
    const STEP: u64 = 500;
    const KEPT: u64 = 10_000;
    const LEFT: u64 = 1_000;
    const BUFFER_BYTES: usize = 1 << 20;
    /// An allowance for newly flushed data, data that awaits a flush, and records other than events.
    const SLACK_BYTES: u64 = 16 * BUFFER_BYTES as u64;
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let mut config = StoreConfig::default();
    config.disk.write_buffer_bytes = BUFFER_BYTES;
    let mut fixture = TestStore::open(&directory, config.clone());
    fixture.commit(with_actor(
        proposal(200, Command::RaiseVersion { level: 2 }),
        server(),
    ));
    let mut number = 200;
    let mut prune = |fixture: &mut TestStore, left: u64| {
        number += 1;
        let asked = Horizons {
            all: fixture.store.view().revision - left,
            resources: Vec::new(),
        };
        fixture.commit(proposal(number, Command::Prune(asked)));
        while fixture.store.prune(MAX_EVENTS).unwrap().more {}
    };
    let mut max = 0;
    for from in (0..EVENTS).step_by(STEP as usize) {
        fixture.apply((from..from + STEP).map(numbered).collect());
        if from + STEP == KEPT {
            fixture.store.flush().unwrap();
            println!("{} bytes are retained", table_bytes(folder.path()));
        } else if from >= KEPT {
            prune(&mut fixture, KEPT);
            max = max.max(table_bytes(folder.path()));
        }
    }
    let written = fixture.store.disk_statistics();
    println!("peak size {max} bytes: {written:?}");
    prune(&mut fixture, LEFT);
    // Each step reclaims the files that earlier steps dropped. RocksDB removes no file while an older one is being written.
    let mut left = max;
    for _ in 0..100 {
        fixture.store.prune(MAX_EVENTS).unwrap();
        left = table_bytes(folder.path());
        if left < SLACK_BYTES {
            break;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    println!("{left} bytes are left");
    drop(fixture);

    let fixture = TestStore::open(&directory, config);
    let horizon = fixture.store.horizon();
    let newest = fixture.store.view().revision;
    assert!(horizon + LEFT >= newest - 1);
    let verified = fixture.store.verify(0..=u64::MAX, |_| {}).unwrap();
    assert_eq!(verified.revision, newest);
    let before = fixture.store.recorded_at(horizon - 1);
    assert!(
        matches!(before, Err(ReadError::Compacted { .. })),
        "{before:?}"
    );
    assert!(left < SLACK_BYTES, "{left} bytes are left");
    assert!(
        4 * written.compaction_bytes < written.flush_bytes,
        "{written:?}"
    );
}
