//! Watches as tasks see them: waiting, waking, falling behind, giving up.

use crate::builders::*;
use crate::folder::{TestStore, directory, faulty};
use eventstore::{Body, Change, Command, Horizons, Key, LabelId, Mutation};
use eventstore_disk::{ChangeKind, ReadError, StoreConfig, StoreError, Watch, WatchRequest};
use seams::Directory;
use serde_json::json;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Wake, Waker};
use std::time::Duration;
use tokio::time::timeout;

const SOON: Duration = Duration::from_millis(50);

fn maps(from: u64) -> WatchRequest {
    WatchRequest {
        resource: "configmaps".into(),
        namespace: None,
        name: None,
        node: None,
        labels: Vec::new(),
        from,
    }
}

fn node(name: &str) -> Key {
    Key::new("nodes", "", name)
}

#[tokio::test(start_paused = true)]
async fn a_watch_waits_for_its_own_resource_and_bookmarks_at_ends() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = TestStore::open(&directory(folder.path()), StoreConfig::default());
    let mut watch = fixture.store.watch(maps(1)).unwrap();
    assert_eq!(watch.bookmark(), Some(1));
    let waiting = tokio::spawn(async move {
        let batch = watch.next_batch(1).await.unwrap();
        (watch, batch)
    });
    tokio::time::sleep(SOON).await;
    assert!(!waiting.is_finished());
    fixture.commit(objects(2, vec![put(&node("n1"), "1")]));
    tokio::time::sleep(SOON).await;
    assert!(
        !waiting.is_finished(),
        "another resource's change is not delivered"
    );
    fixture.commit(objects(
        3,
        vec![
            put(&map("a"), "1"),
            put(&node("n1"), "2"),
            put(&map("b"), "1"),
        ],
    ));
    let (mut watch, batch) = waiting.await.unwrap();
    assert_eq!(
        (batch.changes[0].revision, batch.at_event_end),
        (3, false),
        "the event is only partly delivered"
    );
    assert_eq!((watch.cursor(), watch.bookmark()), (3, None));
    let batch = watch.next_batch(9).await.unwrap();
    assert_eq!(
        (
            batch.changes.len(),
            batch.changes[0].revision,
            batch.revision,
            batch.at_event_end
        ),
        (1, 5, 5, true)
    );
    fixture.commit(objects(4, vec![put(&node("n2"), "1")]));
    assert_eq!(
        watch.bookmark(),
        Some(6),
        "bookmarks advance without matching changes"
    );
    fixture.commit(objects(5, vec![remove(&map("a"))]));
    let change = watch.next().await.unwrap();
    assert_eq!(
        (
            change.kind(),
            change.object().revision(),
            change.before.as_ref().unwrap().revision()
        ),
        (ChangeKind::Deleted, 7, 3)
    );
    assert_eq!(change.event.envelope.id, id(5));
}

