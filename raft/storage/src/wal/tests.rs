//! The write-ahead log on real files, with crashes and corruption.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::record::SECTOR;
use super::write::SPARES;
use super::*;
use seams::contract::content;

const LOG: &str = "log";

type Content = BTreeMap<Vec<u8>, Vec<u8>>;

fn open(parent: &Path) -> Result<Wal, DiskError> {
    Wal::open(parent, LOG)
}

fn put(key: &str, len: usize, byte: u8) -> Batch {
    let mut batch = Batch::new();
    batch.put(key.to_owned(), vec![byte; len]);
    batch
}

fn files(parent: &Path, kind: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(parent.join(LOG)).unwrap();
    let mut files: Vec<_> = files
        .map(|file| file.unwrap().path())
        .filter(|path| path.extension().is_some_and(|end| end == kind))
        .collect();
    files.sort();
    files
}

/// Copies the log, replacing one segment's content.
fn copy_with_segment(parent: &Path, segment: &Path, content: &[u8]) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    fs::create_dir(copy.path().join(LOG)).unwrap();
    for file in files(parent, "segment") {
        let to = copy.path().join(LOG).join(file.file_name().unwrap());
        if file == segment {
            fs::write(to, content).unwrap();
        } else {
            fs::copy(file, to).unwrap();
        }
    }
    // An existing spare avoids preallocating the next segment.
    let spare = fs::File::create(copy.path().join(LOG).join("0.spare")).unwrap();
    spare.set_len(SEGMENT_BYTES).unwrap();
    copy
}

/// Two logs, one in a new file and one in a recycled file, each with its current segment.
fn logs() -> Vec<(TempDir, PathBuf, Wal)> {
    let new = tempfile::tempdir().unwrap();
    let log = open(new.path()).unwrap();
    let segment = files(new.path(), "segment").pop().unwrap();
    let used = tempfile::tempdir().unwrap();
    let again = open(used.path()).unwrap();
    // Overwriting one key leaves no live data in the older segments.
    for round in 0..30 {
        again
            .write(put("large", 1 << 20, round), Synced::Yes)
            .unwrap();
    }
    again.write(put("large", 10, 0), Synced::Yes).unwrap();
    let current = lock(&again.writer).current().path.clone();
    let (at, bytes) = (lock(&again.writer).at as usize, fs::read(&current).unwrap());
    assert!(
        bytes[at..at + SECTOR] != [0; SECTOR],
        "{current:?} was not used before"
    );
    vec![(new, segment, log), (used, current, again)]
}

/// The segment's content up to a few sectors after `end`. The rest does not affect recovery.
fn beginning(segment: &Path, end: usize) -> Vec<u8> {
    let mut content = fs::read(segment).unwrap();
    content.truncate(end + 4 * SECTOR);
    content
}

#[test]
fn a_crash_keeps_whole_records_up_to_the_last_sync_at_least() {
    for (folder, segment, log) in logs() {
        log.write(put("synced", 700, 1), Synced::Yes).unwrap();
        let synced = content(&log);
        let begin = lock(&log.writer).at as usize;
        // Two unsynced records, of two and three sectors.
        log.write(put("one", 700, 2), Synced::No).unwrap();
        let one = content(&log);
        log.write(put("two", 1_200, 3), Synced::No).unwrap();
        let two = content(&log);
        let end = lock(&log.writer).at as usize;
        drop(log);
        let whole = beginning(&segment, end);
        let sectors = (end - begin) / SECTOR;
        assert_eq!(sectors, 5);
        for present in 0..1_u32 << sectors {
            let mut torn = whole.clone();
            for sector in (0..sectors).filter(|sector| present & (1 << sector) == 0) {
                let at = begin + sector * SECTOR;
                // Stands in for the sector's old content: zeros, or another sector of the recycled file.
                let before = whole[end..end + SECTOR].to_vec();
                torn[at..at + SECTOR].copy_from_slice(&before);
            }
            let folder = copy_with_segment(folder.path(), &segment, &torn);
            let want = match present {
                0b11111 => &two,
                present if present & 0b11 == 0b11 => &one,
                _ => &synced,
            };
            for round in ["recovered", "and again"] {
                let log = open(folder.path()).unwrap();
                assert!(content(&log) == *want, "{segment:?} {present:b}: {round}");
            }
            // New records are not confused with the remains of the torn ones.
            let log = open(folder.path()).unwrap();
            log.write(put("after", 100, 4), Synced::Yes).unwrap();
            let want = content(&log);
            drop(log);
            assert!(content(&open(folder.path()).unwrap()) == want);
        }
    }
}

