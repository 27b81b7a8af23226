//! The behaviour that the RocksDB options are chosen for.

use std::thread;
use std::time::Duration;

use bytes::Bytes;
use seams::Reader;

use super::*;

/// Waits until no flush or compaction is pending or running.
pub(super) fn wait_for_background_work(disk: &RocksDb) {
    let busy = [
        "rocksdb.mem-table-flush-pending",
        "rocksdb.num-running-flushes",
        "rocksdb.compaction-pending",
        "rocksdb.num-running-compactions",
    ];
    let families = disk.families.handles(&disk.db).all();
    let is_busy = |property: &&str| {
        families.iter().any(|family| {
            let value = disk.db.property_int_value_cf(*family, *property);
            value.unwrap() > Some(0)
        })
    };
    while busy.iter().any(is_busy) {
        thread::sleep(Duration::from_millis(5));
    }
}

/// A unique pseudo-random key for each number.
pub(super) fn hashed_key(number: u32) -> Vec<u8> {
    number.wrapping_mul(2_654_435_761).to_be_bytes().to_vec()
}

#[test]
fn multi_get_keeps_the_order_of_its_keys() {
    let folder = tempfile::tempdir().unwrap();
    let disk = RocksDb::open(folder.path(), "state", &DiskOptions::without_wal()).unwrap();
    let mut batch = Batch::new();
    for number in (0..2_000_u32).filter(|number| !number.is_multiple_of(3)) {
        batch.put(hashed_key(number), number.to_be_bytes().to_vec());
    }
    disk.write(batch, Synced::No).unwrap();
    for count in [0, 1, 63, 64, 65, 512, 2_000] {
        let keys: Vec<_> = (0..count).map(hashed_key).collect();
        let keys: Vec<_> = keys.iter().map(Vec::as_slice).collect();
        let expected = (0..count).map(|number: u32| {
            let value = Bytes::from(number.to_be_bytes().to_vec());
            (!number.is_multiple_of(3)).then_some(value)
        });
        let expected: Vec<_> = expected.collect();
        assert_eq!(disk.multi_get(&keys).unwrap(), expected, "{count} keys");
    }
}

#[test]
fn write_amplification_of_random_keys_is_bounded() {
    const FLUSHES: u32 = 144;
    const EACH: u32 = 200;
    let folder = tempfile::tempdir().unwrap();
    let disk = RocksDb::open(folder.path(), "state", &DiskOptions::without_wal()).unwrap();
    for flush in 0..FLUSHES {
        let mut batch = Batch::new();
        for number in flush * EACH..(flush + 1) * EACH {
            let key = hashed_key(number);
            // Incompressible values, so that bytes are proportional to records.
            let value: Vec<u8> = (1..12)
                .flat_map(|part| hashed_key(number + (part << 20)))
                .collect();
            batch.put(key, value);
        }
        disk.write(batch, Synced::No).unwrap();
        disk.flush().unwrap();
        wait_for_background_work(&disk);
    }
    let written = disk.statistics();
    let times = written.compaction_bytes as f64 / written.flush_bytes as f64;
    // Each compaction of level 0 rewrites all records, so a trigger of 12 files would make it 144 / 12 / 2 = 6 times.
    assert!(times > 0.5 && times < 3.0, "{times} times");
    for number in 0..FLUSHES * EACH {
        assert!(
            disk.get(&hashed_key(number)).unwrap().is_some(),
            "{number} is gone"
        );
    }
}

#[test]
fn writes_are_nonblocking_unless_a_flush_is_pending() {
    let folder = tempfile::tempdir().unwrap();
    let options = DiskOptions {
        write_buffer_bytes: 256 << 10,
        // Flushing a full memtable takes seconds.
        background_bytes_per_s: 64 << 10,
        ..DiskOptions::without_wal()
    };
    let disk = RocksDb::open(folder.path(), "state", &options).unwrap();
    assert!(disk.can_write_without_blocking());
    let mut nonblocking = 0;
    for number in 0..300_u32 {
        let mut batch = Batch::new();
        batch.put(number.to_be_bytes().to_vec(), vec![number as u8; 1_024]);
        disk.write(batch, Synced::No).unwrap();
        nonblocking += u32::from(disk.can_write_without_blocking());
    }
    assert!((100..300).contains(&nonblocking), "{nonblocking} of 300");
    disk.flush().unwrap();
    assert!(disk.can_write_without_blocking());
}

/// RocksDB's own reader would take some corruption for the end of the file.
#[test]
fn a_torn_manifest_is_accepted_and_a_corrupt_one_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let options = DiskOptions::without_wal();
    let disk = RocksDb::open(folder.path(), "state", &options).unwrap();
    for number in 0..2 {
        let mut batch = Batch::new();
        batch.put(hashed_key(number), vec![1; 50]);
        disk.write(batch, Synced::Yes).unwrap();
    }
    let database = disk.path();
    drop(disk);

    let current = std::fs::read_to_string(database.join("CURRENT")).unwrap();
    let manifest = database.join(current.trim_end());
    let whole = std::fs::read(&manifest).unwrap();
    for len in 0..=whole.len() {
        std::fs::write(&manifest, &whole[..len]).unwrap();
        let found = framing::find_corruption(&database).unwrap();
        assert_eq!(found, None, "truncated at {len}");
    }

    // The high byte of the first record's length, and its type.
    for at in [5, 6] {
        let mut damaged = whole.clone();
        damaged[at] ^= 0x40;
        std::fs::write(&manifest, damaged).unwrap();

        let error = RocksDb::open(folder.path(), "state", &options)
            .err()
            .unwrap();
        assert!(matches!(error, DiskError::Corrupt { .. }), "{error}");
        let cause = "the record at byte 0 is damaged";
        assert!(error.to_string().contains(cause), "{error}");
    }
}
