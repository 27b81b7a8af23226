//! The leader's archive as servers show it, and what goes wrong with it.

use super::{archiver, goes_on};
use crate::harness::{Server, cluster, lead, server};
use archive::chain::read_segment;
use archive::opener::Opener;
use archive::{
    Archive, ArchiveError, ArchiveStatus, Chains, Contents, Policy, SharedStatus, status,
};
use eventstore_disk::backup::Merge;
use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use object_store::{ObjectStoreExt, PutPayload};
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tokio::time::timeout;

const FOR_EVER: Duration = Duration::from_hours(1);
const OFTEN: Duration = Duration::from_millis(20);

async fn write(server: &Server, name: &str) {
    let map = json!({"metadata": {"name": name}});
    let maps = "/api/v1/namespaces/default/configmaps";
    assert_eq!(server.json("POST", maps, map).await.0, 201);
}

/// As a server with `--archive` does, of which its peers hear.
fn keeping(server: &Server, archive: &Archive, fails: &Arc<AtomicBool>) -> JoinHandle<()> {
    let (archive, fails) = (archive.clone(), fails.clone());
    let opener = Opener::of(move || {
        if fails.load(Ordering::Relaxed) {
            Err(ArchiveError::Refused("refused".to_owned()))
        } else {
            Ok(archive.clone())
        }
    });
    tokio::spawn(archiver(server, opener, Policy::default(), OFTEN / 5))
}

fn leader(servers: &[Server]) -> Option<usize> {
    servers
        .iter()
        .position(|server| server.replica().node().status().leads())
}

async fn until(
    server: &Server,
    seen: &SharedStatus,
    holds: impl Fn(&ArchiveStatus) -> bool,
) -> ArchiveStatus {
    for _ in 0..1_000 {
        if let Some(stands) = status(server.replica(), seen).filter(&holds) {
            return stands;
        }
        sleep(OFTEN).await;
    }
    panic!("it stands at {:?}", status(server.replica(), seen));
}

#[tokio::test(start_paused = true)]
async fn the_lag_is_told_while_nothing_comes_to_an_end() {
    let server = server().await;
    let store = ThrottledStore::new(InMemory::new(), ThrottleConfig::default());
    let store = Arc::new(store);
    let archive = Archive::in_store("memory:", store.clone());
    let seen = server.archiving().clone();
    let run = |opener| tokio::spawn(archiver(&server, opener, Policy::default(), OFTEN / 5));
    let keeping = run(Opener::of(move || Ok(archive.clone())));
    write(&server, "a").await;
    let written = server.replica().view().revision;
    let written = |stands: &ArchiveStatus| stands.revision >= Some(written) && stands.files > 0;
    let stands = until(&server, &seen, written).await;
    assert!(stands.lag_s < 2, "{stands:?}");

    // What was begun does not end.
    store.config_mut(|config| config.wait_put_per_call = FOR_EVER);
    write(&server, "b").await;
    let stands = until(&server, &seen, |stands| stands.lag_s >= 2).await;
    assert_eq!((stands.failures, &stands.error), (0, &None), "{stands:?}");
    keeping.abort();

    // What ends in failure, between two tries.
    let refused = || Err(ArchiveError::Refused("refused".to_owned()));
    let failing = run(Opener::of(refused));
    let stands = until(&server, &seen, |stands| stands.failures >= 2).await;
    assert!(stands.lag_s >= 2, "{stands:?}");
    let later = until(&server, &seen, |later| later.lag_s > stands.lag_s).await;
    assert_eq!(later.error.as_deref(), Some("refused"));
    failing.abort();
}

/// An archive that is begun late has what lived where history begins.
#[tokio::test(flavor = "multi_thread")]
async fn a_base_comes_first_where_history_was_pruned() {
    let server = server().await;
    write(&server, "often").await;
    goes_on(&server).await;
    let horizon = server.replica().store().horizon();
    assert!(horizon > 0);
    let archive = Archive::in_memory();
    let keeping = keeping(&server, &archive, &Arc::default());
    let written = server.replica().view().revision;
    let reached = |stands: &ArchiveStatus| stands.revision >= Some(written);
    until(&server, server.archiving(), reached).await;
    keeping.abort();
    let chains = Chains::of(&archive, server.replica().view().cluster).await;
    let chains = chains.unwrap();
    let [chain] = &chains.all[..] else {
        panic!("{chains:?}");
    };
    let base = chain.base.as_ref().unwrap();
    assert!((base.first..=base.head.beginning.revision).contains(&horizon));
    assert!(chain.last() >= written && chains.wrong.is_empty());
}

#[tokio::test(start_paused = true)]
async fn whoever_leads_next_knows_how_late_the_archive_is() {
    let servers = cluster(3).await;
    let (archive, fails) = (Archive::in_memory(), Arc::default());
    let all = servers
        .iter()
        .map(|server| keeping(server, &archive, &fails));
    let all: Vec<_> = all.collect();
    let first = leader(&servers).unwrap();
    write(&servers[first], "a").await;
    let written = servers[first].replica().view().revision;
    for server in &servers {
        let told = |stands: &ArchiveStatus| stands.revision >= Some(written);
        let stands = until(server, server.archiving(), told).await;
        assert_eq!((stands.lag_s, stands.error), (0, None));
    }

    fails.store(true, Ordering::Relaxed);
    write(&servers[first], "b").await;
    sleep(Duration::from_secs(3)).await;
    let to = &servers[(first + 1) % 3];
    lead(&servers, (first + 1) % 3).await;
    let leads = |_: &ArchiveStatus| to.replica().node().status().leads();
    let stands = until(to, to.archiving(), leads).await;
    assert!(stands.lag_s >= 3, "{stands:?}");
    let stands = until(to, to.archiving(), |stands| stands.failures > 1).await;
    assert!(stands.lag_s >= 3, "{stands:?}");
    fails.store(false, Ordering::Relaxed);
    let mended = |stands: &ArchiveStatus| stands.lag_s < 2 && stands.error.is_none();
    until(to, to.archiving(), mended).await;
    all.iter().for_each(JoinHandle::abort);
}

