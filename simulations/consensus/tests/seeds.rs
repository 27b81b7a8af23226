//! Fixed seeds violate no invariant, unless a bug is injected.

use consensus_simulation::{InjectedBug, run, run_with_bug};
use seed_runner::Batch;

/// Each of these has caught a fault after a rollback. A change to the draws needs new seeds here.
const ROLLBACK_SEEDS: [(u64, &str); 10] = [
    (
        7,
        "a server continues its log with another history's entries",
    ),
    (
        29,
        "a snapshot of another history replaces committed entries",
    ),
    (46, "a diverged server answers"),
    (83, "a recovered server still waits for the lost entries"),
    (166, "evidence from another history stops the majority"),
    (
        174,
        "another history's leader trips an assertion of openraft",
    ),
    (
        11_326,
        "a learner of a lost history is told to empty its directory",
    ),
    (
        688,
        "an uncommitted tail outvotes committed entries whose term has no id",
    ),
    (12_445, "a diverged server with old members gets no remedy"),
    (
        960_726,
        "a server is fenced by a majority that counted its earlier disk",
    ),
];

#[test]
fn seeds_with_rollbacks_pass() {
    let mut failures = Vec::new();
    for (seed, fault) in ROLLBACK_SEEDS {
        if let Err(failure) = run(seed) {
            failures.push(format!("{failure}\nthis seed checks whether {fault}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

/// In the first, an earlier removal ends a server during the rebuild. In the others, a removal is refused until that of a fenced
/// or a retired member is done.
#[test]
fn the_operator_follows_the_order_of_removals() {
    for seed in [971_060, 971_074, 1_100_157] {
        let report = run(seed).unwrap_or_else(|failure| panic!("{failure}"));
        assert!(report.rebuilds > 0, "{report}");
    }
}

/// The last call of the transfer is lost. Its deadline is minutes away, but its connection fails much sooner.
#[test]
fn a_snapshot_is_sent_again_after_its_connection_has_failed() {
    if let Err(failure) = run(3_100_316) {
        panic!("{failure}");
    }
}

/// Their faults are a full disk, two slow links, and a link that is too slow for the entries.
#[test]
fn a_dispensable_server_is_stopped_amid_lasting_faults() {
    for seed in [8, 11, 27] {
        let report = run(seed).unwrap_or_else(|failure| panic!("{failure}"));
        assert!(report.has_lost_server, "{report}");
    }
}

#[test]
fn injected_bugs_are_caught() {
    for (bug, seed, invariant) in [
        (
            InjectedBug::BaselessEvidence,
            5,
            "a majority with one history serves",
        ),
        (InjectedBug::PartialAdvice, 170, "a remedy is printed"),
    ] {
        let failure = run_with_bug(seed, bug).err();
        let violated = failure.map(|it| it.violation.invariant);
        assert_eq!(violated, Some(invariant), "{bug:?}");
        assert!(run(seed).is_ok(), "{bug:?}");
    }
}

#[test]
#[ignore = "long"]
fn full_a_thousand_consensus_seeds_pass() {
    check_a_thousand(1);
}

#[test]
#[ignore = "long"]
fn full_a_thousand_new_consensus_seeds_pass() {
    check_a_thousand(*seed_runner::new_seeds().start());
}

fn check_a_thousand(first: u64) {
    println!("the first seed is {first}");
    let mut rebuilds = 0;
    let mut recoveries = 0;
    let mut redundant = 0;
    let mut lost_servers = 0;
    let summary = Batch::new(first..=first + 999).run(run, |result| match result {
        Ok(report) => {
            rebuilds += report.rebuilds;
            recoveries += report.recoveries;
            redundant += usize::from(report.voters >= 3);
            lost_servers += usize::from(report.has_lost_server);
        }
        Err(failure) => eprintln!("{}", failure.headline()),
    });
    assert_eq!(
        summary.failed(),
        0,
        "{summary}\nto reproduce: reckon simulate --consensus --seed SEED"
    );
    assert!(rebuilds > 0, "no seed needed a rebuild");
    assert!(recoveries > 0, "no seed needed a recovery");
    assert!(
        3 * lost_servers > 2 * redundant,
        "only {lost_servers} of {redundant} seeds with three or more voters stopped a dispensable server"
    );
}
