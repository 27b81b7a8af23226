//! Outcomes reach their proposers whenever they register, and duplicates are not applied again.

use crate::builders::*;
use crate::folder::{TestStore, directory, faulty};
use eventstore::{Entry, Expected, Outcome, Outcomes, Position, Proposal, Rejection, State};
use eventstore_disk::{StoreConfig, StoreError};
use seams::{Order, Range};
use std::time::Duration;
use tokio::time::timeout;
use uuid::Uuid;

const SOON: Duration = Duration::from_millis(50);

#[tokio::test(start_paused = true)]
async fn registered_before_during_and_after() {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let mut fixture = TestStore::open(&directory, StoreConfig::default());
    let a = map("a");
    let create = |number| {
        expecting(
            objects(number, vec![put(&a, "1"), put(&map("b"), "1")]),
            &a,
            Expected::Absent,
        )
    };
    let mut before = fixture.store.expect_outcome(id(2), 0).unwrap();
    let mut also = fixture.store.expect_outcome(id(2), 0).unwrap();
    let mut refused = fixture.store.expect_outcome(id(3), 0).unwrap();
    assert!(timeout(SOON, before.wait()).await.is_err());
    assert_eq!(fixture.store.status().outcome_waiters, 3);
    fixture.apply(vec![vec![create(2)], vec![create(3), create(2)]]);
    for expecting in [&mut before, &mut also] {
        let settled = expecting.wait().await.unwrap();
        assert_eq!(settled.outcome, Outcome::Accepted { first: 2, last: 3 });
        assert_eq!(settled.event.unwrap().objects.len(), 2);
    }
    let settled = refused.wait().await.unwrap();
    let rejection = Rejection::Expectation {
        key: a.clone(),
        expected: Expected::Absent,
        current: Some(2),
    };
    assert_eq!(
        (settled.outcome, settled.event.is_none()),
        (Outcome::Rejected(Box::new(rejection.clone())), true)
    );
    assert_eq!(
        before.wait().await.unwrap().event.unwrap().revision(),
        3,
        "a second wait returns the same event"
    );
    assert_eq!(fixture.store.status().outcome_waiters, 0);
    // Known already, also after a restart: the event comes from history.
    for _ in 0..2 {
        let settled = fixture
            .store
            .expect_outcome(id(2), 0)
            .unwrap()
            .wait()
            .await
            .unwrap();
        assert_eq!(
            (settled.outcome, settled.event.unwrap().revision()),
            (Outcome::Accepted { first: 2, last: 3 }, 3)
        );
        let settled = fixture
            .store
            .expect_outcome(id(3), 0)
            .unwrap()
            .wait()
            .await
            .unwrap();
        assert_eq!(
            settled.outcome,
            Outcome::Rejected(Box::new(rejection.clone()))
        );
        drop((before, also, refused));
        fixture.store.flush().unwrap();
        drop(fixture);
        fixture = TestStore::open(&directory, StoreConfig::default());
        before = fixture.store.expect_outcome(id(2), 0).unwrap();
        also = fixture.store.expect_outcome(id(2), 0).unwrap();
        refused = fixture.store.expect_outcome(id(3), 0).unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn duplicate_gets_the_original_event() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = TestStore::open(&directory(folder.path()), StoreConfig::default());
    fixture.commit(objects(2, vec![put(&map("a"), "1")]));
    fixture.commit(objects(3, vec![put(&map("a"), "2")]));
    let mut again = fixture.store.expect_outcome(id(2), 0).unwrap();
    fixture.apply(vec![vec![objects(2, vec![put(&map("a"), "1")])]]);
    let settled = again.wait().await.unwrap();
    assert_eq!(
        (settled.outcome, settled.event.unwrap().revision()),
        (Outcome::Accepted { first: 2, last: 2 }, 2)
    );
}

#[tokio::test(start_paused = true)]
async fn cancelled_waiters_are_unregistered() {
    let folder = tempfile::tempdir().unwrap();
    let config = StoreConfig {
        max_waiters: 2,
        ..StoreConfig::default()
    };
    let fixture = TestStore::open(&directory(folder.path()), config);
    let waiting = [
        fixture.store.expect_outcome(id(2), 0).unwrap(),
        fixture.store.expect_outcome(id(3), 0).unwrap(),
    ];
    let error = fixture.store.expect_outcome(id(4), 0).err().unwrap();
    assert!(
        matches!(
            error,
            StoreError::TooMany {
                what: "proposals",
                limit: 2
            }
        ),
        "{error}"
    );
    drop(waiting);
    assert_eq!(fixture.store.status().outcome_waiters, 0);
    for _ in 0..5 {
        assert!(
            timeout(SOON, fixture.store.wait_revision(9)).await.is_err(),
            "a cancelled wait frees its slot"
        );
    }
}

/// A proposal for the entry at index `number`, with the same number as its id. The bootstrap is number 1.
fn change(number: u64) -> Proposal {
    Proposal {
        first_sent: number - 1,
        ..objects(
            u128::from(number),
            vec![put(&map("a"), &number.to_string())],
        )
    }
}

#[tokio::test(start_paused = true)]
async fn uncached_outcomes_are_loaded_on_demand() {
    const KEPT: u64 = 50;
    let folder = tempfile::tempdir().unwrap();
    let (faults, faulty) = faulty(folder.path());
    let config = StoreConfig {
        max_outcomes: 4,
        ..StoreConfig::default()
    };
    let mut fixture = TestStore::open(&faulty, config.clone());
    for number in 2..=KEPT {
        fixture.commit(change(number));
    }
    let read = || faults.take_read().get(&'q').copied().unwrap_or_default();
    assert_eq!(read(), 0, "recent proposals need no disk read");
    for restarted in [false, true] {
        if restarted {
            fixture.store.flush().unwrap();
            drop(fixture);
            fixture = TestStore::open(&faulty, config.clone());
            assert_eq!(read(), 1, "startup reads only the last record");
        }
        // A lookup searches only as far back as `first_sent`.
        for (number, first_sent, known) in [(20, 0, true), (20, 19, true), (20, 20, false)] {
            let mut expecting = fixture
                .store
                .expect_outcome(id(number), first_sent)
                .unwrap();
            let settled = timeout(SOON, expecting.wait()).await;
            assert_eq!(
                settled.is_ok(),
                known,
                "{number}, first sent at {first_sent}"
            );
            if known {
                let event = settled.unwrap().unwrap().event.unwrap();
                assert_eq!(event.revision(), 20);
            }
            assert!(
                read() <= KEPT - first_sent + 1,
                "first sent at {first_sent}"
            );
        }
        let all = fixture
            .store
            .outcomes_of(&(2..=KEPT).map(uuid).collect(), 0);
        assert_eq!(all.unwrap().len(), KEPT as usize - 1);
        read();
    }
    // A duplicate loads only the outcomes after its `first_sent`.
    let repeated = |number: u64| Proposal {
        command: objects(0, vec![put(&map("b"), "")]).command,
        ..change(number)
    };
    let applied = fixture.apply(vec![vec![repeated(41)]]);
    assert!(applied[0].events.is_empty() && applied[0].retained.is_empty());
    assert_eq!(read(), 11);
    let applied = fixture.apply(vec![vec![repeated(45)], vec![repeated(41)]]);
    assert!(applied.iter().all(|applied| applied.events.is_empty()));
    assert!(read() <= 8, "most of them are in memory");
    let applied = fixture.apply(vec![vec![repeated(2)]]);
    assert!(applied[0].events.is_empty());
    assert!(read() > 40);
    // A corrupt record is an error, and is not skipped.
    drop(fixture);
    let mut fixture = TestStore::open(&faulty, config);
    faults.flip(Some(&[b"q", &30_u64.to_be_bytes()[..]].concat()));
    let error = fixture.try_apply(vec![vec![repeated(2)]]).unwrap_err();
    assert_eq!(
        error.to_string(),
        "database state: outcome 30: corrupt: checksum mismatch"
    );
    assert!(fixture.store.expect_outcome(id(2), 0).is_err());
    assert!(fixture.store.expect_outcome(id(2), 45).is_ok());
    faults.flip(None);
    assert!(fixture.apply(vec![vec![repeated(2)]])[0].events.is_empty());
}

fn uuid(number: u64) -> Uuid {
    id(u128::from(number)).uuid
}

/// With a small cache and frequent restarts, apply gives the same results and expiries as with all outcomes in memory. Expired
/// outcomes are deleted from disk.
#[test]
fn outcomes_do_not_depend_on_cache_size_or_restarts() {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let config = StoreConfig {
        max_outcomes: 1_000,
        ..StoreConfig::default()
    };
    let mut fixture = TestStore::open(&directory, config.clone());
    let mut all = State::default();
    let position = Position { term: 1, index: 1 };
    let first_entry = Entry {
        clock: START,
        proposals: vec![bootstrap()],
    };
    all.apply(position, &first_entry);
    let (mut number, mut index) = (1_u64, 1_u64);
    let mut draw = 7_u64;
    let mut below = |max: u64| {
        draw = draw.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (draw >> 33) % max
    };
    let (mut repeated, mut refused, mut expired) = (0, 0, 0);
    while number < Outcomes::MAX_RETAINED as u64 + 30_000 {
        let full = number > Outcomes::MAX_RETAINED as u64 - 2_000;
        let mut entries = Vec::new();
        for _ in 0..=below(3) {
            let many = if full {
                below(200)
            } else {
                9_000 + below(2_000)
            };
            let mut entry = Vec::new();
            for _ in 0..=many {
                let again = below(400) == 0;
                let which = if again { 1 + below(number) } else { number + 1 };
                number = number.max(which);
                let late = if again { below(40) } else { below(3) };
                entry.push(Proposal {
                    first_sent: index.saturating_sub(late * late),
                    ..objects(u128::from(which), vec![remove(&map("nothing"))])
                });
            }
            entries.push(entry);
        }
        let expected: Vec<_> = fixture
            .group(entries.clone())
            .into_iter()
            .map(|(position, entry)| all.apply(position, &entry.unwrap()))
            .collect();
        let applied = fixture.apply(entries);
        index += applied.len() as u64;
        for (applied, expected) in applied.iter().zip(&expected) {
            assert_eq!(applied.outcomes, expected.outcomes);
            assert_eq!(applied.retained, expected.retained);
            assert_eq!(applied.expired, expected.expired);
            repeated += applied.outcomes.len() - applied.retained.len();
            expired += applied.expired.len();
            let too_old = |outcome: &Outcome| match outcome {
                Outcome::Rejected(why) => matches!(**why, Rejection::TooOld { .. }),
                Outcome::Accepted { .. } => false,
            };
            refused += applied
                .outcomes
                .iter()
                .filter(|(_, outcome)| too_old(outcome))
                .count();
        }
        if below(if full { 20 } else { 4 }) == 0 {
            fixture.store.flush().unwrap();
            drop(fixture);
            fixture = TestStore::open(&directory, config.clone());
        }
    }
    println!("{repeated} repeated, {refused} refused, {expired} expired in {index} entries");
    assert!(repeated > 100 && refused > 0 && expired > 20_000);
    drop(fixture);
    let disk = directory.open("state", &config.disk).unwrap();
    let records = disk.scan(&Range::prefix(*b"q"), Order::Ascending, 2);
    let starts: Vec<u64> = records
        .unwrap()
        .iter()
        .map(|(key, _)| u64::from_be_bytes(*key.last_chunk().unwrap()))
        .collect();
    let oldest = expired as u64 + 1;
    assert!(
        starts[0] <= oldest && oldest < starts[1],
        "{oldest}: {starts:?}"
    );
}