/// All servers were started again, and the archive does not say how far it reaches.
#[tokio::test(start_paused = true)]
async fn what_nobody_has_told_is_not_taken_for_archived() {
    let server = server().await;
    sleep(Duration::from_secs(2)).await;
    write(&server, "a").await;
    let fails = Arc::new(AtomicBool::new(true));
    let keeping = keeping(&server, &Archive::in_memory(), &fails);
    let stands = until(&server, server.archiving(), |stands| stands.failures > 0).await;
    assert!(stands.revision.is_none() && stands.lag_s >= 2, "{stands:?}");
    let (_, status) = server.get("/reckon/v1/status").await;
    let said = "the last archived revision is unknown: refused";
    assert_eq!(status["warnings"], json!([said]), "{status}");
    keeping.abort();
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_an_archive_is_noticed() {
    let servers = cluster(3).await;
    let first = leader(&servers).unwrap();
    let follower = &servers[(first + 1) % 3];
    let keeping = keeping(follower, &Archive::in_memory(), &Arc::default());
    let late = |stands: &ArchiveStatus| stands.error.is_some() && stands.lag_s > 0;
    until(follower, follower.archiving(), late).await;
    let (_, status) = follower.get("/reckon/v1/status").await;
    let why = format!(
        "the leader {} was started without --archive",
        servers[first].replica().name()
    );
    let said = status["warnings"][0].as_str().unwrap_or_default();
    assert!(said.ends_with(&why), "{status}");
    keeping.abort();
}

/// The archive's end, once all up to a revision is there.
async fn archived(server: &Server, revision: u64) -> ArchiveStatus {
    let holds =
        |stands: &ArchiveStatus| stands.revision >= Some(revision) && stands.error.is_none();
    until(server, server.archiving(), holds).await
}

/// As where this cluster's disks were put back to an earlier state.
///
/// It runs on one thread, so that no upload of the stopped archiver can add a file after the forged one.
#[tokio::test]
async fn an_archive_that_is_ahead_of_history_is_kept_beside_a_branch() {
    let server = server().await;
    let (archive, cluster) = (Archive::in_memory(), server.replica().view().cluster);
    let first = keeping(&server, &archive, &Arc::default());
    archived(&server, server.replica().view().revision).await;
    first.abort();
    assert!(first.await.unwrap_err().is_cancelled());
    let contents = archive.contents(cluster).await.unwrap();
    let (_, last) = contents.segments.last_key_value().unwrap();
    let mut segment = read_segment(&archive, last).await.unwrap();
    segment.head.last = 1 << 40;
    let (_, file) = Merge::begin(segment, None).finish().unwrap();
    archive.remove([last.clone()]).await.unwrap();
    assert!(archive.put_new(&last.name, file.into()).await.unwrap());

    let keeping = keeping(&server, &archive, &Arc::default());
    let before = archive.contents(cluster).await.unwrap();
    until(&server, server.archiving(), |it| {
        it.branch.as_deref() == Some("1") && it.proof().is_ok()
    })
    .await;
    assert_eq!(archive.contents(cluster).await.unwrap(), before);
    let refusal = archive::select_cluster(&archive, None)
        .await
        .unwrap_err()
        .to_string();
    assert!(
        refusal.contains("#branch=main")
            && refusal.contains("revision 1099511627776")
            && refusal.contains("#branch=1"),
        "{refusal}"
    );
    write(&server, "a").await;
    archived(&server, server.replica().view().revision).await;
    keeping.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn what_goes_missing_is_archived_again() {
    let server = server().await;
    let cluster = server.replica().view().cluster;
    for emptied in [false, true] {
        let archive = Archive::in_memory();
        let keeping = keeping(&server, &archive, &Arc::default());
        for name in ["a", "b", "c", "d"] {
            write(&server, &format!("{name}-{emptied}")).await;
            archived(&server, server.replica().view().revision).await;
        }
        let files = archive.contents(cluster).await.unwrap().segments;
        let middle = files.values().nth(files.len() / 2).unwrap();
        assert!(files.len() > 3, "{files:?}");
        let written = server.replica().view().revision;
        if emptied {
            let put = archive.store.put(&middle.name, PutPayload::new()).await;
            put.unwrap();
        } else {
            archive.remove([middle.clone()]).await.unwrap();
        }
        let whole = async {
            loop {
                let chains = Chains::of(&archive, cluster).await.unwrap();
                if chains.lost().is_none() && chains.all[0].last() >= written {
                    return chains;
                }
                sleep(OFTEN).await;
            }
        };
        let chains = timeout(Duration::from_secs(20), whole).await.unwrap();
        assert_eq!((chains.all.len(), chains.wrong.len()), (1, 0), "{chains:?}");
        // It is none that has to be removed before anything new is archived.
        write(&server, &format!("e-{emptied}")).await;
        archived(&server, server.replica().view().revision).await;
        keeping.abort();
    }
}

/// Its history is not the majority's.
#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_server_archives_nothing() {
    let server = server().await;
    let (archive, cluster) = (Archive::in_memory(), server.replica().view().cluster);
    server.replica().raise_fence("it is another".to_owned());
    assert!(server.replica().node().status().leads(), "nobody else can");
    let keeping = keeping(&server, &archive, &Arc::default());
    sleep(30 * OFTEN).await;
    let contents = archive.contents(cluster).await.unwrap();
    assert_eq!(contents, Contents::default());
    keeping.abort();
}
