//! Seeds that once found something, by what they found.
//!
//! `seeds.rs` runs all of them too, as they are drawn now. Here their clients write as often as they did then; where that was no more than
//! now, twice as often and for half as long. What is drawn has changed since, so each cause has a test of its own besides:
//! `scenarios/regressions.rs` has them or says where they are.

use simulations::{Options, run};

const OFTEN_MS: (u64, u64) = (200, 2_000);

/// (what was wrong, seed, steps, the clients' pause)
const FOUND: &[(&str, u64, u64, (u64, u64))] = &[
    (
        "a session that was just opened was taken for one that nobody vouches for, and its node stayed lost",
        1,
        600,
        OFTEN_MS,
    ),
    (
        "a server that had missed a joining said of the joined one, which was to be removed, that it was no member",
        46,
        600,
        OFTEN_MS,
    ),
    (
        "a restore on a living cluster did not end: what it put back, a controller counted on",
        7,
        600,
        OFTEN_MS,
    ),
    (
        "one that a lost leader had taken in, uncommitted, was taken for one that a recovery had left behind, and forgotten",
        43,
        600,
        (400, 5_000),
    ),
    (
        "a message of proposals that came a second time was read again: a counter stood above its increments",
        78,
        300,
        OFTEN_MS,
    ),
    (
        "a server went on beside the others: raft had ended, or its log could not be written, and nobody was told",
        96,
        300,
        OFTEN_MS,
    ),
    (
        "a message that begins the transfer of a snapshot came again, and took away the database that the snapshot had become",
        77,
        300,
        OFTEN_MS,
    ),
    (
        "a restore wrote what was being deleted at its moment into what has its name now",
        10,
        300,
        OFTEN_MS,
    ),
    (
        "a server that was told to stop before it had applied anything took its state for damaged at the next start",
        97,
        410,
        Options::PAUSE_MS,
    ),
];

#[test]
fn full_what_seeds_found_stays_mended() {
    for (what, seed, steps, pause_ms) in FOUND {
        let options = Options {
            steps: *steps,
            pause_ms: *pause_ms,
            ..Options::new(*seed)
        };
        if let Err(failure) = run(&options) {
            panic!("{what}: {failure}");
        }
    }
}
