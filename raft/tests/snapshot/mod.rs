//! A follower behind the purged log catches up from a snapshot.

use crate::cluster::slow_elections;
use crate::*;
use tokio::sync::Semaphore;

/// Starts three servers, kills one, and purges the entries that it needs. Returns the cluster, the leader, that follower and the last
/// position.
async fn with_lagging_follower() -> (Cluster, u64, u64, Position) {
    with_lagging_follower_on(|network| network).await
}

/// Like `with_lagging_follower`, with a wrapper around each server's network.
pub async fn with_lagging_follower_on(
    wrap_network: impl Fn(Arc<dyn Network>) -> Arc<dyn Network> + Send + Sync + 'static,
) -> (Cluster, u64, u64, Position) {
    let configure = |config: &mut NodeConfig| {
        slow_elections(config);
        config.snapshot_log_bytes = 64 << 10;
        config.keep_entries = 10;
        config.keep_lagging_bytes = 0;
    };
    let mut cluster = Cluster::start_with_network(3, configure, wrap_network).await;
    let leader = cluster.leader().await;
    let lagging = (1..=3).find(|id| *id != leader).unwrap();
    cluster.append(payload(0)).await;
    cluster.kill(lagging);
    let mut last = None;
    for number in 1..=300 {
        last = Some(cluster.append(vec![number as u8; 2_000]).await);
    }
    let last = last.unwrap();
    eventually(async || {
        let purged = cluster.node(leader).status().purged?;
        (purged.index > 100).then_some(())
    })
    .await;
    (cluster, leader, lagging, last)
}

#[tokio::test(start_paused = true)]
async fn follower_behind_the_purged_log_installs_a_snapshot() {
    let (mut cluster, leader, lagging, last) = with_lagging_follower().await;
    cluster.run(lagging, None).await.unwrap();
    cluster.applied(last.index).await;
    assert_eq!(
        cluster.probes[&lagging].payloads(),
        cluster.probes[&leader].payloads()
    );

    // Replication continues from the snapshot, even after a restart.
    cluster.kill(lagging);
    let next = cluster.append(payload(301)).await;
    cluster.run(lagging, None).await.unwrap();
    cluster.applied(next.index).await;
    assert_eq!(
        cluster.probes[&lagging].payloads(),
        cluster.probes[&leader].payloads()
    );
}

/// The recipient, method and length of each call.
pub type Sent = Arc<Mutex<Vec<(String, &'static str, usize)>>>;

/// Records all calls, and delays snapshot chunks and reads.
struct Recorder(Sent);

/// Returns a list of calls, and the network wrapper that fills it.
pub fn recorder() -> (
    Sent,
    impl Fn(Arc<dyn Network>) -> Arc<dyn Network> + Send + Sync + 'static,
) {
    let sent = Sent::default();
    let known = sent.clone();
    let wrap_network = move |inner| intercepted(inner, Recorder(known.clone()));
    (sent, wrap_network)
}

/// Counts the calls of `method` with more than `more_than` bytes.
pub fn count_calls(sent: &Sent, method: &str, more_than: usize) -> usize {
    let sent = sent.lock().unwrap();
    let is_match = |(_, sent, len): &&(String, &str, usize)| *sent == method && *len > more_than;
    sent.iter().filter(is_match).count()
}

#[async_trait]
impl Interceptor for Recorder {
    async fn intercept(
        &self,
        to: &Peer,
        method: &'static str,
        bytes: usize,
    ) -> Result<(), NetworkError> {
        let takes_ms = match method {
            "raft.snapshot-chunk" => 200,
            // Makes the batching of reads independent of the machine's load.
            "raft.read-by" => 10,
            _ => 0,
        };
        if takes_ms > 0 {
            sleep(Duration::from_millis(takes_ms)).await;
        }
        let what = (to.name.clone(), method, bytes);
        self.0.lock().unwrap().push(what);
        Ok(())
    }
}

/// Holds back the end of each snapshot transfer until the test releases it.
struct HoldSnapshotEnd(Arc<Semaphore>);

#[async_trait]
impl Interceptor for HoldSnapshotEnd {
    async fn intercept(
        &self,
        _: &Peer,
        method: &'static str,
        _: usize,
    ) -> Result<(), NetworkError> {
        if method == "raft.snapshot-end" {
            let _ = self.0.acquire().await.unwrap();
        }
        Ok(())
    }
}

/// The receiver needs the entries written during the transfer, which are far more than `keep_entries`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_snapshot_is_enough_despite_concurrent_writes() {
    const WRITTEN: u64 = 100;
    let (sent, wrap_network) = recorder();
    let arrives = Arc::new(Semaphore::new(0));
    let held = arrives.clone();
    let wrap_network =
        move |network| intercepted(wrap_network(network), HoldSnapshotEnd(held.clone()));
    let (mut cluster, leader, lagging, before) = with_lagging_follower_on(wrap_network).await;
    let node = cluster.node(leader).clone();
    let writer = tokio::spawn(async move {
        loop {
            node.append(vec![7; 2_000].into(), None).await.unwrap();
        }
    });
    cluster.run(lagging, None).await.unwrap();
    let applied = |id: u64| cluster.node(id).status().applied.map_or(0, |at| at.index);
    eventually(async || (applied(leader) > before.index + WRITTEN).then_some(())).await;
    arrives.add_permits(Semaphore::MAX_PERMITS);
    eventually(async || (applied(lagging) + 10 >= applied(leader)).then_some(())).await;
    let written = applied(leader) - before.index;
    println!("{written} entries were written meanwhile");
    assert_eq!(count_calls(&sent, "raft.snapshot-end", 0), 1);

    // The follower has caught up, so purging resumes.
    eventually(async || {
        let purged = cluster.node(leader).status().purged?;
        (purged.index > before.index + written).then_some(())
    })
    .await;
    writer.abort();
}

