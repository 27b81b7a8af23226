//! A cluster grows from one server to five and shrinks back, under client writes and faults, without losing a write.
//!
//! `full_a_hundred_seeds_pass` covers the sizes from three to five with every kind of fault.

use simulations::{Options, run};

const SEEDS: std::ops::Range<u64> = 1..4;
/// Enough virtual seconds to grow and shrink once.
const STEPS: u64 = 900;

#[test]
#[ignore = "long"]
fn full_growing_to_five_servers_and_back_loses_no_write() {
    let (mut added, mut removed, mut transfers) = (0, 0, 0);
    for seed in SEEDS {
        let options = Options {
            servers: 1,
            steps: STEPS,
            sizes: Some((1, 5)),
            ..Options::fixed(seed)
        };
        let report = run(&options).unwrap_or_else(|failure| panic!("{failure}"));
        println!("{report:?}");
        assert!(report.writes > 0, "{report:?}");
        added += report.faults.members_added;
        removed += report.faults.members_removed;
        transfers += report.faults.leader_transfers;
    }
    let seeds = SEEDS.end - SEEDS.start;
    assert!(
        added >= 4 * seeds && removed >= 4 * seeds && transfers > 0,
        "{added} added, {removed} removed, {transfers} leadership transfers"
    );
}
