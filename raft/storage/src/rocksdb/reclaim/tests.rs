//! Reclaiming on real files: how much it frees, how much it writes, and how much free space it needs.

use std::fs;
use std::ops::Range;
use std::path::Path;

use rocksdb::{DBCompactionStyle, Options};
use seams::{Batch, Disk, DiskOptions, Reader, Synced};

use super::files::Blob;
use super::*;
use crate::rocksdb::tests::{hashed_key, wait_for_background_work};

/// A compaction then takes 1 MiB.
const BUFFER_BYTES: usize = 64 << 10;

fn open(folder: &Path) -> RocksDb {
    let options = DiskOptions {
        write_buffer_bytes: BUFFER_BYTES,
        ..DiskOptions::without_wal().in_order(b"e")
    };
    RocksDb::open(folder, "state", &options).unwrap()
}

fn version(number: u32) -> Vec<u8> {
    [&b"v"[..], &hashed_key(number)].concat()
}

fn event(number: u32) -> Vec<u8> {
    [&b"e"[..], &number.to_be_bytes()].concat()
}

/// Incompressible bytes.
fn value(number: u32, len: usize) -> Vec<u8> {
    let mut state = u64::from(number) + 1;
    let words = std::iter::repeat_with(|| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        ((state >> 32) as u32).to_be_bytes()
    });
    words.flatten().take(len).collect()
}

fn write(disk: &RocksDb, numbers: Range<u32>, add: impl Fn(&mut Batch, u32)) {
    for chunk in Vec::from_iter(numbers).chunks(200) {
        let mut batch = Batch::new();
        chunk.iter().for_each(|number| add(&mut batch, *number));
        disk.write(batch, Synced::No).unwrap();
    }
}

/// The size of the tables and blob files.
fn used(folder: &Path) -> u64 {
    let files = fs::read_dir(folder).unwrap().flatten();
    let is_data = |kind: &std::ffi::OsStr| kind == "sst" || kind == "blob";
    let files = files.filter(|file| file.path().extension().is_some_and(is_data));
    files
        .flat_map(|file| file.metadata())
        .map(|file| file.len())
        .sum()
}

/// Runs cycles until one finds nothing, on a disk with `free` bytes left. Returns the bytes written and the most space used.
fn reclaim(disk: &RocksDb, free: u64, reserve: u64) -> (u64, u64) {
    wait_for_background_work(disk);
    let (folder, before) = (disk.path(), disk.statistics().compaction_bytes);
    let total = used(&folder) + free;
    let (_stop, stopped) = mpsc::channel();
    let reclaimer = Reclaimer {
        reserve: Arc::new(reserve.into()),
        free: Box::new(move || total.saturating_sub(used(&folder))),
        ..Reclaimer::new(disk, stopped)
    };
    let peak = thread::scope(|scope| {
        let cycles = scope.spawn(move || (0..100).any(|_| !reclaimer.cycle(false).unwrap()));
        let mut peak = 0;
        while !cycles.is_finished() {
            peak = peak.max(used(&disk.path()));
            thread::sleep(Duration::from_millis(1));
        }
        assert!(cycles.join().unwrap(), "reclaiming does not end");
        peak
    });
    (disk.statistics().compaction_bytes - before, peak)
}

#[test]
fn deleted_values_are_freed_with_little_free_space() {
    const BYTES: u32 = 20 << 20;
    const FREE: u64 = 3 << 20;
    // The size of a value, in a table or in a blob file; and which values are deleted, out of how many.
    type Row = (u32, fn(u32, u32) -> bool);
    let rows: [Row; 4] = [
        (400, |number, _| number % 5 < 2),
        (8_000, |number, _| number % 5 < 2),
        // A few current versions among the oldest values.
        (8_000, |number, all| number < all / 2 && number % 5 > 0),
        // Garbage behind more live blobs than the free space holds.
        (8_000, |number, all| number > all / 2 && number % 5 > 0),
    ];
    for (row, (len, is_deleted)) in rows.into_iter().enumerate() {
        let (folder, all) = (tempfile::tempdir().unwrap(), BYTES / len);
        let disk = open(folder.path());
        let value = |number| value(number, len as usize);
        write(&disk, 0..all, |batch, n| batch.put(version(n), value(n)));
        disk.flush().unwrap();
        wait_for_background_work(&disk);
        let full = used(&disk.path());
        write(&disk, 0..all, |batch, number| {
            if is_deleted(number, all) {
                batch.delete(version(number));
            }
        });
        wait_for_background_work(&disk);
        let before = used(&disk.path());
        let (_, peak) = reclaim(&disk, FREE, 2 * FREE);
        assert!(peak < before + FREE, "row {row}: {peak} after {before}");
        let left = used(&disk.path());
        assert!(left < full * 63 / 100, "row {row}: {left} of {full}");
        for number in 0..all {
            let expected = (!is_deleted(number, all)).then(|| value(number).into());
            assert_eq!(disk.get(&version(number)).unwrap(), expected);
        }
    }
}