/// Each server's minimum free space. `u64::MAX` makes its disk count as full.
static KEEP_FREE: LazyLock<[Arc<AtomicU64>; 4]> = LazyLock::new(Default::default);

fn set_full(id: u64, full: bool) {
    let floor = if full { u64::MAX } else { 0 };
    KEEP_FREE[id as usize].store(floor, Ordering::Relaxed);
}

/// The leader probes the follower periodically with one entry, and the follower remains a voter.
#[tokio::test(start_paused = true)]
async fn follower_with_a_full_disk_catches_up_when_space_is_freed() {
    let (sent, wrap_network) = recorder();
    let configure = |config: &mut NodeConfig| {
        slow_elections(config);
        config.snapshot_log_bytes = 64 << 10;
        config.keep_entries = 10;
        config.keep_lagging_bytes = 0;
        config.keep_free = KEEP_FREE[config.id as usize].clone();
    };
    let cluster = Cluster::start_with_network(3, configure, wrap_network).await;
    let leader = cluster.leader().await;
    let [full, other] = [1, 2].map(|next| 1 + (leader - 1 + next) % 3);
    let first = cluster.append(payload(0)).await;
    cluster.applied(first.index).await;
    let term = cluster.node(leader).status().term;

    set_full(full, true);
    sleep(Duration::from_secs(1)).await;
    let last_log = cluster.node(full).status().last_log;
    sent.lock().unwrap().clear();
    let since = Instant::now();
    let mut last = first;
    for number in 0..20 {
        last = cluster.append(vec![number; 2_000]).await;
    }
    sleep(Duration::from_secs(3)).await;
    let status = cluster.node(full).status();
    assert_eq!((status.last_log, status.failed), (last_log, None));
    let why = cluster.node(full).low_disk_reason().unwrap();
    assert!(why.contains("refusing log entries"), "{why}");
    sent.lock()
        .unwrap()
        .retain(|(to, ..)| *to == peer(full).name);
    let tries = count_calls(&sent, "raft.append", 1_500);
    // Once a second.
    let max = 1 + since.elapsed().as_secs() as usize;
    assert!((1..=max).contains(&tries), "{tries} of {max} times");
    let all = count_calls(&sent, "raft.append", 5_000);
    assert!(all <= 1, "{all} times more than one entry");
    set_full(full, false);
    cluster.applied(last.index).await;
    assert_eq!(cluster.node(full).low_disk_reason(), None);

    // The follower falls behind the purged log. No snapshot is sent either until there is space.
    set_full(full, true);
    sleep(Duration::from_secs(1)).await;
    sent.lock().unwrap().clear();
    let since = Instant::now();
    for number in 0..200 {
        last = cluster.append(vec![number; 2_000]).await;
    }
    let why = eventually(async || {
        let why = cluster.node(full).low_disk_reason()?;
        why.contains("snapshot").then_some(why)
    });
    println!("{}", why.await);
    sleep(Duration::from_secs(2)).await;
    let asked = count_calls(&sent, "raft.snapshot-begin", 0);
    // Once in ten seconds.
    let max = 1 + since.elapsed().as_secs() as usize / 10;
    assert!((1..=max).contains(&asked), "{asked} of {max} times");
    assert_eq!(count_calls(&sent, "raft.snapshot-chunk", 0), 0);
    set_full(full, false);
    cluster.applied(last.index).await;
    assert_eq!(
        cluster.probes[&full].payloads(),
        cluster.probes[&leader].payloads()
    );
    assert_eq!(cluster.node(leader).status().term, term);

    // With both followers full, nothing commits until one is told that the quorum needs it.
    set_full(full, true);
    set_full(other, true);
    sleep(Duration::from_secs(1)).await;
    let node = cluster.node(leader).clone();
    let append = tokio::spawn(async move { node.append(payload(1), None).await });
    sleep(Duration::from_secs(2)).await;
    assert!(!append.is_finished());
    cluster.node(other).set_needed_for_quorum(true);
    append.await.unwrap().unwrap();
}

