//! Writes are refused on a full disk, and compaction frees space.

use crate::harness::small_disk::taken;
use crate::harness::{MAPS, Server, Setup, server_with};
use eventstore::Horizons;
use replica::compaction::propose;
use replica::config::DiskReserve;
use serde_json::json;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::sleep;

/// What nothing makes smaller, in letters.
fn noise(number: u64) -> String {
    let mut random = number + 1;
    std::iter::repeat_with(|| {
        random = random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        char::from(b'!' + (random >> 58) as u8)
    })
    .filter(|letter| *letter != '"' && *letter != '\\')
    .take(50 << 10)
    .collect()
}

async fn create(server: &Server, name: &str) -> u16 {
    let map = json!({"metadata": {"name": name}});
    server.json("POST", MAPS, map).await.0
}

/// Without a snapshot what is removed would stay: the one before has all its files.
#[tokio::test(flavor = "multi_thread")]
async fn keeping_less_history_makes_room_on_a_full_disk() {
    const RESERVE: u64 = 80 << 20;
    let total = Arc::new(AtomicU64::new(1 << 40));
    let server = server_with(Setup {
        disk_reserve: DiskReserve::Bytes(RESERVE),
        disk: Some(total.clone()),
        ..Setup::default()
    })
    .await;
    assert_eq!(create(&server, "large").await, 201);
    let path = format!("{MAPS}/large");
    // Space is reclaimed once a quarter of the records are deletions, so these must outnumber those of a new cluster.
    for number in 0..800 {
        let map = json!({"metadata": {"name": "large"}, "data": {"text": noise(number)}});
        assert_eq!(server.json("PUT", &path, map).await.0, 200);
    }
    let replica = server.replica();
    replica.node().snapshot().await.unwrap();
    let mut status = replica.node().watch();
    status
        .wait_for(|status| status.snapshot.is_some())
        .await
        .unwrap();
    // What stays free of it is 10 MiB less than it should be.
    sleep(Duration::from_secs(2)).await;
    let folder: PathBuf = server.data_dir().to_owned();
    total.store(taken(&folder) + RESERVE - (10 << 20), Ordering::Relaxed);
    let until = async |what: &str, expected: u16| {
        for number in 0..600 {
            if create(&server, &format!("{what}-{number}")).await == expected {
                return;
            }
            sleep(Duration::from_millis(100)).await;
        }
        panic!("{what}: {:?}", replica.disk_monitor().own());
    };
    until("refused", 507).await;
    let before = replica.node().metrics().snapshots_taken;
    sleep(Duration::from_secs(5)).await;
    assert_eq!(create(&server, "still").await, 507);
    assert_eq!(replica.node().metrics().snapshots_taken, before);

    let horizons = Horizons {
        all: replica.view().revision,
        resources: Vec::new(),
    };
    propose(replica, horizons).await;
    until("taken", 201).await;
    let taken = replica.node().metrics().snapshots_taken - before;
    assert!((1..=3).contains(&taken), "{taken} snapshots");
}
