//! Snapshots on real files: receiving, replacing and verifying them.

use super::receive::FILES_MAX;
use super::*;
use bytes::Bytes;
use raft_storage::FileDirectory;
use seams::{Batch, DiskOptions, Runtime, Synced, ThreadRuntime};
use std::fs;
use std::path::Path;

const TRANSFER: u64 = 7;

fn snapshots(folder: &Path) -> Snapshots {
    snapshots_of(folder, "state")
}

/// Opens the snapshots of a state machine whose database is `machine`.
fn snapshots_of(folder: &Path, machine: &str) -> Snapshots {
    let directory = FileDirectory::open(folder).unwrap();
    let remover = ThreadRuntime.worker("remove").unwrap();
    Snapshots::open(Arc::new(directory), machine, remover.into()).unwrap()
}

fn meta() -> WireSnapshotMeta {
    (&SnapshotMeta::default()).into()
}

fn fits(_: u64) -> Result<(), String> {
    Ok(())
}

fn chunk(file: &str, offset: u64, content: &'static [u8]) -> Chunk {
    Chunk {
        transfer: TRANSFER,
        file: file.to_owned(),
        offset,
        sha256: digest(content),
        content: Bytes::from_static(content),
    }
}

#[test]
fn invalid_chunk_is_rejected_with_its_file_and_offset() {
    let folder = tempfile::tempdir().unwrap();
    let snapshots = snapshots(folder.path());
    let files = vec![("a.sst".to_owned(), 8), ("b.blob".to_owned(), 3)];
    snapshots
        .begin_receive(TRANSFER, meta(), files, fits)
        .unwrap();
    let refused = |chunk: Chunk, expected: &str| {
        let error = snapshots.receive_chunk(&chunk).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    };
    let mut flipped = chunk("a.sst", 0, b"0123");
    flipped.content = Bytes::from_static(b"0133");
    refused(flipped, "a.sst at 0: its SHA-256 does not match");
    let mut other = chunk("a.sst", 0, b"0123");
    other.sha256[31] ^= 1;
    refused(other, "a.sst at 0: its SHA-256 does not match");
    let more = chunk("b.blob", 0, b"abcd");
    refused(more, "b.blob at 0: longer than announced");
    let far = chunk("b.blob", u64::MAX, b"abc");
    refused(far, "longer than announced");
    for name in ["c.sst", "../state", ""] {
        refused(chunk(name, 0, b"0"), "not a file of this snapshot");
    }
    let mut unknown = chunk("a.sst", 0, b"0123");
    unknown.transfer += 1;
    refused(unknown, "is not in progress");
    refused(
        chunk("a.sst", 4, b"4567"),
        "the file has 0 bytes, expected 4",
    );

    // The rejected chunks left nothing behind. The transfer finishes only when both files are complete.
    snapshots
        .receive_chunk(&chunk("b.blob", 0, b"abc"))
        .unwrap();
    snapshots
        .receive_chunk(&chunk("a.sst", 0, b"0123"))
        .unwrap();
    let error = snapshots
        .finish_receive(TRANSFER)
        .err()
        .unwrap()
        .to_string();
    assert_eq!(error, "a.sst is not complete: 8 bytes were announced");
    snapshots
        .receive_chunk(&chunk("a.sst", 4, b"4567"))
        .unwrap();
    let (_, received) = snapshots.finish_receive(TRANSFER).unwrap();
    let whole = folder.path().join(received.name());
    assert_eq!(fs::read(whole.join("a.sst")).unwrap(), b"01234567");
    assert_eq!(fs::read(whole.join("b.blob")).unwrap(), b"abc");
    // A received snapshot that was not installed is removed on drop.
    drop((received, snapshots));
    assert!(!whole.exists());
}

#[test]
fn duplicate_chunk_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let snapshots = snapshots(folder.path());
    let files = vec![("a.sst".to_owned(), 8)];
    snapshots
        .begin_receive(TRANSFER, meta(), files, fits)
        .unwrap();
    let first = chunk("a.sst", 0, b"0123");
    let second = chunk("a.sst", 4, b"4567");
    for piece in [&first, &first, &second, &second, &first] {
        snapshots.receive_chunk(piece).unwrap();
    }
    for other in [chunk("a.sst", 0, b"0124"), chunk("a.sst", 3, b"3467")] {
        let error = snapshots.receive_chunk(&other).unwrap_err().to_string();
        assert!(
            error.ends_with("differs from the chunk already received"),
            "{error}"
        );
    }
    let (_, received) = snapshots.finish_receive(TRANSFER).unwrap();
    let whole = folder.path().join(received.name()).join("a.sst");
    assert_eq!(fs::read(whole).unwrap(), b"01234567");
}

