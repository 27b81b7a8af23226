//! Crashes and disk failures: replaying unflushed entries gives the same state, and a failed write is never visible.

use crate::builders::*;
use crate::folder::{TestStore, crash_image, directory, faulty};
use eventstore::{Entry, MAX_SUPPORTED_VERSION, Position, Proposal, UnsupportedVersion};
use eventstore_disk::{Store, StoreConfig, StoreError, WatchRequest};
use seams::DiskError;
use std::sync::atomic::Ordering::SeqCst;

fn change(number: u64) -> Proposal {
    objects(
        u128::from(number) + 1,
        vec![put(&map(&format!("m{}", number % 7)), &number.to_string())],
    )
}

#[test]
fn a_crash_goes_back_to_the_last_flush_and_the_log_replays_the_rest() {
    for (flush_after, max_unindexed_changes) in
        [(0, 5), (1, 5), (17, 0), (17, 5), (17, 99), (40, 5)]
    {
        let (before, after) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let config = StoreConfig {
            max_unindexed_changes,
            ..StoreConfig::default()
        };
        let fixture = TestStore::open(&directory(before.path()), config.clone());
        let mut log = Vec::new();
        let mut flushed = Position::default();
        for number in 1..=40 {
            let group = fixture.group(vec![vec![change(number)], vec![change(number)]]);
            fixture
                .store
                .apply(group.clone(), format!("{number}").as_bytes())
                .unwrap();
            log.push((group, number));
            if number == flush_after {
                flushed = fixture.store.flush().unwrap();
                assert_eq!(flushed, fixture.store.view().position);
            }
            assert_eq!(fixture.store.flushed(), flushed);
        }
        crash_image(before.path(), after.path());
        let again = Store::open(directory(after.path()), "state", config).unwrap();
        let (position, metadata) = again.applied();
        assert_eq!(
            (position, again.flushed()),
            (flushed, flushed),
            "flushed after {flush_after}"
        );
        let expected_metadata = if flush_after == 0 {
            String::new()
        } else {
            flush_after.to_string()
        };
        assert_eq!(metadata, expected_metadata.as_bytes());
        if flush_after == 0 {
            again
                .apply(
                    vec![(
                        Position { term: 1, index: 1 },
                        Some(Entry {
                            clock: START,
                            proposals: vec![bootstrap()],
                        }),
                    )],
                    b"",
                )
                .unwrap();
        }
        // Replay with a different grouping.
        for (group, number) in log.into_iter().filter(|(group, _)| group[0].0 > flushed) {
            for entry in group {
                again
                    .apply(vec![entry], number.to_string().as_bytes())
                    .unwrap();
            }
        }
        let (was, is) = (fixture.store.view(), again.view());
        assert_eq!(
            (is.digest, is.position, is.revision),
            (was.digest, was.position, was.revision)
        );
        assert!(is.objects().eq(was.objects()));
        assert_eq!(
            again.verify(0..=u64::MAX, |_| {}).unwrap(),
            fixture.store.verify(0..=u64::MAX, |_| {}).unwrap()
        );
    }
}

#[test]
fn outcomes_sessions_and_positions_survive_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let mut fixture = TestStore::open(&directory, StoreConfig::default());
    let open = eventstore::Command::OpenSession {
        node: "n1".into(),
        server: "server-1".into(),
    };
    fixture.apply(vec![
        vec![with_actor(proposal(2, open), server())],
        vec![objects(3, vec![remove(&map("nothing"))]), change(3)],
    ]);
    let position = Position { term: 2, index: 9 };
    fixture.store.advance(position, b"members").unwrap();
    let was = fixture.store.view();
    fixture.store.flush().unwrap();
    drop(fixture);
    let mut fixture = TestStore::open(&directory, StoreConfig::default());
    fixture.term = 2;
    assert_eq!(
        fixture.store.applied(),
        (position, (&b"members"[..]).into())
    );
    let is = fixture.store.view();
    assert!(is.sessions().eq(was.sessions()) && is.sessions().count() == 1);
    assert_eq!((is.cluster, is.level, is.clock), (CLUSTER, 1, START));
    let repeated = fixture.apply(vec![vec![objects(3, vec![put(&map("x"), "")]), change(3)]]);
    assert!(
        repeated[0].events.is_empty(),
        "both are known: {:?}",
        repeated[0].outcomes
    );
    assert_eq!(is.revision, fixture.store.view().revision);
}

