//! Tests of the log on real files that are truncated, as by a crash, or have a flipped bit, as on a bad disk.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use openraft::RaftLogReader;
use openraft::storage::IOFlushed;
use openraft::type_config::TypeConfigExt;
use raft_storage::FileDirectory;
use seams::{Directory, DiskError, DiskOptions, ThreadRuntime};
use tempfile::TempDir;

use super::*;
use crate::types::{EntryPayload, Payload};

const ENTRIES: u64 = 6;
const SECTOR: usize = 512;

fn entry(index: u64) -> Entry {
    let payload = format!("payload {index} that says enough to be told from others");
    let payload = EntryPayload::Normal(Payload(Bytes::from(payload)));
    Entry {
        log_id: Position { term: 1, index }.into(),
        payload,
    }
}

fn open(folder: &Path) -> io::Result<LogStore> {
    let directory = FileDirectory::open(folder).unwrap();
    let disk = directory.open("log", &DiskOptions::with_wal());
    LogStore::open(disk.map_err(io::Error::other)?, &ThreadRuntime)
}

/// The log's only segment file.
fn segment(folder: &Path) -> PathBuf {
    let files = fs::read_dir(folder.join("log")).unwrap();
    let files = files.map(|file| file.unwrap().path());
    let mut segments = files.filter(|path| path.extension().is_some_and(|end| end == "segment"));
    let newest = segments.next().unwrap();
    assert_eq!(segments.next(), None);
    newest
}

/// The segment's content without its trailing zeros, rounded up to a whole sector.
fn content(folder: &Path) -> Vec<u8> {
    let mut content = fs::read(segment(folder)).unwrap();
    let zeros = content.iter().rev().take_while(|byte| **byte == 0).count();
    content.truncate((content.len() - zeros).next_multiple_of(SECTOR));
    content
}

/// Writes a log with one sync per entry. Returns its folder and each entry's end offset.
async fn write_log() -> (TempDir, Vec<usize>) {
    let folder = tempfile::tempdir().unwrap();
    let mut log = open(folder.path()).unwrap();
    let mut ends = Vec::new();
    for index in 0..ENTRIES {
        let (sender, receiver) = Types::oneshot();
        log.append([entry(index)], IOFlushed::signal(sender))
            .await
            .unwrap();
        receiver.await.unwrap().unwrap();
        ends.push(content(folder.path()).len());
    }
    (folder, ends)
}

/// Copies the log, replacing its segment's content.
fn copy_with_segment(folder: &Path, content: &[u8]) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    fs::create_dir(copy.path().join("log")).unwrap();
    let name = segment(folder).file_name().unwrap().to_owned();
    fs::write(copy.path().join("log").join(name), content).unwrap();
    // An existing spare avoids preallocating the next segment.
    let spare = fs::File::create(copy.path().join("log/0.spare")).unwrap();
    spare.set_len(8 << 20).unwrap();
    copy
}

async fn entries(log: &mut LogStore) -> Vec<Entry> {
    log.try_get_log_entries(..).await.unwrap()
}

/// A torn entry is discarded entirely, and every complete entry before it is kept.
#[tokio::test]
async fn a_torn_write_leaves_whole_entries() {
    let (folder, ends) = write_log().await;
    let content = content(folder.path());
    for len in (0..=content.len()).step_by(5).chain([content.len()]) {
        let torn = copy_with_segment(folder.path(), &content[..len]);
        let mut log = open(torn.path()).unwrap();
        let whole = ends.iter().filter(|end| **end <= len).count() as u64;
        let want: Vec<_> = (0..whole).map(entry).collect();
        assert_eq!(entries(&mut log).await, want, "truncated at {len}");
    }
}

/// Corruption must not be mistaken for a torn write, because the entries after it were acknowledged.
#[tokio::test]
async fn flipped_bit_fails_the_open() {
    let (folder, ends) = write_log().await;
    let content = content(folder.path());
    for at in 0..content.len() {
        let mut bad = content.clone();
        bad[at] ^= 1 << (at * 5 % 8);
        let damaged = copy_with_segment(folder.path(), &bad);
        let Err(error) = open(damaged.path()) else {
            panic!("flipped at {at}, of records that end at {ends:?}: corruption not detected");
        };
        let error = error.to_string();
        let named = error.contains("corrupt") && error.contains("/log/1.segment");
        assert!(named, "flipped at {at}: {error}");
    }
}

/// An entry is corrupted while the log is open. Both the read error and the server's status name the entry.
#[tokio::test]
async fn corruption_after_open_fails_the_read() {
    const CORRUPTED: u64 = 3;
    // Too long to be stored inline in the write-ahead log's index.
    let long = |index: u64| Entry {
        payload: EntryPayload::Normal(Payload(Bytes::from(vec![index as u8 + 1; 5_000]))),
        ..entry(index)
    };
    let folder = tempfile::tempdir().unwrap();
    let mut log = open(folder.path()).unwrap();
    let (sender, receiver) = Types::oneshot();
    log.append((0..ENTRIES).map(long), IOFlushed::signal(sender))
        .await
        .unwrap();
    receiver.await.unwrap().unwrap();
    log.shared.inner.lock().cache.clear();

    let mut content = fs::read(segment(folder.path())).unwrap();
    let is_target = |window: &[u8]| window.iter().all(|byte| *byte == CORRUPTED as u8 + 1);
    let at = content.windows(100).position(is_target).unwrap();
    content[at] ^= 1;
    fs::write(segment(folder.path()), content).unwrap();
    for times in 1..=2 {
        let error = log.try_get_log_entries(..).await.unwrap_err();
        assert!(DiskError::wraps_corruption(&error), "{error}");
        let error = error.to_string();
        assert!(error.contains("entry 3 of the Raft log"), "{error}");
        assert!(error.contains("/log/1.segment"), "{error}");
        let damages = log.damages();
        assert_eq!((damages.count(), damages.first()), (times, Some(error)));
    }
    let intact: Vec<_> = (0..CORRUPTED).map(long).collect();
    assert_eq!(log.try_get_log_entries(..CORRUPTED).await.unwrap(), intact);
}
