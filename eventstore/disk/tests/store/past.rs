//! Reads of the past that the model's random histories do not cover: large lists and edge cases.

use crate::builders::*;
use crate::folder::{TestStore, directory, faulty};
use eventstore::{Change, Command, Key};
use eventstore_disk::{ReadError, StoreConfig};
use std::ops::Bound;

const OBJECTS: usize = 10_000;

#[test]
fn a_list_of_ten_thousand() {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let mut fixture = TestStore::open(&directory, StoreConfig::default());
    let key = |number: usize| {
        Key::new(
            "configmaps",
            format!("ns{}", number % 10),
            format!("m{number:05}"),
        )
    };
    let mut number = 1;
    let mut all = |fixture: &mut TestStore, what: &dyn Fn(usize) -> Change| {
        for from in (0..OBJECTS).step_by(500) {
            number += 1;
            fixture.commit(objects(number, (from..from + 500).map(what).collect()));
        }
        fixture.store.view().revision
    };
    let made = all(&mut fixture, &|number| put(&key(number), "made"));
    let changed = all(&mut fixture, &|number| put(&key(number), "changed"));
    let gone = all(&mut fixture, &|number| remove(&key(number)));
    let again = all(&mut fixture, &|number| put(&key(number), "again"));
    let half = changed - OBJECTS as u64 / 2;
    for (revision, live) in [
        (1, 0),
        (made, OBJECTS),
        (half, OBJECTS),
        (changed, OBJECTS),
        (changed + 500, OBJECTS - 500),
        (gone, 0),
        (again, OBJECTS),
    ] {
        let page = fixture
            .store
            .list_at("configmaps", None, revision, .., usize::MAX)
            .unwrap();
        assert_eq!(
            (page.objects.len(), page.more),
            (live, false),
            "at {revision}"
        );
        assert!(
            page.objects
                .iter()
                .all(|object| object.revision() <= revision)
        );
        assert!(
            page.objects
                .is_sorted_by(|left, right| left.key < right.key)
        );
        let mine = fixture
            .store
            .list_at("configmaps", Some("ns3"), revision, .., usize::MAX)
            .unwrap();
        assert!(
            mine.objects
                .iter()
                .all(|object| &*object.key.namespace == "ns3")
        );
        assert!(
            mine.objects.len()
                == page
                    .objects
                    .iter()
                    .filter(|object| &*object.key.namespace == "ns3")
                    .count()
        );
    }
    // Paginate at the revision just before all objects were deleted.
    let mut from = Bound::Unbounded;
    let mut seen = 0;
    loop {
        let page = fixture
            .store
            .list_at("configmaps", None, changed, (from, Bound::Unbounded), 700)
            .unwrap();
        seen += page.objects.len();
        let last = &page.objects.last().unwrap().key;
        from = Bound::Excluded((last.namespace.clone(), last.name.clone()));
        if !page.more {
            break;
        }
        assert_eq!(page.objects.len(), 700);
    }
    assert_eq!(seen, OBJECTS);
    fixture.store.flush().unwrap();
    let digest = fixture.store.view().digest;
    drop(fixture);
    let fixture = TestStore::open(&directory, StoreConfig::default());
    assert_eq!(
        (
            fixture.store.view().count("configmaps"),
            fixture.store.view().digest
        ),
        (OBJECTS, digest)
    );
    let verified = fixture.store.verify(0..=u64::MAX, |_| {}).unwrap();
    assert_eq!(verified.versions, 4 * OBJECTS as u64);
}

/// Replaced versions are looked up on several threads, with the same result.
#[tokio::test(flavor = "multi_thread")]
async fn large_past_list_is_read_in_parallel() {
    let folder = tempfile::tempdir().unwrap();
    let (faults, directory) = faulty(folder.path());
    let mut fixture = TestStore::open(&directory, StoreConfig::default());
    let change = |number: usize, value: &str| put(&map(&format!("m{number:03}")), value);
    let all = (0..300).map(|number| change(number, "made"));
    let made = fixture.commit(objects(2, all.collect()));
    let before: Vec<_> = fixture.store.view().objects().cloned().collect();
    // Every third object stays unchanged.
    let some = (0..300).filter(|number| number % 3 > 0);
    let some = some.map(|number| change(number, "changed"));
    fixture.commit(objects(3, some.collect()));
    let store = &fixture.store;
    let list = || store.list_at("configmaps", None, made, .., usize::MAX);
    faults.take_readers();
    assert_eq!(list().unwrap().objects, before);
    assert!(faults.take_readers() > 1);

    // If all versions are corrupt, the error names the first.
    faults.flip(Some(b"v"));
    let error = list().unwrap_err().to_string();
    let first = "object configmaps/default/m001 at revision 3: corrupt";
    assert!(error.contains(first), "{error}");
}

