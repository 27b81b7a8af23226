//! Seeds that have found bugs.
//!
//! They run with the fixed cluster and faults that found the bug, whatever else seeds come to draw. The clients write at the rate that
//! found it or, if that is no higher than the default, twice as fast for half as long. A seed's run changes with the product, so each bug also
//! has a dedicated test, which `scenarios/regressions.rs` contains or names.

use simulations::{Options, run};

const SHORT_PAUSE_MS: (u64, u64) = (200, 2_000);

/// (bug, seed, steps, the clients' pause)
const REGRESSIONS: &[(&str, u64, u64, (u64, u64))] = &[
    (
        "a newly opened session was treated as unreported, and its node stayed lost",
        1,
        600,
        SHORT_PAUSE_MS,
    ),
    (
        "a server that had missed a join answered the new member's removal with 'not a member'",
        46,
        600,
        SHORT_PAUSE_MS,
    ),
    (
        "a restore of a live cluster never finished, because a controller kept incrementing a restored counter",
        7,
        600,
        SHORT_PAUSE_MS,
    ),
    (
        "a learner whose addition a lost leader had not committed was mistaken for a leftover of a recovery, and dropped",
        43,
        600,
        (400, 5_000),
    ),
    (
        "a duplicated batch of forwarded proposals was processed twice, so a counter exceeded its increments",
        78,
        300,
        SHORT_PAUSE_MS,
    ),
    (
        "a server kept running after its Raft node or a log write had failed, because the failure was not reported",
        96,
        300,
        SHORT_PAUSE_MS,
    ),
    (
        "a duplicate of a snapshot transfer's first message deleted the installed database",
        77,
        300,
        SHORT_PAUSE_MS,
    ),
    (
        "a restore wrote an object that was terminating at the restored revision over a newer one of the same name",
        10,
        300,
        SHORT_PAUSE_MS,
    ),
    (
        "a server that shut down before applying any entry treated its state as corrupt on restart",
        97,
        410,
        Options::PAUSE_MS,
    ),
];

#[test]
#[ignore = "long"]
fn full_regression_seeds_pass() {
    for (bug, seed, steps, pause_ms) in REGRESSIONS {
        let options = Options {
            steps: *steps,
            pause_ms: *pause_ms,
            ..Options::fixed(*seed)
        };
        if let Err(failure) = run(&options) {
            panic!("{bug}: {failure}");
        }
    }
}