/// The state machine has already switched to the received database, so the next start needs it.
#[tokio::test(start_paused = true)]
async fn late_installation_failure_keeps_the_received_database() {
    let (mut cluster, leader, lagging, _) = with_lagging_follower().await;
    cluster.fail_installed = true;
    cluster.run(lagging, None).await.unwrap();
    eventually(async || cluster.node(lagging).status().failed).await;
    cluster.kill(lagging);
    let directory = eventually(async || {
        raft_storage::FileDirectory::open(cluster.folders[&lagging].path()).ok()
    })
    .await;
    let name = seams::Directory::read_file(&directory, POINTER).unwrap();
    let name = String::from_utf8(name.unwrap()).unwrap();
    assert!(name.starts_with("received-"), "{name}");
    assert!(
        seams::Directory::exists(&directory, &name).unwrap(),
        "{name}"
    );
    drop(directory);

    cluster.fail_installed = false;
    cluster.run(lagging, None).await.unwrap();
    let last = cluster.append(payload(301)).await;
    cluster.applied(last.index).await;
    assert_eq!(
        cluster.probes[&lagging].payloads(),
        cluster.probes[&leader].payloads()
    );
}

/// At most one chunk is in flight, however large the snapshot and however slow the receiver.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sender_buffers_at_most_one_chunk() {
    const CHUNK: u64 = 1 << 20;
    let configure = |config: &mut NodeConfig| {
        config.snapshot_log_bytes = 4 << 20;
        config.keep_entries = 10;
        config.keep_lagging_bytes = 0;
    };
    let mut cluster =
        Cluster::start_with_wrappers(3, configure, counted::network, counted::disk).await;
    let leader = cluster.leader().await;
    let lagging = (1..=3).find(|id| *id != leader).unwrap();
    cluster.append(payload(0)).await;
    cluster.kill(lagging);
    // Incompressible data.
    let mut random = 7_u64;
    let mut noise = || -> Vec<u8> {
        std::iter::repeat_with(|| {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (random >> 56) as u8
        })
        .take(200_000)
        .collect()
    };
    let mut last = cluster.append(noise()).await;
    for _ in 0..80 {
        last = cluster.append(noise()).await;
    }
    eventually(async || {
        let purged = cluster.node(leader).status().purged?;
        // The snapshot then has more than eight chunks.
        (purged.index > 40).then_some(())
    })
    .await;

    // While the first large chunk is held back, the sender reads no more.
    cluster.run(lagging, None).await.unwrap();
    eventually(async || (counted::in_flight() > CHUNK / 10).then_some(())).await;
    let read = counted::read();
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(counted::read(), read);
    // Releases all chunks.
    counted::CHUNK_PERMITS.add_permits(1_000);
    cluster.applied(last.index).await;
    let (read, max) = (counted::read(), counted::peak_in_flight());
    assert!(read > 8 * CHUNK, "the snapshot has only {read} bytes");
    assert!(max <= CHUNK, "{max} of {read} bytes were held at once");
    assert_eq!(
        cluster.probes[&lagging].payloads(),
        cluster.probes[&leader].payloads()
    );
}