#[test]
fn overwritten_blobs_are_freed_at_a_bounded_cost() {
    const EACH: u32 = 256;
    let folder = tempfile::tempdir().unwrap();
    let disk = open(folder.path());
    let (mut rewritten, mut live) = (0, 0);
    for round in 0..16 {
        let numbers = round * EACH..(round + 1) * EACH;
        write(&disk, numbers.clone(), |batch, number| {
            batch.put(version(number), value(number, 8_000));
        });
        disk.flush().unwrap();
        // Every sixteenth value stays whole, so no blob file becomes empty.
        write(&disk, numbers, |batch, number| {
            if number % 16 > 0 {
                batch.put(version(number), value(number, 100));
            }
        });
        live += u64::from(EACH) / 16 * (8_000 + 15 * 100);
        rewritten += reclaim(&disk, 1 << 30, 0).0;
        let left = used(&disk.path());
        assert!(left < live * 3 / 2, "round {round}: {left} for {live}");
    }
    let written = disk.statistics().written_bytes;
    assert!(rewritten < 2 * written, "{rewritten} for {written}");
}

#[test]
fn point_deletions_of_recent_events_leave_the_old_tables_alone() {
    let folder = tempfile::tempdir().unwrap();
    let disk = open(folder.path());
    let put = |batch: &mut Batch, number| batch.put(event(number), value(number, 200));
    write(&disk, 0..50_000, put);
    disk.flush().unwrap();
    // Below the reserve, all tables move to the bottom level.
    reclaim(&disk, 1 << 30, u64::MAX);
    let old = used(&disk.path());
    write(&disk, 50_000..52_000, put);
    disk.flush().unwrap();
    let recent = used(&disk.path()) - old;
    write(&disk, 50_000..52_000, |batch, number| {
        if number % 10 > 0 {
            batch.delete(event(number));
        }
    });
    let (written, _) = reclaim(&disk, 1 << 30, 0);
    let left = used(&disk.path()) - old;
    assert!(left < recent / 4, "{left} of {recent}");
    assert!(written < 2 * recent, "{written} for {recent}");
}

#[test]
fn a_little_garbage_is_freed_only_below_the_reserve() {
    let folder = tempfile::tempdir().unwrap();
    let disk = open(folder.path());
    write(&disk, 0..10_000, |batch, number| {
        batch.put(version(number), value(number, 400));
    });
    disk.flush().unwrap();
    reclaim(&disk, 1 << 30, u64::MAX);
    let full = used(&disk.path());
    write(&disk, 0..200, |batch, number| batch.delete(version(number)));
    assert_eq!(reclaim(&disk, 1 << 30, 0).0, 0);
    reclaim(&disk, 1 << 30, u64::MAX);
    assert!(used(&disk.path()) < full - 150 * 400);
}

#[test]
fn blob_files_are_chosen_by_garbage_and_free_space() {
    let sizes = Sizes {
        write_buffer: 32,
        compaction: 0,
    };
    // The garbage in files of 100 bytes, the free space above the reserve, and how many files are rewritten.
    for (garbage, spare, expected) in [
        (&[0, 0, 0][..], 1_000, 0),
        (&[5, 5, 5], 1_000, 0),
        (&[90, 90, 0], 1_000, 2),
        (&[0, 0, 90, 0], 1_000, 3),
        (&[0, 0, 90, 0], 200, 1),
        (&[0, 0, 90, 0], 199, 0),
    ] {
        let blobs = Vec::from_iter(garbage.iter().zip(1..).map(|(garbage, number)| Blob {
            number,
            live: 100 - garbage,
            garbage: *garbage,
            tables: Vec::new(),
        }));
        let (free, reserve) = (1_000 + spare, 1_000);
        let budget = Budget {
            free,
            reserve,
            sizes,
        };
        let files = Files {
            blobs,
            ..Files::default()
        };
        let plan = plan::rewrite_blobs(&files, budget.effort(files.bytes(), false), budget);
        let newest = plan.map_or(0, |(newest, _)| newest);
        let count = plan::age_cutoff(&files.blobs, newest) * garbage.len() as f64;
        assert_eq!((newest, count as u64), (expected, expected), "{garbage:?}");
    }
}