#[test]
fn corruption_of_synced_records_is_not_mistaken_for_a_torn_write() {
    for (folder, segment, log) in logs() {
        let mut begins = Vec::new();
        for number in 0..3 {
            begins.push(lock(&log.writer).at as usize);
            log.write(put(&format!("key {number}"), 700, number), Synced::Yes)
                .unwrap();
        }
        let end = lock(&log.writer).at as usize;
        drop(log);
        let whole = beginning(&segment, end);
        let before = whole[end..end + SECTOR].to_vec();
        // The disk loses a sector of a record that the next record proves was synced.
        for begin in &begins[..2] {
            for sector in 0..2 {
                let mut lost = whole.clone();
                let at = begin + sector * SECTOR;
                lost[at..at + SECTOR].copy_from_slice(&before);
                assert_corrupt(
                    &copy_with_segment(folder.path(), &segment, &lost),
                    &format!("lost at {at}"),
                );
            }
        }
        // One flipped bit, at each written offset.
        for at in begins[0]..end {
            let mut flipped = whole.clone();
            flipped[at] ^= 1 << (at * 5 % 8);
            assert_corrupt(
                &copy_with_segment(folder.path(), &segment, &flipped),
                &format!("flipped at {at}"),
            );
        }
    }
}

fn assert_corrupt(folder: &TempDir, what: &str) {
    let Err(error) = open(folder.path()) else {
        panic!("{what}: corruption not detected");
    };
    assert!(
        matches!(error, DiskError::Corrupt { .. }),
        "{what}: {error}"
    );
    let error = error.to_string();
    assert!(
        error.contains(".segment") && error.contains("the record at byte"),
        "{what}: {error}"
    );
}

#[test]
fn corruption_after_open_fails_the_read() {
    let folder = tempfile::tempdir().unwrap();
    let log = open(folder.path()).unwrap();
    log.write(put("key", 2_000, 7), Synced::Yes).unwrap();
    let segment = files(folder.path(), "segment").pop().unwrap();
    let mut content = fs::read(&segment).unwrap();
    content[1_000] ^= 1;
    fs::write(&segment, content).unwrap();
    let error = log.get(b"key").unwrap_err();
    assert!(matches!(error, DiskError::Corrupt { .. }), "{error}");
    assert!(error.to_string().contains("segment"), "{error}");
}

/// Compares with a map, using values of all sizes, recycled files and restarts.
#[test]
fn log_matches_a_model_across_many_segments() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = open(folder.path()).unwrap();
    let mut model = Content::new();
    let mut random = 11_u64;
    let mut below = |limit: u64| {
        random = random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (random >> 33) % limit
    };
    for step in 0..2_800 {
        let mut batch = Batch::new();
        for _ in 0..=below(3) {
            let key = vec![b'k', below(20) as u8];
            match below(8) {
                0 => {
                    model.remove(&key);
                    batch.delete(key);
                }
                1 => {
                    let to = vec![b'k', key[1] + 3];
                    model.retain(|other, _| *other < key || *other >= to);
                    batch.delete_range(key, to);
                }
                size => {
                    let len = if size == 2 { 1 << 20 } else { 64 * size };
                    let value = vec![below(256) as u8; below(len) as usize];
                    model.insert(key.clone(), value.clone());
                    batch.put(key, value);
                }
            }
        }
        // A key that is written once, and must be carried forward from segment to segment.
        if step == 0 {
            model.insert(b"mark".to_vec(), b"once".to_vec());
            batch.put("mark", "once");
        }
        let synced = if below(2) == 0 {
            Synced::Yes
        } else {
            Synced::No
        };
        log.write(batch, synced).unwrap();
        if step % 40 == 0 {
            assert!(content(&log) == model, "step {step}");
            drop(log);
            log = open(folder.path()).unwrap();
            assert!(content(&log) == model, "step {step}, opened again");
        }
    }
    let rolled = lock(&log.writer).current().number;
    let kept = files(folder.path(), "segment").len() + files(folder.path(), "spare").len();
    // At most 20 values of 1 MiB are live.
    let limit = 5 + SPARES;
    assert!(kept <= limit, "{kept} of {rolled} files are kept");
    let rolled = rolled as usize;
    assert!(rolled > 2 * limit, "{rolled} segments were written");
}

