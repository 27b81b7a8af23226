//! A snapshot transfer restarts when its sender or receiver dies, and continues when only chunks are lost.

use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use seams::{NetworkError, Peer};

use crate::cluster::intercepted::{Interceptor, intercepted};
use crate::cluster::{Cluster, POINTER, eventually};
use crate::snapshot::{count_calls, recorder, with_lagging_follower_on};

/// The folders of a server's complete and partial received snapshots.
fn received(cluster: &Cluster, id: u64) -> Vec<PathBuf> {
    let entries = fs::read_dir(cluster.folders[&id].path()).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let is_received = |path: &PathBuf| {
        let name = path.file_name().unwrap().to_string_lossy();
        name.starts_with("received-")
    };
    paths.filter(is_received).collect()
}

#[tokio::test(start_paused = true)]
async fn interrupted_snapshot_restarts_and_leaves_no_files() {
    for receiver_dies in [true, false] {
        let (sent, wrap_network) = recorder();
        let (mut cluster, leader, lagging, last) = with_lagging_follower_on(wrap_network).await;
        let other = (1..=3).find(|id| ![leader, lagging].contains(id)).unwrap();
        eventually(async || {
            let purged = cluster.node(other).status().purged?;
            (purged.index > 100).then_some(())
        })
        .await;
        cluster.run(lagging, None).await.unwrap();
        // The first chunk has arrived once the second is sent.
        eventually(async || (count_calls(&sent, "raft.snapshot-chunk", 0) >= 2).then_some(()))
            .await;
        assert_eq!(count_calls(&sent, "raft.snapshot-end", 0), 0);
        let partial = received(&cluster, lagging).pop().unwrap();

        if receiver_dies {
            let files = fs::read_dir(&partial).unwrap();
            let files = files.map(|file| file.unwrap().path());
            let kept: Vec<_> = files.map(|file| (file.clone(), fs::read(file))).collect();
            assert!(!kept.is_empty());
            cluster.kill(lagging);
            let folder = cluster.folders[&lagging].path();
            drop(eventually(async || raft_storage::FileDirectory::open(folder).ok()).await);
            // Restores the partial snapshot, which a dropped node removes but a killed process would leave.
            fs::create_dir_all(&partial).unwrap();
            for (file, content) in kept {
                fs::write(file, content.unwrap()).unwrap();
            }
            cluster.run(lagging, None).await.unwrap();
        } else {
            cluster.kill(leader);
        }
        cluster.applied(last.index).await;
        assert!(count_calls(&sent, "raft.snapshot-begin", 0) >= 2);
        assert_eq!(
            cluster.probes[&lagging].payloads(),
            cluster.probes[&other].payloads()
        );

        // Only the state machine's current database remains.
        cluster.kill(lagging);
        let folder = cluster.folders[&lagging].path();
        let directory = eventually(async || raft_storage::FileDirectory::open(folder).ok()).await;
        let pointer = seams::Directory::read_file(&directory, POINTER).unwrap();
        let database = folder.join(String::from_utf8(pointer.unwrap()).unwrap());
        assert_ne!(database, partial);
        assert_eq!(received(&cluster, lagging), [database]);
    }
}

/// The number of chunks to drop.
const LOST: usize = 3;

/// Loses the first chunks that a server sends.
#[derive(Default)]
struct Lossy(AtomicUsize);

#[async_trait]
impl Interceptor for Lossy {
    async fn intercept(
        &self,
        to: &Peer,
        method: &'static str,
        _: usize,
    ) -> Result<(), NetworkError> {
        if method != "raft.snapshot-chunk" || self.0.fetch_add(1, Ordering::Relaxed) >= LOST {
            return Ok(());
        }
        Err(NetworkError::TimedOut {
            peer: to.to_string(),
            after: Duration::ZERO,
        })
    }
}

#[tokio::test(start_paused = true)]
async fn lost_chunk_is_retried_without_restarting() {
    let (sent, tap) = recorder();
    let wrap_network = move |network| tap(intercepted(network, Lossy::default()));
    let (mut cluster, leader, lagging, last) = with_lagging_follower_on(wrap_network).await;
    cluster.run(lagging, None).await.unwrap();
    cluster.applied(last.index).await;
    assert_eq!(
        cluster.probes[&lagging].payloads(),
        cluster.probes[&leader].payloads()
    );
    assert!(count_calls(&sent, "raft.snapshot-chunk", 0) > LOST);
    let sent = sent.lock().unwrap();
    let methods = sent.iter().map(|(_, method, _)| *method);
    let mut since = methods.skip_while(|method| *method != "raft.snapshot-chunk");
    assert!(since.all(|method| method != "raft.snapshot-begin"));
}
