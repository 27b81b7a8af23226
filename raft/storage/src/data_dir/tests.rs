//! The data directory, and the databases that it opens, on real files.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;

use seams::contract;

use super::lock::LOCK_FILE;
use super::*;

#[test]
fn the_real_disks_keep_the_contract() {
    let folder = tempfile::tempdir().unwrap();
    let directory = FileDirectory::open(folder.path()).unwrap();
    contract::disk(&directory);
    contract::directory(&directory);
}

#[test]
fn directory_is_restricted_to_its_owner() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("server-1");
    // A new folder, then an existing world-readable one.
    for before in [None, Some(0o755)] {
        if let Some(mode) = before {
            fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
        }
        FileDirectory::open(&path).unwrap();
        let mode = fs::metadata(&path).unwrap().mode() & 0o777;
        assert_eq!(mode, 0o700, "{before:?}");
    }
}

#[test]
fn locked_directory_names_the_holding_process() {
    let folder = tempfile::tempdir().unwrap();
    let held = FileDirectory::open(folder.path()).unwrap();
    let refused = FileDirectory::open(folder.path()).unwrap_err();
    assert!(
        matches!(refused, DiskError::InUse { pid: Some(pid), .. } if pid == std::process::id()),
        "{refused}"
    );
    drop(held);
    FileDirectory::open(folder.path()).unwrap();
}

#[test]
fn free_space_is_positive_and_within_the_total() {
    let folder = tempfile::tempdir().unwrap();
    let capacity = FileDirectory::open(folder.path())
        .unwrap()
        .capacity()
        .unwrap();
    assert!(
        capacity.free > 0 && capacity.free <= capacity.total,
        "{capacity:?}"
    );
}

#[test]
fn ballast_takes_blocks_and_outlives_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let directory = FileDirectory::open(folder.path()).unwrap();
    assert_eq!(directory.ballast(), Some(0));
    directory.set_ballast(1 << 20).unwrap();
    drop(directory);
    let directory = FileDirectory::open(folder.path()).unwrap();
    assert!(directory.ballast() >= Some(1 << 20));
    assert_eq!(fs::read(folder.path().join("ballast")).unwrap(), b"");
    directory.set_ballast(0).unwrap();
    assert_eq!(directory.names().unwrap(), [LOCK_FILE]);
}

#[test]
fn interrupted_removal_is_finished_at_the_next_start() {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("state.removed")).unwrap();
    fs::write(folder.path().join("node.unfinished"), "half").unwrap();
    let directory = FileDirectory::open(folder.path()).unwrap();
    assert_eq!(directory.names().unwrap(), [LOCK_FILE]);
}

#[test]
fn a_small_file_with_a_flipped_bit_is_an_error_that_names_it() {
    let folder = tempfile::tempdir().unwrap();
    let directory = FileDirectory::open(folder.path()).unwrap();
    for content in [&b""[..], b"x", b"received-0123456789abcdef"] {
        directory.write_file("node", content).unwrap();
        assert_eq!(directory.read_file("node").unwrap().unwrap(), content);
        let path = folder.path().join("node");
        let good = fs::read(&path).unwrap();
        for bit in 0..8 * good.len() {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            fs::write(&path, bad).unwrap();
            let error = directory.read_file("node").unwrap_err();
            assert!(error.is_corrupt(), "bit {bit}: {error}");
            assert!(error.to_string().contains("/node"), "bit {bit}: {error}");
        }
    }
    // Files of earlier releases have no checksum.
    for content in [&b""[..], b"x", b"received-0123456789abcdef"] {
        fs::write(folder.path().join("node"), content).unwrap();
        assert_eq!(directory.read_file("node").unwrap().unwrap(), content);
    }
}

#[test]
fn names_stay_inside_the_folder() {
    let folder = tempfile::tempdir().unwrap();
    let directory = FileDirectory::open(folder.path()).unwrap();
    for name in ["", ".", "..", "../x", "a/b", "/etc"] {
        assert!(directory.write_file(name, b"x").is_err(), "{name:?}");
        assert!(directory.read_at("state", name, 0, 1).is_err(), "{name:?}");
    }
}

