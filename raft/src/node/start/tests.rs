//! Tests of which data directories a server accepts at start-up.

use std::fs;
use std::path::Path;

use raft_storage::FileDirectory;
use seams::{
    Batch, Directory, MemoryHub, Synced, SystemClock, SystemEntropy, TaskGroup, ThreadRuntime,
};

use super::*;
use crate::codec::{self, FlatVote};
use crate::types::Vote;

/// Returns the start-up error, or an empty string on success.
fn start(folder: &Path) -> String {
    let seams = Seams {
        directory: Arc::new(FileDirectory::open(folder).unwrap()),
        network: MemoryHub::default().plug("server-1"),
        clock: Arc::new(SystemClock),
        runtime: Arc::new(ThreadRuntime),
        entropy: Arc::new(SystemEntropy),
        task_group: TaskGroup::new(),
    };
    let opened = open_log(&NodeConfig::new(1, "test"), &seams);
    opened
        .err()
        .map_or_else(String::new, |error| error.to_string())
}

fn started(folder: &Path) {
    assert_eq!(start(folder), "");
}

/// The state after an interrupted first start.
fn begun(folder: &Path) {
    stored::begin(&*log(folder)).unwrap();
}

fn voted(folder: &Path) {
    let mut batch = Batch::new();
    let vote = codec::encode(&FlatVote::from(&Vote::new(1, 1)));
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
async fn a_server_starts_on_a_disk_that_is_new_or_whole() {
    type Step = fn(&Path);
    const LOG_GONE: &str = "has used the data directory before, but its Raft log is missing";
    const NODE_GONE: &str = "its identity file 'node' is missing";
    // The steps applied to the directory, and a part of the expected error ("" for success).
    let rows: [(&[Step], &str); 9] = [
        (&[], ""),
        (&[begun], ""),
        (&[started], ""),
        (&[started, voted], ""),
        (&[started, node_removed], ""),
        (&[started, log_removed], LOG_GONE),
        (&[started, log_emptied], LOG_GONE),
        (&[started, voted, log_emptied], LOG_GONE),
        (&[started, voted, node_removed], NODE_GONE),
    ];
    for (number, (steps, expected)) in rows.into_iter().enumerate() {
        let folder = tempfile::tempdir().unwrap();
        steps.iter().for_each(|step| step(folder.path()));
        // The first attempt must not change the result of the second.
        for _ in 0..2 {
            let said = start(folder.path());
            let right = said.is_empty() == expected.is_empty() && said.contains(expected);
            assert!(right, "row {number}: {said:?}");
        }
    }
}