#[test]
fn file_limit_allows_a_billion_events_and_fits_one_message() {
    let folder = tempfile::tempdir().unwrap();
    let snapshots = snapshots(folder.path());
    let files = |count: usize| -> Vec<(String, u64)> {
        let names = (0..count).map(|number| format!("{number:08}.blob"));
        names.map(|name| (name, 5 << 20)).collect()
    };
    let message = codec::encode(&files(FILES_MAX));
    let named: Vec<(String, u64)> = codec::decode(&message).unwrap();
    assert_eq!(named.len(), FILES_MAX);
    snapshots
        .begin_receive(1, meta(), files(200_000), fits)
        .unwrap();
    let refused = snapshots.begin_receive(2, meta(), files(FILES_MAX + 1), fits);
    let error = refused.unwrap_err().to_string();
    assert_eq!(
        error,
        "a snapshot of 500001 files exceeds the limit of 500000"
    );
}

#[test]
fn publish_does_not_wait_for_removal_of_the_old_snapshot() {
    let folder = tempfile::tempdir().unwrap();
    let taken = snapshots(folder.path());
    let (free, wait) = std::sync::mpsc::channel::<()>();
    let busy = move || {
        let _ = wait.recv();
    };
    taken.remover.submit(Box::new(busy)).unwrap();
    for index in [1, 2] {
        let name = format!("snapshot-1-{index}");
        taken.directory.append_at(&name, "a", 0, b"x").unwrap();
        taken.publish(&SnapshotMeta::default(), name).unwrap();
    }
    let before = folder.path().join("snapshot-1-1");
    let newest = folder.path().join("snapshot-1-2");
    assert!(before.exists());
    free.send(()).unwrap();
    drop(taken);
    assert!(!before.exists() && newest.exists());

    // If a crash prevents the removal, the next start does it.
    fs::create_dir(&before).unwrap();
    drop(snapshots(folder.path()));
    assert!(!before.exists() && newest.exists());
}

/// The begin message is duplicated: immediately, after the installation, and after a restart.
#[test]
fn duplicate_begin_does_not_restart_a_transfer() {
    let folder = tempfile::tempdir().unwrap();
    let files = || vec![("a.sst".to_owned(), 4)];
    let begin =
        |snapshots: &Snapshots, transfer| snapshots.begin_receive(transfer, meta(), files(), fits);
    let snapshots_before = snapshots(folder.path());
    begin(&snapshots_before, TRANSFER).unwrap();
    snapshots_before
        .receive_chunk(&chunk("a.sst", 0, b"0123"))
        .unwrap();
    begin(&snapshots_before, TRANSFER).unwrap();
    let (_, received) = snapshots_before.finish_receive(TRANSFER).unwrap();
    let name = received.name().to_owned();
    received.disown();
    drop(received);
    let database = folder.path().join(&name);
    let late = |snapshots: &Snapshots| {
        let error = begin(snapshots, TRANSFER).unwrap_err().to_string();
        assert_eq!(
            error,
            "snapshot transfer 0000000000000007 has already ended"
        );
        // Each new transfer replaces the one in progress.
        begin(snapshots, TRANSFER + 1).unwrap();
        begin(snapshots, TRANSFER + 2).unwrap();
        assert!(database.exists());
    };
    late(&snapshots_before);
    drop(snapshots_before);
    late(&snapshots_of(folder.path(), &name));
}

