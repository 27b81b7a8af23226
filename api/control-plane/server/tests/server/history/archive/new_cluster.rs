//! Directories in which a restore was made or broke off, and the revisions that it passed over.

use super::merge::{failing, with_cold};
use super::*;
use crate::harness::entry::entry;
use ::recovery::new_cluster::{begin, lineage};
use apiserver::registry::read_at::Moment;
use archive::{Chains, load};
use eventstore::{Body, Change, Command, Key, MAX_GAP, MAX_SUPPORTED_VERSION, Mutation, Position};
use object_store::memory::InMemory;
use seams::{Peer, SystemEntropy};
use std::cell::RefCell;
use std::fs;
use std::path::Path;
use std::time::Duration;
use tokio::time::Instant;

/// What a cluster has whose log is at a level: two events.
fn founded(folder: &Path, level: u32) -> Store {
    let directory: Arc<dyn Directory> = Arc::new(FileDirectory::open(folder.join("old")).unwrap());
    let store = Store::open(directory, "state", StoreConfig::default()).unwrap();
    let cluster = Uuid::from_u128(7);
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "namespace": "default"}});
    let put = Mutation::Put {
        body: Body::cut(&map).unwrap(),
        delete_grace_s: None,
    };
    let key = Key::new("configmaps", "default", "a");
    let acts = [
        Command::Bootstrap { cluster, level },
        Command::Objects(vec![Change { key, what: put }]),
    ];
    for (index, command) in (1..).zip(acts) {
        let position = Position { term: 1, index };
        store
            .apply(vec![(position, Some(entry(index, command)))], &[])
            .unwrap();
    }
    store
}

