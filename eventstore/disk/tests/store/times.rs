//! The revision of a time, in a history whose clock was stepped.

use crate::builders::*;
use crate::folder::{TestStore, directory};
use eventstore::{Command, VERSION_RETENTION};
use eventstore_disk::{ReadError, StoreConfig, TimeBound};

#[test]
fn repeated_times_are_ambiguous_and_skipped_ones_precede_the_step() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = TestStore::open(&directory(folder.path()), StoreConfig::default());
    let at = |second: i64| START.plus_ms(second * 1_000);
    let level = VERSION_RETENTION;
    assert_eq!(
        fixture.commit(proposal(2, Command::RaiseVersion { level })),
        2
    );
    // (continuous clock, the offset of a step), for the revisions from 3 on. Their times are 10, 1020, 1030, 40, 50, 35 and 45.
    let events = [
        (10, None),
        (20, Some(1_000)),
        (30, None),
        (40, Some(0)),
        (50, None),
        (60, Some(-25)),
        (70, None),
    ];
    for ((second, offset_s), number) in events.into_iter().zip(3..) {
        fixture.clock = at(second);
        let write = Command::Objects(vec![put(&map("a"), &number.to_string())]);
        let step = offset_s.map(|s: i64| Command::StepClock {
            offset_ms: s * 1_000,
        });
        fixture.commit(proposal(number, step.unwrap_or(write)));
    }
    let find = |bound, second| match fixture.store.find_time(bound, at(second), at(55)) {
        Ok(revision) => Vec::from_iter(revision),
        Err(ReadError::Ambiguous(error)) => error.revisions,
        Err(error) => panic!("{second}: {error}"),
    };
    // (time, the revisions at or before it, and before it)
    let rows: [(i64, &[u64], &[u64]); 10] = [
        (-1, &[], &[]),
        (10, &[3], &[2]),
        (30, &[3], &[3]),
        (35, &[8], &[7]),
        (42, &[6, 8], &[6, 8]),
        (52, &[7, 9], &[7, 9]),
        // These two have not come again yet.
        (58, &[7], &[7]),
        (1_030, &[5], &[4]),
        (500, &[9], &[9]),
        (2_000, &[9], &[9]),
    ];
    for (second, until, before) in rows {
        assert_eq!(find(TimeBound::AtOrBefore, second), until, "{second}");
        assert_eq!(find(TimeBound::Before, second), before, "{second}");
    }
    for (second, revision) in [
        (-1, None),
        (19, Some(3)),
        (35, Some(5)),
        (69, Some(8)),
        (70, Some(9)),
    ] {
        let found = fixture.store.revision_at_clock(at(second)).unwrap();
        assert_eq!(found, revision, "{second}");
    }
}