/// An unfinished snapshot is removed before the check, because its space may be needed.
#[test]
fn oversized_snapshot_is_refused_before_any_write() {
    let folder = tempfile::tempdir().unwrap();
    let snapshots = snapshots(folder.path());
    let files = || vec![("a.sst".to_owned(), 4), ("b.blob".to_owned(), 3)];
    snapshots.begin_receive(1, meta(), files(), fits).unwrap();
    let mut first = chunk("a.sst", 0, b"0123");
    first.transfer = 1;
    snapshots.receive_chunk(&first).unwrap();
    let received = || {
        let names = snapshots.directory.list().unwrap();
        names.into_iter().any(|name| name.starts_with("received-"))
    };
    assert!(received());
    let refused = snapshots.begin_receive(TRANSFER, meta(), files(), |bytes| {
        assert!(!received());
        assert_eq!(bytes, 7);
        Err("it does not fit".to_owned())
    });
    let refused = refused.unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::StorageFull);
    assert_eq!(refused.to_string(), "it does not fit");
    assert!(
        snapshots
            .receive_chunk(&chunk("a.sst", 0, b"0123"))
            .is_err()
    );
    assert!(!received());
}

/// A checkpoint with small values in SST files and large ones in a blob file, none of them read yet.
fn checkpoint(folder: &Path) -> (Snapshots, Snapshot) {
    let snapshots = snapshots(folder);
    let options = DiskOptions::without_wal().in_order(b"e");
    let disk = snapshots.directory.open("state", &options).unwrap();
    let mut batch = Batch::new();
    for number in 0..500_u32 {
        let key = |letter: &[u8]| [letter, &number.to_be_bytes()].concat();
        batch.put(key(b"e"), vec![number as u8; 100]);
        batch.put(key(b"v"), number.to_be_bytes().repeat(300));
    }
    disk.write(batch, Synced::Yes).unwrap();
    disk.checkpoint("snapshot-1-1").unwrap();
    let meta = SnapshotMeta::default();
    let snapshot = snapshots.publish(&meta, "snapshot-1-1".to_owned());
    (snapshots, snapshot.unwrap())
}

#[test]
fn verification_names_the_corrupt_file() {
    let folder = tempfile::tempdir().unwrap();
    let (snapshots, snapshot) = checkpoint(folder.path());
    let files = snapshots.files(&snapshot).unwrap();
    let of_kind = |kind: &str| {
        files
            .iter()
            .filter(|file| file.name.ends_with(kind))
            .count()
    };
    assert!(of_kind(".sst") >= 2 && of_kind(".blob") >= 1, "{files:?}");
    snapshots.verify(&snapshot).unwrap();
    assert_eq!(snapshots.damages().count(), 0);

    let is_data = |name: &str| name.ends_with(".sst") || name.ends_with(".blob");
    for file in files.iter().filter(|file| is_data(&file.name)) {
        let path = folder.path().join(snapshot.name()).join(&file.name);
        let good = fs::read(&path).unwrap();
        for at in [40, good.len() / 3, good.len() / 2] {
            let mut bad = good.clone();
            bad[at] ^= 0x10;
            // Replaces the file, because it is a hard link to the live database's.
            fs::remove_file(&path).unwrap();
            fs::write(&path, &bad).unwrap();
            let name = snapshot.name().to_owned();
            let again = Snapshot::new(&snapshots.directory, &snapshots.remover, name, false);
            let error = snapshots.verify(&again).unwrap_err();
            let what = format!("{} flipped at {at}: {error}", file.name);
            assert!(error.is_corrupt(), "{what}");
            // RocksDB does not name a corrupt blob file, so the error names the snapshot.
            let is_blob = file.name.ends_with(".blob");
            let named = if is_blob {
                path.parent().unwrap()
            } else {
                &path
            };
            assert!(
                error.to_string().contains(named.to_str().unwrap()),
                "{what}"
            );
            // The snapshot stays marked as corrupt, without being read again.
            assert!(snapshots.verify(&again).unwrap_err().is_corrupt());
            fs::write(&path, &good).unwrap();
        }
    }
    assert!(snapshots.damages().count() >= 6);
    snapshots.verify(&snapshot).unwrap();
}

#[tokio::test(start_paused = true)]
async fn replacement_of_a_corrupt_snapshot_is_rate_limited() {
    let folder = tempfile::tempdir().unwrap();
    let (snapshots, snapshot) = checkpoint(folder.path());
    assert!(!snapshots.should_replace(&snapshot));
    snapshot.mark_corrupt();
    assert!(snapshots.should_replace(&snapshot));
    assert!(!snapshots.should_replace(&snapshot));
    tokio::time::advance(REPLACE_INTERVAL).await;
    assert!(snapshots.should_replace(&snapshot));
}