/// Earlier releases use universal compaction, and can receive a snapshot of this database.
#[test]
fn database_moves_between_universal_and_levelled_compaction() {
    let folder = tempfile::tempdir().unwrap();
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_compaction_style(DBCompactionStyle::Universal);
    options.set_write_buffer_size(BUFFER_BYTES);
    let universal = || {
        let families = ["default", "letter-65"].map(|name| (name, options.clone()));
        DB::open_cf_with_opts(&options, folder.path().join("state"), families).unwrap()
    };
    let db = universal();
    (0..5_000).for_each(|number| db.put(version(number), value(number, 400)).unwrap());
    db.flush().unwrap();
    drop(db);
    let disk = open(folder.path());
    write(&disk, 0..2_500, |batch, n| batch.delete(version(n)));
    reclaim(&disk, 1 << 30, 0);
    assert!(used(&disk.path()) < 2_500 * 500);
    drop(disk);
    let db = universal();
    for number in 0..5_000 {
        let expected = (number >= 2_500).then(|| value(number, 400));
        assert_eq!(db.get(version(number)).unwrap(), expected);
    }
}

/// A database of 24 MB, a third of which is deleted, that compacts at `bytes_per_s`.
fn slow_with_garbage(folder: &Path, bytes_per_s: u64) -> RocksDb {
    let open = |options| RocksDb::open(folder, "state", &options).unwrap();
    let disk = open(DiskOptions::without_wal());
    write(&disk, 0..60_000, |batch, number| {
        batch.put(version(number), value(number, 400));
    });
    disk.flush().unwrap();
    write(&disk, 0..20_000, |batch, n| batch.delete(version(n)));
    disk.flush().unwrap();
    drop(disk);
    open(DiskOptions {
        background_bytes_per_s: bytes_per_s,
        ..DiskOptions::without_wal()
    })
}

fn has_garbage(disk: &RocksDb) -> bool {
    let files = disk.db.live_files().unwrap();
    files.iter().any(|file| file.num_deletions > 0)
}

#[test]
fn close_cancels_the_compaction_and_a_later_one_completes() {
    let folder = tempfile::tempdir().unwrap();
    let disk = slow_with_garbage(folder.path(), 1 << 20);
    disk.reclaim().unwrap();
    let running = c"rocksdb.num-running-compactions";
    while disk.db.property_int_value(running).unwrap() == Some(0) {
        thread::sleep(Duration::from_millis(5));
    }
    drop(disk);
    let disk = RocksDb::open(folder.path(), "state", &DiskOptions::without_wal()).unwrap();
    assert!(has_garbage(&disk), "the compaction was not cancelled");
    reclaim(&disk, 1 << 30, 0);
    assert!(!has_garbage(&disk));
    assert!(disk.get(&version(20_000)).unwrap().is_some());
    assert!(disk.get(&version(19_999)).unwrap().is_none());
}

#[test]
fn compaction_is_rate_limited_and_yields_to_flushes() {
    const BYTES_PER_S: u64 = 4 << 20;
    /// Allows for the rate limiter's first burst, and for bytes that RocksDB has counted but not yet written.
    const SLACK: f64 = 1.5 * (1 << 20) as f64;
    let folder = tempfile::tempdir().unwrap();
    let disk = slow_with_garbage(folder.path(), BYTES_PER_S);
    let started = Instant::now();
    disk.reclaim().unwrap();
    let mut longest = Duration::ZERO;
    for number in (60_000..).take_while(|_| has_garbage(&disk)) {
        let written = disk.statistics().compaction_bytes as f64;
        let took = started.elapsed().as_secs_f64();
        let budget = took * BYTES_PER_S as f64 + SLACK;
        assert!(written <= budget, "{written} bytes after {took} s");
        // A concurrent write and its flush wait only for the I/O in progress.
        let write_started = Instant::now();
        let mut batch = Batch::new();
        batch.put(version(number), vec![7; 1_000]);
        disk.write(batch, Synced::Yes).unwrap();
        longest = longest.max(write_started.elapsed());
        thread::sleep(Duration::from_millis(150));
    }
    let took = started.elapsed();
    assert!(took > Duration::from_secs(2), "{took:?}");
    assert!(longest < took / 4, "a flush took {longest:?} of {took:?}");
}