#[tokio::test(start_paused = true)]
async fn cancelled_read_loses_no_change() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = TestStore::open(&directory(folder.path()), StoreConfig::default());
    let mut watch = fixture.store.watch(maps(1)).unwrap();
    for number in 0..20 {
        assert!(timeout(SOON, watch.next_batch(1)).await.is_err());
        fixture.commit(objects(
            2 + number,
            vec![put(&map("a"), "x"), put(&map("b"), "x")],
        ));
        for part in 0..2 {
            assert_eq!(
                timeout(SOON, watch.next()).await.unwrap().unwrap().revision,
                2 + 2 * number as u64 + part
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_watch_falls_back_to_the_disk_and_a_quiet_one_does_not() {
    let folder = tempfile::tempdir().unwrap();
    let config = StoreConfig {
        watch_cache_events: 10,
        ..StoreConfig::default()
    };
    let mut fixture = TestStore::open(&directory(folder.path()), config);
    fixture.commit(objects(2, vec![put(&node("n1"), "1")]));
    let mut slow = fixture.store.watch(maps(1)).unwrap();
    let mut quiet = fixture
        .store
        .watch(WatchRequest {
            resource: "nodes".into(),
            ..maps(2)
        })
        .unwrap();
    let mut one = fixture
        .store
        .watch(WatchRequest {
            name: Some("m7".into()),
            namespace: Some("default".into()),
            ..maps(1)
        })
        .unwrap();
    for number in 0..1_000 {
        fixture.commit(objects(
            10 + number,
            vec![put(&map(&format!("m{}", number % 100)), "x")],
        ));
    }
    let status = fixture.store.status();
    assert!(
        status.watch_cache_events <= 10 && status.watches == 3,
        "{status:?}"
    );
    fixture.commit(objects(9, vec![put(&node("n1"), "2")]));
    assert_eq!(quiet.next().await.unwrap().revision, 1_003);
    assert_eq!(
        fixture.store.status().history_reads,
        0,
        "a quiet watch reads nothing from the disk"
    );
    let mut seen = Vec::new();
    while seen.len() < 1_000 {
        seen.extend(
            slow.next_batch(64)
                .await
                .unwrap()
                .changes
                .iter()
                .map(|change| change.revision),
        );
    }
    assert!(seen.into_iter().eq(3..1_003));
    assert!(timeout(SOON, slow.next()).await.is_err());
    let mut seen = Vec::new();
    while seen.len() < 10 {
        seen.push(one.next().await.unwrap().revision);
    }
    assert!(
        seen.into_iter()
            .eq((0..10).map(|round| 3 + 7 + 100 * round))
    );
    assert!(timeout(SOON, one.next()).await.is_err());
    drop((slow, quiet, one));
    assert_eq!(fixture.store.status().watches, 0);
}

/// A store with `events` events of two changes each, from revision 2 on, none of which is in the watch cache.
fn store_with_evicted_events(directory: &Arc<dyn Directory>, events: u128) -> TestStore {
    let config = StoreConfig {
        watch_cache_events: 1,
        ..StoreConfig::default()
    };
    let mut fixture = TestStore::open(directory, config);
    let entry = |number: u128| {
        let changes = vec![put(&map("a"), "x"), put(&map("b"), "x")];
        vec![objects(2 + number, changes)]
    };
    fixture.apply((0..events).map(entry).collect());
    assert_eq!(fixture.store.status().watch_cache_events, 0);
    fixture
}

/// The revisions that a watch delivers until it reaches `up_to`.
async fn delivered(watch: &mut Watch, up_to: u64) -> Vec<u64> {
    let mut seen = Vec::new();
    while watch.cursor() < up_to {
        let batch = watch.next_batch(100).await.unwrap();
        seen.extend(batch.changes.iter().map(|change| change.revision));
    }
    seen
}

/// The number of history reads when this many watches catch up concurrently.
async fn reads_for(watches: usize) -> u64 {
    let folder = tempfile::tempdir().unwrap();
    let fixture = store_with_evicted_events(&directory(folder.path()), 500);
    let open: Vec<_> = (0..watches)
        .map(|_| fixture.store.watch(maps(1)).unwrap())
        .collect();
    let mut reading = Vec::new();
    for mut watch in open {
        let all = async move { delivered(&mut watch, 1_001).await };
        reading.push(tokio::spawn(all));
    }
    for seen in reading {
        // Only so that a watch which is not woken fails the test, and does not hang it.
        let seen = timeout(Duration::from_secs(60), seen).await;
        assert!(seen.unwrap().unwrap().into_iter().eq(2..=1_001));
    }
    fixture.store.status().history_reads
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn lagging_watches_share_history_reads() {
    let alone = reads_for(1).await;
    assert!(alone > 2, "{alone}: too few for a meaningful comparison");
    assert_eq!(reads_for(50).await, alone);
}

#[tokio::test(start_paused = true)]
async fn catch_up_blocks_are_cached_while_in_use() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = store_with_evicted_events(&directory(folder.path()), 500);
    let store = fixture.store.clone();
    let reads = || store.status().history_reads;
    let mut first = store.watch(maps(1)).unwrap();
    delivered(&mut first, 1_001).await;
    let once = reads();
    // Start at an event's end, inside an event, and at a block boundary.
    for from in [1, 2, 3, 256, 257, 258, 700, 1_000] {
        let mut watch = store.watch(maps(from)).unwrap();
        let seen = delivered(&mut watch, 1_001).await;
        assert!(seen.into_iter().eq(from + 1..=1_001), "from {from}");
    }
    assert_eq!(reads(), once);

    // Blocks that were unused for a minute are evicted.
    tokio::time::sleep(Duration::from_secs(60)).await;
    fixture.commit(objects(1_000, vec![put(&node("n1"), "1")]));
    let mut second = store.watch(maps(1)).unwrap();
    delivered(&mut second, 1_001).await;
    assert_eq!(reads(), 2 * once);

    // Blocks are evicted when the resource's last watch closes.
    drop((first, second));
    let mut third = store.watch(maps(1)).unwrap();
    delivered(&mut third, 1_001).await;
    assert_eq!(reads(), 3 * once);
}

#[tokio::test(start_paused = true)]
async fn cached_block_before_the_horizon_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = store_with_evicted_events(&directory(folder.path()), 10);
    let open = |from| fixture.store.watch(maps(from)).unwrap();
    let [mut first, mut second, mut late] = [1; 3].map(open);
    for watch in [&mut first, &mut second] {
        assert!(delivered(watch, 21).await.into_iter().eq(2..=21));
    }
    assert_eq!(fixture.store.status().history_reads, 1);
    fixture.commit(with_actor(
        proposal(200, Command::RaiseVersion { level: 2 }),
        server(),
    ));
    let asked = Horizons {
        all: 21,
        resources: Vec::new(),
    };
    fixture.commit(proposal(201, Command::Prune(asked)));
    let error = late.next().await.unwrap_err();
    assert!(
        matches!(
            error,
            ReadError::Compacted {
                asked: 1,
                horizon: 21
            }
        ),
        "{error}"
    );
}

#[tokio::test(start_paused = true)]
async fn corruption_is_reported_to_each_watch_and_not_cached() {
    let folder = tempfile::tempdir().unwrap();
    let (faults, directory) = faulty(folder.path());
    let fixture = store_with_evicted_events(&directory, 10);
    let mut watches = [1; 2].map(|from| fixture.store.watch(maps(from)).unwrap());
    faults.flip(Some(b"e"));
    for watch in &mut watches {
        assert_eq!(
            watch.next().await.unwrap_err().to_string(),
            "database state: event 3: corrupt: checksum mismatch"
        );
    }
    faults.flip(None);
    for watch in &mut watches {
        assert!(delivered(watch, 21).await.into_iter().eq(2..=21));
    }
}

#[tokio::test(start_paused = true)]
async fn watch_cache_is_bounded_by_bytes() {
    let folder = tempfile::tempdir().unwrap();
    let config = StoreConfig {
        watch_cache_bytes: 100_000,
        ..StoreConfig::default()
    };
    let mut fixture = TestStore::open(&directory(folder.path()), config);
    let value = "x".repeat(10_000);
    let mut watch = fixture.store.watch(maps(1)).unwrap();
    for number in 0..100 {
        fixture.commit(objects(2 + number, vec![put(&map("a"), &value)]));
        assert!(fixture.store.status().watch_cache_bytes <= 100_000);
    }
    assert!(fixture.store.status().watch_cache_events > 1);
    // A group larger than the whole cache is evicted at once, and read from disk.
    fixture.commit(objects(200, vec![put(&map("b"), &"x".repeat(200_000))]));
    assert_eq!(fixture.store.status().watch_cache_events, 0);
    let mut seen = 0;
    while seen < 101 {
        seen += watch.next_batch(1_000).await.unwrap().changes.len();
    }
    assert_eq!(watch.cursor(), 102);
}

#[tokio::test(start_paused = true)]
async fn future_revisions_and_excess_watches_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let config = StoreConfig {
        max_waiters: 2,
        ..StoreConfig::default()
    };
    let fixture = TestStore::open(&directory(folder.path()), config);
    let error = fixture.store.watch(maps(2)).unwrap_err();
    assert!(
        matches!(
            error,
            ReadError::FutureRevision {
                asked: 2,
                current: 1
            }
        ),
        "{error}"
    );
    let error = fixture.store.all_events(2).err().unwrap();
    assert!(
        matches!(
            error,
            ReadError::FutureRevision {
                asked: 2,
                current: 1
            }
        ),
        "{error}"
    );
    let open = [
        fixture.store.watch(maps(0)).unwrap(),
        fixture.store.watch(maps(1)).unwrap(),
    ];
    let error = fixture.store.watch(maps(0)).unwrap_err();
    assert!(
        matches!(
            error,
            ReadError::Store(StoreError::TooMany {
                what: "watches",
                limit: 2
            })
        ),
        "{error}"
    );
    drop(open);
    fixture.store.watch(maps(0)).unwrap();
}

#[tokio::test(start_paused = true)]
async fn whole_events_reach_projections() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = TestStore::open(&directory(folder.path()), StoreConfig::default());
    let mut events = fixture.store.all_events(0).unwrap();
    fixture.commit(objects(2, vec![put(&map("a"), "1"), put(&map("b"), "1")]));
    let first = events.next_batch(1).await.unwrap();
    assert_eq!((first.len(), first[0].revision()), (1, 1));
    let next = events.next_batch(9).await.unwrap();
    assert_eq!(
        (
            next.len(),
            next[0].envelope.first,
            next[0].revision(),
            next[0].objects.len()
        ),
        (1, 2, 3, 2)
    );
    assert!(timeout(SOON, events.next_batch(1)).await.is_err());
    let mut inside = fixture.store.all_events(2).unwrap();
    assert_eq!(
        inside.next_batch(1).await.unwrap()[0].revision(),
        3,
        "from inside an event: that event, whole"
    );
    fixture.commit(objects(3, vec![]));
    assert_eq!(events.next_batch(1).await.unwrap()[0].revision(), 4);
}