/// The leader's checkpoint is corrupt but its state is not, so it takes and sends a new snapshot.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_snapshot_is_replaced_before_sending() {
    const SNAPSHOT_LOG_BYTES: u64 = 256 << 10;
    let configure = |config: &mut NodeConfig| {
        config.snapshot_log_bytes = SNAPSHOT_LOG_BYTES;
        config.keep_entries = 10;
        config.keep_lagging_bytes = 0;
    };
    for kind in [".sst", ".blob"] {
        let mut cluster = Cluster::start(3, configure).await;
        let leader = cluster.leader().await;
        let lagging = (1..=3).find(|id| *id != leader).unwrap();
        cluster.append(payload(0)).await;
        cluster.kill(lagging);
        let mut last = None;
        for number in 1..=300_u32 {
            // Values for both SST and blob files.
            let len = if number % 2 == 0 { 300 } else { 4_000 };
            last = Some(cluster.append(vec![number as u8; len]).await);
        }
        // Waits until no snapshot is due. One that is still flushing has no folder yet, and would replace the corrupted one.
        cluster.applied(last.unwrap().index).await;
        let is_settled = |node: &raft::Node| {
            let is_purged = node.status().purged.is_some_and(|at| at.index > 20);
            is_purged && node.metrics().log_bytes < SNAPSHOT_LOG_BYTES
        };
        eventually(async || cluster.nodes.values().all(is_settled).then_some(())).await;
        // Both running servers' snapshots, because either may be the leader later. An incomplete one has a temporary name.
        let snapshots = || {
            let others = cluster.folders.iter().filter(|(id, _)| **id != lagging);
            let entries = others.flat_map(|(_, folder)| std::fs::read_dir(folder.path()).unwrap());
            let paths = entries.map(|entry| entry.unwrap().path());
            let is_snapshot = |path: &PathBuf| {
                let name = path.file_name().unwrap().to_string_lossy();
                name.starts_with("snapshot-") && path.is_dir()
            };
            paths.filter(is_snapshot).collect::<BTreeSet<_>>()
        };
        let taken = eventually(async || {
            let before = snapshots();
            sleep(Duration::from_millis(100)).await;
            let whole = before.iter().all(|path| path.extension().is_none());
            // A replaced snapshot is removed asynchronously.
            let servers = before.iter().map(|path| path.parent());
            let servers = servers.collect::<BTreeSet<_>>().len();
            (whole && servers == before.len() && snapshots() == before).then_some(before)
        })
        .await;
        let damaged: Vec<_> = taken
            .iter()
            .flat_map(|snapshot| std::fs::read_dir(snapshot).unwrap())
            .map(|file| file.unwrap().path())
            .filter(|path| path.to_string_lossy().ends_with(kind))
            .collect();
        assert!(!damaged.is_empty());
        for path in &damaged {
            let mut content = std::fs::read(path).unwrap();
            // The first record, or block.
            content[50] ^= 1;
            // Replaces the file, because it is a hard link to the live database's.
            std::fs::remove_file(path).unwrap();
            std::fs::write(path, content).unwrap();
        }
        cluster.run(lagging, None).await.unwrap();
        cluster.applied(last.unwrap().index).await;
        assert_eq!(
            cluster.probes[&lagging].payloads(),
            cluster.probes[&leader].payloads()
        );
        let firsts: Vec<_> = cluster
            .nodes
            .values()
            .filter_map(|node| node.damages().1.first())
            .collect();
        let first = firsts.first().expect("the corruption should be detected");
        // RocksDB does not name a corrupt blob file, so the error names the snapshot.
        let named = damaged.iter().any(|path| {
            let path = if kind == ".blob" {
                path.parent().unwrap()
            } else {
                path
            };
            first.contains(path.to_str().unwrap())
        });
        assert!(named, "{first}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_continue_during_the_flush_before_a_snapshot() {
    let cluster = Cluster::start(1, |config| config.snapshot_log_bytes = 64 << 10).await;
    cluster.append("first").await;
    let (flushing, slow) = std::sync::mpsc::channel();
    let slow_flush = &cluster.probes[&1].slow_flush;
    *slow_flush.lock().unwrap() = Some(slow);
    let node = cluster.node(1);
    let written = async {
        cluster.append(vec![7; 64 << 10]).await;
        eventually(async || slow_flush.lock().unwrap().is_none().then_some(())).await;
        cluster.append("meanwhile").await
    };
    let written = tokio::time::timeout(Duration::from_secs(30), written).await;
    let written = written.expect("a write should not wait for the flush");
    assert_eq!(node.status().snapshot, None);
    drop(flushing);
    assert_eq!(eventually(async || node.status().snapshot).await, written);
}

#[tokio::test(flavor = "multi_thread")]
async fn stop_during_the_flush_cancels_the_snapshot() {
    let mut cluster = Cluster::start(1, |config| config.snapshot_log_bytes = 64 << 10).await;
    cluster.append("first").await;
    let (flushing, slow) = std::sync::mpsc::channel();
    let slow_flush = cluster.probes[&1].slow_flush.clone();
    *slow_flush.lock().unwrap() = Some(slow);
    cluster.append(vec![7; 64 << 10]).await;
    eventually(async || slow_flush.lock().unwrap().is_none().then_some(())).await;
    cluster.append("meanwhile").await;

    let stopped = tokio::time::timeout(Duration::from_secs(30), cluster.node(1).stop()).await;
    stopped
        .expect("a stop should not wait for the flush")
        .unwrap();
    let folder = cluster.folders[&1].path().to_owned();
    let names = || {
        let entries = std::fs::read_dir(&folder).unwrap();
        std::collections::BTreeSet::from_iter(entries.map(|entry| entry.unwrap().file_name()))
    };
    let left = names();
    drop(flushing);
    cluster.kill(1);
    // Anything that could still take a snapshot holds the state machine, which holds `slow_flush`.
    eventually(async || (Arc::strong_count(&slow_flush) == 1).then_some(())).await;
    assert_eq!(names(), left);

    cluster.run(1, None).await.unwrap();
    let written = [&b"first"[..], &[7; 64 << 10], b"meanwhile"];
    assert_eq!(cluster.probes[&1].payloads(), written);
}