#[test]
fn every_synced_write_syncs_the_wal_and_no_other_does() {
    let folder = tempfile::tempdir().unwrap();
    let directory = FileDirectory::open(folder.path()).unwrap();
    let disk = directory.open("log", &DiskOptions::with_wal()).unwrap();
    let write = |synced| {
        let before = disk.statistics().wal_syncs;
        let mut batch = seams::Batch::new();
        batch.put(&b"key"[..], &b"value"[..]);
        disk.write(batch, synced).unwrap();
        disk.statistics().wal_syncs - before
    };
    assert_eq!(write(seams::Synced::No), 0);
    assert_eq!(write(seams::Synced::Yes), 1);
}

#[test]
fn flushes_and_compactions_have_the_cpu_priority_of_writers() {
    let folder = tempfile::tempdir().unwrap();
    let directory = FileDirectory::open(folder.path()).unwrap();
    let disk = directory
        .open("state", &DiskOptions::without_wal())
        .unwrap();
    // RocksDB sets a thread's priority when it takes a job.
    while disk.statistics().compaction_bytes == 0 {
        let mut batch = seams::Batch::new();
        batch.put(&b"key"[..], &b"value"[..]);
        disk.write(batch, seams::Synced::Yes).unwrap();
    }
    // "tid (name) state …": the nice value is the 19th field, and the scheduling policy the 41st.
    let priority = |stat: &str| {
        let fields = Vec::from_iter(stat.split_once(") ").unwrap().1.split(' '));
        [fields[16].to_owned(), fields[38].to_owned()]
    };
    let own = priority(&fs::read_to_string("/proc/thread-self/stat").unwrap());
    let threads = fs::read_dir("/proc/self/task").unwrap();
    let stats: Vec<_> = threads
        .filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("stat")).ok())
        .collect();
    for pool in ["(rocksdb:high", "(rocksdb:low"] {
        let threads = stats.iter().filter(|stat| stat.contains(pool));
        let mut priorities = Vec::from_iter(threads.map(|stat| priority(stat)));
        priorities.dedup();
        assert_eq!(priorities, std::slice::from_ref(&own), "{pool}");
    }
}

