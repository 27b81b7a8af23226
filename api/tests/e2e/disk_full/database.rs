//! The state's database by itself, on a disk that another program fills.

use raft_storage::FileDirectory;
use seams::{Batch, Directory, DiskError, DiskOptions, Synced};

use crate::harness::disks::Disk;

fn put(key: &str) -> Batch {
    let mut batch = Batch::new();
    batch.put(key.as_bytes().to_vec(), b"value".to_vec());
    batch
}

#[test]
#[ignore = "system"]
fn the_first_write_or_flush_after_a_full_disk_succeeds() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Disk::in_memory_of(32 << 20, folder.path().join("disk"));
    let directory = FileDirectory::open(&disk.0).unwrap();
    let open = || Directory::open(&directory, "state", &DiskOptions::without_wal()).unwrap();
    let state = open();
    let fail_to_flush = |key| {
        state.write(put(key), Synced::No).unwrap();
        disk.fill_up();
        for result in [state.flush(), state.write(put("refused"), Synced::No)] {
            assert!(matches!(result, Err(DiskError::Full { .. })), "{result:?}");
        }
        // RocksDB checks for space at once, and must find none.
        std::thread::sleep(std::time::Duration::from_millis(500));
        disk.clear();
    };

    fail_to_flush("first");
    state.write(put("second"), Synced::No).unwrap();
    fail_to_flush("third");
    state.flush().unwrap();

    drop(state);
    let state = open();
    let found = ["first", "second", "third", "refused"]
        .map(|key| state.get(key.as_bytes()).unwrap().is_some());
    assert_eq!(found, [true, true, true, false]);
}