/// The previous cluster's state between its last known event and the restore is unknown.
#[test]
fn time_lost_in_a_restore_is_reported() {
    let restored = Command::Restored {
        cluster: uuid::Uuid::from_u128(99),
        gap: 1_000,
        at: 1,
    };
    let raised = Command::RaiseVersion { level: 2 };
    // (commands 4 s after the last known event, whether the time in between is lost)
    for (follows, is_lost) in [
        (vec![restored.clone()], true),
        // The restore had to raise the log's level first.
        (vec![raised.clone(), restored], true),
        (vec![raised], false),
        (vec![Command::Objects(vec![put(&map("b"), "1")])], false),
        (vec![], false),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let mut fixture = TestStore::open(&directory(folder.path()), StoreConfig::default());
        let raises = |command: &Command| matches!(command, Command::RaiseVersion { .. });
        if !follows.iter().any(raises) {
            fixture.commit(proposal(2, Command::RaiseVersion { level: 2 }));
        }
        let known = fixture.commit(objects(3, vec![put(&map("a"), "1")]));
        fixture.clock = START.plus_ms(4_000);
        for (attempt, command) in (1..).zip(follows.clone()) {
            let mut proposal = proposal(4, command);
            proposal.id.attempt = attempt;
            fixture.commit(proposal);
        }
        for (later_ms, lies_between) in [(0, false), (1, true), (3_999, true), (4_000, false)] {
            let time = START.plus_ms(later_ms);
            let revision = fixture.store.revision_at(time).unwrap().unwrap();
            assert_eq!(revision == known, later_ms < 4_000 || follows.is_empty());
            let ends = fixture.store.lost_since(revision, time).unwrap();
            let expected = (is_lost && lies_between).then_some(START);
            assert_eq!(ends, expected, "{later_ms} ms later, {follows:?}");
        }
    }
}

#[test]
fn edges() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = TestStore::open(&directory(folder.path()), StoreConfig::default());
    fixture.clock = START.plus_ms(1_000);
    fixture.commit(objects(2, vec![put(&map("a"), "1"), put(&map("b"), "1")]));
    let store = &fixture.store;
    for (asked, end) in [
        (0, Some(0)),
        (1, Some(1)),
        (2, Some(3)),
        (3, Some(3)),
        (4, None),
        (u64::MAX, None),
    ] {
        match (store.event_end(asked), end) {
            (Ok(got), Some(end)) => assert_eq!(got, end),
            (Err(ReadError::FutureRevision { current: 3, .. }), None) => {}
            (other, _) => panic!("{asked}: {other:?}"),
        }
        assert_eq!(store.object_at(&map("a"), asked).is_ok(), end.is_some());
        assert_eq!(
            store.list_at("configmaps", None, asked, .., 1).is_ok(),
            end.is_some()
        );
        assert_eq!(
            store.event_at(asked).unwrap().map(|event| event.revision()),
            end.filter(|end| *end > 0)
        );
    }
    for (later_ms, revision) in [
        (-1, None),
        (0, Some(1)),
        (999, Some(1)),
        (1_000, Some(3)),
        (99_999, Some(3)),
    ] {
        assert_eq!(
            store.revision_at(START.plus_ms(later_ms)).unwrap(),
            revision,
            "{later_ms} ms after the start"
        );
    }
    assert!(store.history(&map("nothing"), None, 9).unwrap().is_empty());
    assert_eq!(
        store
            .list_at("nothing", None, 3, .., 9)
            .unwrap()
            .objects
            .len(),
        0
    );
    assert_eq!(
        store
            .list_at("configmaps", None, 3, .., 0)
            .unwrap()
            .objects
            .len(),
        0
    );
    assert!(store.list_at("configmaps", None, 3, .., 0).unwrap().more);
    // A range that ends before it begins is empty, now and in the past.
    let name = |name: &str| ("default".into(), name.into());
    for revision in [2, 3] {
        let page = store
            .list_at("configmaps", None, revision, name("b")..name("a"), 9)
            .unwrap();
        assert_eq!((page.objects.len(), page.more), (0, false));
    }
    assert!(store.disk_usage().unwrap() > 0);
    assert_eq!(
        (
            store.status().objects,
            store.status().events,
            store.horizon()
        ),
        (2, 2, 0)
    );
}
