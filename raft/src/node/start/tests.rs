//! Tests of which data directories a server accepts at start-up.

use std::fs;
use std::path::Path;

use raft_storage::FileDirectory;
use seams::{Batch, Directory, MemoryHub, Synced, SystemClock, SystemEntropy, ThreadRuntime};

use super::*;
use crate::codec::{self, WireVote};
use crate::term::Term;
use crate::types::Vote;

/// Returns the start-up error, or an empty string on success.
fn start(folder: &Path) -> String {
    let seams = Seams {
        directory: Arc::new(FileDirectory::open(folder).unwrap()),
        network: MemoryHub::default().plug("server-1"),
        clock: Arc::new(SystemClock),
        runtime: Arc::new(ThreadRuntime),
        entropy: Arc::new(SystemEntropy),
    };
    let opened = open_log(&NodeConfig::new(1, "test"), &seams);
    opened.err().map_or_default(|error| error.to_string())
}

fn started(folder: &Path) {
    assert_eq!(start(folder), "");
}

/// The state after an interrupted first start.
fn log_initialized(folder: &Path) {
    stored::initialize(&*log(folder)).unwrap();
}

fn voted(folder: &Path) {
    let mut batch = Batch::new();
    let vote = codec::encode(&WireVote::from(&Vote::new(Term(1), 1)));
    batch.put(stored::VOTE_KEY, vote);
    log(folder).write(batch, Synced::Yes).unwrap();
}

fn log(folder: &Path) -> Arc<dyn seams::Disk> {
    let directory = FileDirectory::open(folder).unwrap();
    directory.open(LOG, &DiskOptions::with_wal()).unwrap()
}

fn log_removed(folder: &Path) {
    fs::remove_dir_all(folder.join(LOG)).unwrap();
}

/// As if the log's volume were not mounted.
fn log_emptied(folder: &Path) {
    log_removed(folder);
    fs::create_dir(folder.join(LOG)).unwrap();
}

fn node_removed(folder: &Path) {
    fs::remove_file(folder.join(NODE_FILE)).unwrap();
}

#[tokio::test]
async fn server_starts_only_on_a_new_or_complete_directory() {
    type Step = fn(&Path);
    const LOG_MISSING: &str = "has used the data directory before, but its Raft log is missing";
    const IDENTITY_MISSING: &str = "its identity file 'node' is missing";
    // The steps applied to the directory, and a part of the expected error ("" for success).
    let rows: [(&[Step], &str); 9] = [
        (&[], ""),
        (&[log_initialized], ""),
        (&[started], ""),
        (&[started, voted], ""),
        (&[started, node_removed], ""),
        (&[started, log_removed], LOG_MISSING),
        (&[started, log_emptied], LOG_MISSING),
        (&[started, voted, log_emptied], LOG_MISSING),
        (&[started, voted, node_removed], IDENTITY_MISSING),
    ];
    for (number, (steps, expected)) in rows.into_iter().enumerate() {
        let folder = tempfile::tempdir().unwrap();
        steps.iter().for_each(|step| step(folder.path()));
        // The first attempt must not change the result of the second.
        for _ in 0..2 {
            let error = start(folder.path());
            let as_expected = error.is_empty() == expected.is_empty() && error.contains(expected);
            assert!(as_expected, "row {number}: {error:?}");
        }
    }
}