#[tokio::test(start_paused = true)]
async fn waiting_for_a_revision_or_an_index() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = TestStore::open(&directory(folder.path()), StoreConfig::default());
    let mut progress = fixture.store.changed();
    assert_eq!(progress.now(), (1, 1));
    assert!(timeout(SOON, progress.changed()).await.is_err());
    assert_eq!(
        fixture.store.wait_revision(1).await.unwrap().revision,
        1,
        "the revision is already applied"
    );
    assert!(timeout(SOON, fixture.store.wait_revision(3)).await.is_err());
    let (store, other) = (fixture.store.clone(), fixture.store.clone());
    let revision = tokio::spawn(async move { store.wait_revision(3).await.unwrap().revision });
    let index = tokio::spawn(async move { other.wait_index(4).await.unwrap().position.index });
    fixture.commit(objects(2, vec![put(&map("a"), "1")]));
    tokio::time::sleep(SOON).await;
    assert!(!revision.is_finished());
    assert_eq!(progress.changed().await, (2, 2));
    fixture.commit(objects(3, vec![put(&map("a"), "2")]));
    assert_eq!(revision.await.unwrap(), 3);
    assert!(!index.is_finished());
    fixture.apply(vec![vec![]]);
    assert_eq!(index.await.unwrap(), 4);
    assert_eq!(progress.changed().await, (4, 3));
}