#[test]
fn spares_are_limited_by_the_size_of_the_disk() {
    let limits = [64_u64, 512, 100 << 10].map(|mib| write::spares_max(mib << 20));
    assert_eq!(limits, [1, 2, SPARES]);
    let folder = tempfile::tempdir().unwrap();
    for number in 0..4 {
        let spare = fs::File::create(folder.path().join(format!("{number}.spare")));
        spare.unwrap().set_len(SEGMENT_BYTES).unwrap();
    }
    assert_eq!(Spare::all(folder.path(), 2).unwrap().len(), 2);
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2);
}

#[test]
fn a_record_larger_than_a_segment_gets_its_own() {
    let folder = tempfile::tempdir().unwrap();
    let log = open(folder.path()).unwrap();
    let large = SEGMENT_BYTES as usize + 1_000;
    for (key, len) in [("a", 10), ("large", large), ("z", 10)] {
        log.write(put(key, len, 5), Synced::Yes).unwrap();
    }
    let want = content(&log);
    drop(log);
    let log = open(folder.path()).unwrap();
    assert!(content(&log) == want);
    // The first segment was retired, because its one small value was carried forward.
    assert_eq!(files(folder.path(), "segment").len(), 2);
    // The oversized file is not recycled.
    log.write(put("large", 10, 5), Synced::Yes).unwrap();
    for round in 0..3 {
        log.write(put("a", SEGMENT_BYTES as usize / 2, round), Synced::Yes)
            .unwrap();
    }
    let sizes = files(folder.path(), "segment")
        .into_iter()
        .chain(files(folder.path(), "spare"));
    for file in sizes {
        assert_eq!(
            fs::metadata(&file).unwrap().len(),
            SEGMENT_BYTES,
            "{file:?}"
        );
    }
}

/// As when a server purges its log and stops.
#[test]
fn few_live_keys_do_not_pin_segments_after_a_purge() {
    let folder = tempfile::tempdir().unwrap();
    let log = open(folder.path()).unwrap();
    log.write(put("mark", 10, 1), Synced::Yes).unwrap();
    for number in 10..50 {
        log.write(
            put(&format!("entry-{number}"), 1 << 20, number),
            Synced::Yes,
        )
        .unwrap();
    }
    assert!(files(folder.path(), "segment").len() > 4);
    let mut batch = Batch::new();
    batch.delete_range("entry-10", "entry-48");
    log.write(batch, Synced::Yes).unwrap();
    let want = content(&log);
    assert_eq!(want.len(), 3);
    drop(log);
    assert!(files(folder.path(), "segment").len() <= 2);
    assert!(content(&open(folder.path()).unwrap()) == want);
}

/// The log grows, and is purged after each snapshot.
#[test]
fn regularly_purged_log_recycles_its_files() {
    use std::os::unix::fs::MetadataExt;

    let folder = tempfile::tempdir().unwrap();
    let log = open(folder.path()).unwrap();
    let all = || -> Vec<fs::File> {
        ["segment", "spare"]
            .into_iter()
            .flat_map(|kind| files(folder.path(), kind))
            .map(|file| fs::File::open(file).unwrap())
            .collect()
    };
    let inodes = |files: &[fs::File]| -> BTreeSet<u64> {
        let inode = |file: &fs::File| file.metadata().unwrap().ino();
        files.iter().map(inode).collect()
    };
    // The snapshot threshold in MiB, plus the entries that arrive while it is taken.
    let between = 80;
    let mut settled = Vec::new();
    for snapshot in 1..=4 {
        for entry in (snapshot - 1) * between..snapshot * between {
            log.write(put(&format!("{entry:05}"), 1 << 20, 1), Synced::Yes)
                .unwrap();
        }
        let mut batch = Batch::new();
        batch.delete_range("", format!("{:05}", snapshot * between - 20));
        log.write(batch, Synced::Yes).unwrap();
        if snapshot == 2 {
            // Held open, so that their inode numbers are not reused.
            settled = all();
        }
    }
    let new = &inodes(&all()) - &inodes(&settled);
    // One more file is needed if the last segment was nearly full.
    assert!(new.len() <= 1, "{} files are new", new.len());
}

#[test]
fn a_missing_segment_is_noticed() {
    let folder = tempfile::tempdir().unwrap();
    let log = open(folder.path()).unwrap();
    for number in 0..30 {
        log.write(put(&number.to_string(), 1 << 20, number), Synced::Yes)
            .unwrap();
    }
    drop(log);
    let segments = files(folder.path(), "segment");
    assert!(segments.len() > 3, "{segments:?}");
    fs::remove_file(&segments[1]).unwrap();
    let error = open(folder.path()).err().unwrap().to_string();
    assert!(error.contains("segment 2 is missing"), "{error}");
}