/// The archive of such a cluster.
async fn archived(folder: &Path, level: u32) -> Archive {
    let url = format!("file://{}", folder.join("backups").display());
    let archive = Archive::begin(&url).unwrap();
    let source = StoreSource {
        store: founded(folder, level),
        segment_bytes: SEGMENT_BYTES,
    };
    let written = write(&archive, &source, None, |_| {}).await.unwrap();
    assert_eq!(written.revision, 2);
    archive
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_begins_alone_on_what_is_whole() {
    let folder = tempfile::tempdir().unwrap();
    let place = |name: &str| folder.path().join(name);
    let archive = archived(folder.path(), MAX_SUPPORTED_VERSION).await;
    let asked = RestoreOptions {
        cluster: None,
        at: None,
        gap: 10,
        user: "tester".to_owned(),
        keep_workloads: false,
        full_history: false,
        secrets: Default::default(),
        ..RestoreOptions::default()
    };
    let marker = RefCell::new(Vec::new());
    let told = |_, _| *marker.borrow_mut() = fs::read(place("whole/restored")).unwrap();
    restore(&archive, &place("whole"), &asked, told)
        .await
        .unwrap();
    restored(&archive, &place("unmarked"), None, 10)
        .await
        .unwrap();
    fs::remove_file(place("unmarked/restored")).unwrap();
    // Killed while it loads, with all of the state still in memory.
    fs::create_dir(place("killed")).unwrap();
    fs::write(place("killed/restored"), marker.take()).unwrap();

    for (name, members, expected) in [
        ("empty", 3, None),
        ("killed", 1, Some("holds an unfinished restore")),
        ("killed", 3, Some("holds an unfinished restore")),
        ("unmarked", 1, Some("holds an unfinished restore")),
        ("whole", 2, Some("must start with a single server")),
        ("whole", 1, None),
        // As it is started once others have joined.
        ("whole", 3, None),
    ] {
        let directory: Arc<dyn Directory> = Arc::new(FileDirectory::open(place(name)).unwrap());
        let members = (1..=members).map(|id| Peer {
            id,
            name: format!("server-{id}"),
            address: format!("127.0.0.1:{id}"),
        });
        let members: Vec<_> = members.collect();
        let begun = begin(&directory, "cluster", &members, &SystemEntropy);
        let error = begun.err().map(|error| error.to_string());
        let is_it = match (&error, expected) {
            (Some(error), Some(part)) => error.contains(part),
            (error, expected) => error.is_none() && expected.is_none(),
        };
        assert!(is_it, "{name}, {} members: {error:?}", members.len());
    }
    // Of what was killed so early nothing is in the way.
    restored(&archive, &place("killed"), None, 10)
        .await
        .unwrap();
}

/// What is loaded by then would have to be loaded again.
#[tokio::test(start_paused = true)]
async fn a_store_that_fails_for_a_while_is_waited_for() {
    let folder = tempfile::tempdir().unwrap();
    let files = Arc::new(InMemory::new());
    let (archive, fails) = failing(&files);
    let source = StoreSource {
        store: founded(folder.path(), MAX_SUPPORTED_VERSION),
        segment_bytes: 1,
    };
    let written = write(&archive, &source, None, |_| {}).await.unwrap();
    let chains = Chains::of(&archive, written.cluster).await.unwrap();
    let [chain] = &chains.all[..] else {
        panic!("{chains:?}");
    };
    let [_, (last, _)] = &chain.segments[..] else {
        panic!("{chain:?}");
    };
    let cold = with_cold(&files, last.name.clone());
    // How many reads fail; whether all is loaded; whether that takes a while.
    let rows = [
        (&archive, 0, true, false),
        (&archive, 10, true, true),
        (&archive, usize::MAX, false, true),
        (&cold, 0, false, false),
    ];
    for (row, (archive, fail, loads, waits)) in rows.into_iter().enumerate() {
        fails.store(fail, Ordering::Relaxed);
        let place = folder.path().join(row.to_string());
        let directory = FileDirectory::open(place).unwrap();
        let since = Instant::now();
        let loaded = load(archive, chain, &directory, "state", |_| {}).await;
        let reached = loaded.ok().map(|loaded| loaded.view.revision);
        assert_eq!(reached, loads.then_some(written.revision), "{row}");
        assert_eq!(since.elapsed() > Duration::ZERO, waits, "{row}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn too_wide_a_gap_is_refused_before_anything_is_made() {
    let folder = tempfile::tempdir().unwrap();
    let archive = archived(folder.path(), MAX_SUPPORTED_VERSION).await;
    let place = folder.path().join("new");
    let error = restored(&archive, &place, None, MAX_GAP + 1).await.err();
    let expected = "a gap of 1099511627777 revisions is too large; the maximum is 1099511627776";
    assert_eq!(error.as_deref(), Some(expected));
    assert!(!place.exists());
    restored(&archive, &place, None, MAX_GAP).await.unwrap();
}

/// Also where the log has to be raised first to the level that can say so.
#[tokio::test(flavor = "multi_thread")]
async fn no_revision_that_may_have_been_given_out_is_taken_for_known() {
    for level in 1..=MAX_SUPPORTED_VERSION {
        let folder = tempfile::tempdir().unwrap();
        let archive = archived(folder.path(), level).await;
        let made = restored(&archive, &folder.path().join("new"), None, 1_000).await;
        let (made, store) = made.unwrap();
        let ends = made.before_revision;
        for (revision, is_lost) in [
            (ends, false),
            (ends + 1, true),
            (ends + 2, true),
            (made.revision - 2, true),
            // The end of the `restored` event. The lineage is recorded after it.
            (made.revision - 1, false),
            (made.revision, false),
        ] {
            match store.not_lost(revision) {
                Ok(()) => assert!(!is_lost, "level {level}: {revision}"),
                Err(ReadError::Lost { asked, ends: end }) => {
                    assert_eq!((asked, end, is_lost), (revision, ends, true));
                }
                Err(error) => panic!("{error}"),
            }
            let read = Moment::at(&store, revision).err().map(|error| error.code);
            assert_eq!(read, is_lost.then_some(410), "level {level}: {revision}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn time_since_an_old_backup_is_stepped_over_and_lost() {
    let folder = tempfile::tempdir().unwrap();
    let archive = archived(folder.path(), MAX_SUPPORTED_VERSION).await;
    let chains = Chains::of(&archive, Uuid::from_u128(7)).await.unwrap();
    let made = restored(&archive, &folder.path().join("new"), None, 1_000).await;
    let (made, store) = made.unwrap();
    let (view, ended) = (store.view(), chains.latest);
    assert_eq!(view.clock.since_ms(ended) / 60_000, 0);
    let now = seams::Clock::wall_ms(&seams::SystemClock) as i64;
    assert!((now - view.time().ms()).abs() < 60_000, "{}", view.time());
    let between = ended.plus_ms(3_600_000);
    let revision = store.revision_at(between).unwrap().unwrap();
    assert_eq!(revision, made.before_revision);
    assert_eq!(store.lost_since(revision, between).unwrap(), Some(ended));
}

#[tokio::test(flavor = "multi_thread")]
async fn lineage_grows_with_each_restore_even_to_an_earlier_moment() {
    let folder = tempfile::tempdir().unwrap();
    let mut store = founded(folder.path(), MAX_SUPPORTED_VERSION);
    let mut ancestors = Vec::new();
    for generation in 0..3 {
        assert_eq!(lineage::read(&store.view()).ancestors, ancestors);
        ancestors.push(store.view().cluster);
        let archive = Archive::in_memory();
        let source = StoreSource {
            store,
            segment_bytes: SEGMENT_BYTES,
        };
        write(&archive, &source, None, |_| {}).await.unwrap();
        let place = folder.path().join(generation.to_string());
        store = restored(&archive, &place, Some("2"), 10).await.unwrap().1;
    }
    assert_eq!(lineage::read(&store.view()).ancestors, ancestors);
}

/// The leader finds an open session lost if its agent stays away.
#[tokio::test(flavor = "multi_thread")]
async fn kept_nodes_that_had_agents_get_open_sessions() {
    let folder = tempfile::tempdir().unwrap();
    let store = founded(folder.path(), MAX_SUPPORTED_VERSION);
    let node = |name: &str, version: &str| {
        let node = json!({
            "apiVersion": "v1", "kind": "Node", "metadata": {"name": name},
            "status": {"nodeInfo": {"kubeletVersion": version}},
        });
        let what = Mutation::Put {
            body: Body::cut(&node).unwrap(),
            delete_grace_s: None,
        };
        let key = Key::node_object(name);
        Command::Objects(vec![Change { key, what }])
    };
    let open = |node: &str| Command::OpenSession {
        node: node.into(),
        server: "server-1".into(),
    };
    let acts = [
        node("connected", ""),
        open("connected"),
        node("from-base", "v1.37.0-reckon-0.1.0"),
        node("without-agent", "v1.36.0"),
        open("deleted"),
    ];
    for (index, command) in (3..).zip(acts) {
        let entries = vec![(Position { term: 1, index }, Some(entry(index, command)))];
        store.apply(entries, &[]).unwrap();
    }
    let archive = Archive::in_memory();
    let source = StoreSource {
        store,
        segment_bytes: SEGMENT_BYTES,
    };
    write(&archive, &source, None, |_| {}).await.unwrap();
    for (keep_workloads, expected) in [(false, &[][..]), (true, &["connected", "from-base"])] {
        let options = RestoreOptions {
            cluster: None,
            at: None,
            gap: 10,
            user: "tester".to_owned(),
            keep_workloads,
            full_history: false,
            secrets: Default::default(),
            ..RestoreOptions::default()
        };
        let place = folder.path().join(keep_workloads.to_string());
        restore(&archive, &place, &options, |_, _| {})
            .await
            .unwrap();
        let directory = Arc::new(FileDirectory::open(place).unwrap());
        let store = Store::open(directory, "state", StoreConfig::default()).unwrap();
        let view = store.view();
        let open = view
            .sessions()
            .filter(|(_, session)| session.lost.is_none());
        let open: Vec<&str> = open.map(|(node, _)| node.as_str()).collect();
        assert_eq!(open, expected);
    }
}