#[derive(Default)]
struct Wakes(AtomicUsize);

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Relaxed);
    }
}

/// The label must not be taken for the node.
fn put_pod(namespace: &str, name: &str, node: &str) -> Change {
    let pod = json!({"metadata": {"name": name, "labels": {"nodeName": "n1"}}, "spec": {"nodeName": node}});
    Change {
        key: Key::new("pods", namespace, name),
        what: Mutation::Put {
            body: Body::cut(&pod).unwrap(),
            delete_grace_s: None,
        },
    }
}

#[tokio::test]
async fn other_topics_neither_wake_a_watch_nor_make_it_read_history() {
    for (namespace, name, node) in [
        (Some("own"), None, None),
        (None, Some("web"), None),
        (Some("own"), Some("web"), None),
        (None, None, Some("n1")),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let config = StoreConfig {
            watch_cache_events: 4,
            ..StoreConfig::default()
        };
        let mut fixture = TestStore::open(&directory(folder.path()), config);
        let [namespace, name, node] = [namespace, name, node].map(|text| text.map(Into::into));
        let request = WatchRequest {
            resource: "pods".into(),
            namespace,
            name,
            node,
            labels: Vec::new(),
            from: 1,
        };
        let mut watch = fixture.store.watch(request).unwrap();
        let wakes = Arc::new(Wakes::default());
        let waker = Waker::from(wakes.clone());
        assert!(
            pin!(watch.next())
                .poll(&mut Context::from_waker(&waker))
                .is_pending()
        );

        for id in 2..20 {
            fixture.commit(objects(id, vec![put_pod("other", "db", "n2")]));
        }
        assert_eq!(wakes.0.load(Relaxed), 0);
        fixture.commit(objects(20, vec![put_pod("own", "web", "n1")]));
        assert_eq!(wakes.0.load(Relaxed), 1);
        assert_eq!(watch.next().await.unwrap().revision, 20);

        fixture.commit(objects(21, vec![put_pod("other", "db", "n2")]));
        assert!(watch.ready(1).unwrap().is_none());
        fixture.commit(objects(22, vec![put_pod("other", "db", "n2")]));
        assert_eq!(watch.bookmark(), Some(22));
        fixture.commit(objects(23, vec![put_pod("own", "web", "n2")]));
        assert_eq!(watch.ready(9).unwrap().unwrap().changes[0].revision, 23);
        assert_eq!(fixture.store.status().history_reads, 0);

        let view = fixture.store.view();
        let count = |node: &str| view.pods_on(node.into(), Default::default()).count();
        assert_eq!((count("n1"), count("n2")), (0, 2));
    }
}