#[test]
fn failed_write_is_invisible_and_makes_the_store_read_only() {
    let folder = tempfile::tempdir().unwrap();
    let (faults, faulty) = faulty(folder.path());
    let mut fixture = TestStore::open(&faulty, StoreConfig::default());
    fixture.commit(change(1));
    let mut watch = fixture
        .store
        .watch(WatchRequest {
            resource: "configmaps".into(),
            namespace: None,
            name: None,
            node: None,
            labels: Vec::new(),
            from: 2,
        })
        .unwrap();
    let was = fixture.store.view();
    faults.full.store(true, SeqCst);
    let error = fixture.try_apply(vec![vec![change(2)]]).unwrap_err();
    assert!(
        matches!(error, StoreError::Disk(DiskError::Full { .. })),
        "{error}"
    );
    let is = fixture.store.view();
    assert_eq!(
        (is.revision, is.digest, is.position),
        (was.revision, was.digest, was.position)
    );
    assert!(is.objects().eq(was.objects()));
    assert!(watch.ready(9).unwrap().is_none());
    // The outcome is not reported, although the proposal was applied in memory.
    let mut expecting = fixture.store.expect_outcome(change(2).id, 0).unwrap();
    assert!(now(expecting.wait()).is_none());
    faults.full.store(false, SeqCst);
    let error = fixture.try_apply(vec![vec![change(2)]]).unwrap_err();
    assert!(matches!(error, StoreError::Broken(_)), "{error}");
    drop((expecting, watch, fixture));
    // After reopening, writes work again.
    let mut fixture = TestStore::open(&faulty, StoreConfig::default());
    assert_eq!(fixture.store.view().digest, was.digest);
    assert_eq!(fixture.commit(change(2)), 3);
}

/// A future's result, if it has one at once.
fn now<T>(future: impl Future<Output = T>) -> Option<T> {
    let mut future = std::pin::pin!(future);
    match future
        .as_mut()
        .poll(&mut std::task::Context::from_waker(std::task::Waker::noop()))
    {
        std::task::Poll::Ready(value) => Some(value),
        std::task::Poll::Pending => None,
    }
}

#[test]
fn invalid_group_is_refused_before_any_change() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = TestStore::open(&directory(folder.path()), StoreConfig::default());
    fixture.term = 3;
    fixture.commit(change(1));
    let was = fixture.store.view();
    let entry = |proposals| {
        Some(Entry {
            clock: START,
            proposals,
        })
    };
    let raise = with_actor(
        proposal(
            9,
            eventstore::Command::RaiseVersion {
                level: MAX_SUPPORTED_VERSION + 1,
            },
        ),
        server(),
    );
    let at = |term, index| Position { term, index };
    for (name, group) in [
        ("again", vec![(at(3, 2), entry(vec![change(2)]))]),
        ("an older term", vec![(at(2, 3), entry(vec![change(2)]))]),
        (
            "out of order inside",
            vec![(at(3, 4), entry(vec![change(2)])), (at(3, 3), None)],
        ),
        (
            "a higher level",
            vec![
                (at(3, 3), entry(vec![change(2)])),
                (at(3, 4), entry(vec![raise])),
            ],
        ),
    ] {
        let error = fixture.store.apply(group, b"").unwrap_err();
        let fits = match name {
            "a higher level" => {
                matches!(error, StoreError::Level(UnsupportedVersion { level, .. }) if level == MAX_SUPPORTED_VERSION + 1)
            }
            _ => matches!(error, StoreError::OutOfOrder { .. }),
        };
        assert!(fits, "{name}: {error}");
        assert_eq!(
            (fixture.store.view().position, fixture.store.view().digest),
            (was.position, was.digest),
            "{name}"
        );
    }
    assert_eq!(
        fixture.commit(change(2)),
        3,
        "the store still accepts writes"
    );
    let error = Store::read_entry(at(3, 9), &"{}".into()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "failed to decode log entry 3.9: invalid magic byte 0x7b"
    );
}