#[test]
fn exclusive_bytes_counts_files_that_only_the_checkpoint_has() {
    let folder = tempfile::tempdir().unwrap();
    let directory = FileDirectory::open(folder.path()).unwrap();
    let options = DiskOptions::without_wal();
    let disk = directory.open("state", &options).unwrap();
    let mut batch = seams::Batch::new();
    for number in 0..1_000_u32 {
        batch.put(number.to_be_bytes().to_vec(), vec![number as u8; 1_000]);
    }
    disk.write(batch, seams::Synced::Yes).unwrap();
    disk.checkpoint("before").unwrap();
    assert_eq!(directory.exclusive_bytes("before").unwrap(), 0);
    let files = directory.files("before").unwrap();
    let shared = files.iter().filter(|file| {
        Path::new(&file.name)
            .extension()
            .is_some_and(is_hard_linked)
    });
    let shared: u64 = shared.map(|file| file.len).sum();
    assert!(shared > 0);

    let mut batch = seams::Batch::new();
    (0..1_000_u32).for_each(|number| batch.delete(number.to_be_bytes().to_vec()));
    disk.write(batch, seams::Synced::Yes).unwrap();
    disk.reclaim().unwrap();
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(30);
    while directory.exclusive_bytes("before").unwrap() < shared {
        assert!(std::time::Instant::now() < deadline);
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    disk.checkpoint("after").unwrap();
    assert_eq!(directory.exclusive_bytes("after").unwrap(), 0);
}

#[test]
fn a_damaged_file_is_an_error_that_names_it() {
    // Small values are in SST files and large ones in blob files. The blob offsets hit a record, the header, a header flag and the footer.
    for (value, suffix, at) in [
        (100, ".sst", 40),
        (1_000, ".blob", 700),
        (1_000, ".blob", 0),
        (1_000, ".blob", 20),
        (1_000, ".blob", usize::MAX),
        (100, "CURRENT", 0),
        (100, "CURRENT", 12),
        (100, "CURRENT", usize::MAX),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let directory = FileDirectory::open(folder.path()).unwrap();
        let options = DiskOptions::without_wal();
        let disk = directory.open("state", &options).unwrap();
        let mut batch = seams::Batch::new();
        for number in 0..1_000_u32 {
            batch.put(number.to_be_bytes().to_vec(), vec![number as u8; value]);
        }
        disk.write(batch, seams::Synced::Yes).unwrap();
        drop(disk);
        let file = directory
            .files("state")
            .unwrap()
            .into_iter()
            .find(|file| file.name.ends_with(suffix))
            .unwrap();
        let path = folder.path().join("state").join(&file.name);
        let mut content = fs::read(&path).unwrap();
        let at = at.min(content.len() - 1);
        content[at] ^= 0x01;
        fs::write(&path, content).unwrap();
        let read = directory.open("state", &options).and_then(|disk| {
            seams::Reader::scan(&*disk, &seams::Range::all(), seams::Order::Ascending, 100)
        });
        let error = read.unwrap_err();
        assert!(matches!(error, DiskError::Corrupt { .. }), "{error}");
        // RocksDB does not name a corrupt blob file, so the error names its database.
        let named = match suffix {
            ".blob" => folder.path().join("state").display().to_string(),
            _ => file.name,
        };
        assert!(error.to_string().contains(&named), "{error}");
        // A database without CURRENT must not be taken for a new one.
        fs::remove_file(folder.path().join("state/CURRENT")).unwrap();
        let error = directory.open("state", &options).err().unwrap();
        assert!(error.is_corrupt(), "{error}");
        assert!(error.to_string().contains("CURRENT is missing"), "{error}");
    }
}

#[test]
fn space_of_deleted_keys_is_reclaimed() {
    let folder = tempfile::tempdir().unwrap();
    let directory = FileDirectory::open(folder.path()).unwrap();
    let disk = directory
        .open("state", &DiskOptions::without_wal())
        .unwrap();
    // Incompressible values. Only nine in ten are deleted, so no file becomes empty.
    let mut random = 7_u64;
    let mut value = || -> Vec<u8> {
        std::iter::repeat_with(|| {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            (random >> 56) as u8
        })
        .take(4 << 10)
        .collect()
    };
    let (batches, each) = (16_u32, 100_u32);
    for batch in 0..batches {
        let mut writes = seams::Batch::new();
        for number in 0..each {
            writes.put((batch * each + number).to_be_bytes().to_vec(), value());
        }
        disk.write(writes, seams::Synced::Yes).unwrap();
    }
    let full = disk.size().unwrap();
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(30);
    let mut number = 0;
    while disk.size().unwrap() > full / 2 {
        assert!(
            std::time::Instant::now() < deadline,
            "{} of {full} bytes are left",
            disk.size().unwrap()
        );
        let mut deletes = seams::Batch::new();
        for key in (number..batches * each)
            .take(100)
            .filter(|key| key % 10 > 0)
        {
            deletes.delete(key.to_be_bytes().to_vec());
        }
        number += 100;
        // Writes continue after the deletions have ended, as on a real server.
        deletes.put(&b"z"[..], number.to_be_bytes().to_vec());
        disk.write(deletes, seams::Synced::Yes).unwrap();
        disk.reclaim().unwrap();
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
}

#[test]
fn corruption_tracking_does_not_change_reads_or_writes() {
    use seams::{Batch, DamageTracker, Synced, track_damage};
    let folder = tempfile::tempdir().unwrap();
    let directory = FileDirectory::open(folder.path()).unwrap();
    let options = DiskOptions::without_wal();
    let (damages, disk) = (
        Arc::new(DamageTracker::default()),
        directory.open("state", &options),
    );
    let disk = track_damage(disk.unwrap(), damages.clone());
    let mut batch = Batch::new();
    for number in 0..9_u8 {
        batch.put(vec![number], vec![number; 600]);
    }
    disk.write(batch, Synced::Yes).unwrap();
    assert_eq!(
        contract::content(&*disk),
        contract::content(&*disk.view().unwrap())
    );
    assert_eq!(contract::content(&*disk).len(), 9);
    assert_eq!((damages.count(), damages.first()), (0, None));
}