fn labelled(namespace: &str, name: &str, labels: &serde_json::Value) -> Change {
    let body = Body::cut(&json!({"metadata": {"name": name, "labels": labels}})).unwrap();
    Change {
        key: Key::new("configmaps", namespace, name),
        what: Mutation::Put {
            body,
            delete_grace_s: None,
        },
    }
}

fn too_many_labels() -> serde_json::Value {
    (0..40)
        .map(|it| (it.to_string(), ""))
        .chain([("app".to_owned(), "a")])
        .collect()
}

#[tokio::test]
async fn a_watch_by_label_is_woken_only_for_its_labels_and_misses_none() {
    for values in [&[Some("a"), Some("b")][..], &[None]] {
        let folder = tempfile::tempdir().unwrap();
        let mut fixture = TestStore::open(&directory(folder.path()), StoreConfig::default());
        let labels = values.iter().map(|it| LabelId::new("app", *it)).collect();
        let mut watch = fixture
            .store
            .watch(WatchRequest { labels, ..maps(1) })
            .unwrap();
        let (other, mut id) = (json!({"tier": "a"}), 1);
        // The labels that one object gets between two reads, and the revisions that arrive.
        for (versions, expected) in [
            (vec![other.clone()], &[][..]),
            (vec![json!({"app": "a"}), json!({"app": "b"})], &[3, 4]),
            (vec![other.clone()], &[5]),
            (vec![json!({}), too_many_labels()], &[7]),
        ] {
            assert!(watch.ready(9).unwrap().is_none());
            for labels in versions {
                id += 1;
                fixture.commit(objects(id, vec![labelled("own", "web", &labels)]));
            }
            let changes = watch
                .ready(9)
                .unwrap()
                .into_iter()
                .flat_map(|it| it.changes);
            assert_eq!(Vec::from_iter(changes.map(|it| it.revision)), expected);
        }
    }
}

#[test]
fn a_list_by_label_reads_only_the_objects_of_its_rarest_requirement() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = TestStore::open(&directory(folder.path()), StoreConfig::default());
    let app = |name: &str| json!({"all": "", "app": name});
    let all = ["x", "y"].into_iter().flat_map(|namespace| {
        (10..50).map(move |it| labelled(namespace, &it.to_string(), &json!({"all": ""})))
    });
    fixture.commit(objects(2, all.collect()));
    fixture.commit(objects(
        3,
        [
            ("x", "10", "b"),
            ("x", "11", "a"),
            ("x", "12", "a"),
            ("x", "13", "a"),
            ("y", "10", "a"),
        ]
        .map(|it| labelled(it.0, it.1, &app(it.2)))
        .into(),
    ));
    let removal = Change {
        key: Key::new("configmaps", "x", "13"),
        what: Mutation::Remove,
    };
    fixture.commit(objects(
        4,
        vec![
            labelled("x", "12", &app("c")),
            removal,
            labelled("y", "20", &too_many_labels()),
        ],
    ));
    fixture.commit(objects(5, vec![labelled("x", "13", &json!({}))]));
    let (view, common) = (fixture.store.view(), vec![LabelId::new("all", Some(""))]);
    for (values, only, after, expected) in [
        (&[Some("a")][..], None, "", "x11 y10 y20"),
        (&[Some("a"), Some("b")], Some("x"), "", "x10 x11"),
        (&[None], None, "11", "x12 y10 y20"),
        (&[Some("z")], Some("x"), "", ""),
    ] {
        let requirements = [
            common.clone(),
            values.iter().map(|it| LabelId::new("app", *it)).collect(),
        ];
        let found = view
            .labelled(
                "configmaps",
                &requirements,
                only,
                ("x".into(), after.into()),
            )
            .map(|it| format!("{}{}", it.key.namespace, it.key.name));
        assert_eq!(Vec::from_iter(found).join(" "), expected);
    }
    assert_eq!(
        view.labelled("configmaps", &[common], None, ("x".into(), "47".into()))
            .count(),
        42
    );
}
