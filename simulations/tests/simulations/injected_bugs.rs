//! Each injected bug is caught within a few seeds, by the invariant that is meant to catch it. `make verify` runs the long ones.
//! `UnfencedSession` needs a rare order of events, which `scenarios/superseded_session.rs` scripts.

use simulations::{InjectedBug, Options, run};

/// A bug must be caught within this many seeds.
const SEEDS_MAX: u64 = 12;

/// Tries seeds from `first` on. Any value works, but one that triggers the bug early saves time; see [`full_bench_detection_steps`].
fn check(bug: InjectedBug, first: u64, caught_by: &[&str]) {
    for seed in first..first + SEEDS_MAX {
        let Err(failure) = run(&Options::with_bug(seed, bug)) else {
            continue;
        };
        println!("{bug:?}: {failure}");
        assert!(
            caught_by.contains(&failure.violation.invariant),
            "{bug:?} was caught by another check: {failure}"
        );
        return;
    }
    panic!("{bug:?} was not caught over {SEEDS_MAX} seeds");
}

/// For an invariant that is checked at the end of a run: tries a short run first, which must pass without the bug.
fn check_after(steps: u64, bug: InjectedBug, seed: u64, caught_by: &str) {
    let short = Options {
        steps,
        ..Options::with_bug(seed, bug)
    };
    let is_caught = run(&short).is_err_and(|it| it.violation.invariant == caught_by);
    if !is_caught || run(&Options { bug: None, ..short }).is_err() {
        check(bug, seed, &[caught_by]);
    }
}

/// Several invariants may catch this bug first. `scenarios/outage.rs` shows that the one for acknowledged writes does.
#[test]
#[ignore = "long"]
fn full_a_skipped_sync_is_caught() {
    check(
        InjectedBug::SkippedSync,
        3,
        &[
            "acknowledged entries are durable",
            "no acknowledged write lost",
            "one leader per term",
            "equal digests",
            "start",
            "convergence",
            "linearizable",
            "watches match history",
        ],
    );
}

#[test]
fn an_unchecked_expectation_is_caught() {
    check(
        InjectedBug::UncheckedExpectation,
        1,
        &[
            "no acknowledged write lost",
            "bound once",
            "capacity",
            "linearizable",
        ],
    );
}

#[test]
#[ignore = "long"]
fn full_a_lost_increment_is_caught() {
    check(InjectedBug::UncheckedCounter, 1, &["linearizable"]);
}

/// The injection remembers proposals only until a restart, so servers may differ on the repetition before the other check sees it.
/// `scenarios/repeated_proposal.rs` shows that the invariant for repetitions catches it.
#[test]
#[ignore = "long"]
fn full_a_proposal_applied_twice_is_caught() {
    check(
        InjectedBug::ForgottenOutcome,
        8,
        &["applied at most once", "equal digests"],
    );
}

#[test]
fn a_wall_clock_in_apply_is_caught() {
    check(InjectedBug::WallClock, 1, &["equal digests"]);
}

#[test]
#[ignore = "long"]
fn full_a_skipped_revision_is_caught() {
    check(
        InjectedBug::SkippedRevision,
        1,
        &["monotonic revisions and time"],
    );
}

#[test]
#[ignore = "long"]
fn full_a_stale_read_is_caught() {
    check_after(22, InjectedBug::StaleRead, 12, "linearizable");
}

#[test]
#[ignore = "long"]
fn full_a_rejection_from_stale_state_is_caught() {
    check_after(150, InjectedBug::HastyRefusal, 21, "linearizable");
}

#[test]
#[ignore = "long"]
fn full_a_dropped_watch_event_is_caught() {
    check_after(28, InjectedBug::LostEvent, 1, "watches match history");
}

#[test]
#[ignore = "long"]
fn full_an_incomplete_restore_is_caught() {
    check_after(
        30,
        InjectedBug::ForgetfulRestore,
        1,
        "restore matches history",
    );
}

/// Needs a cluster that starts with the previous release, as with every third seed.
#[test]
#[ignore = "long"]
fn full_a_log_version_raised_early_is_caught() {
    check(
        InjectedBug::EarlyLevel,
        3,
        &["members support the log version"],
    );
}

/// Needs a crash during a log write. `scenarios/early_ack.rs` causes such crashes deliberately.
#[test]
#[ignore = "long"]
fn full_an_acknowledgement_before_the_sync_is_caught() {
    check(
        InjectedBug::ToldEarly,
        2,
        &[
            "acknowledged entries are durable",
            "no acknowledged write lost",
            "one leader per term",
            "equal digests",
        ],
    );
}

/// The servers restart and then apply correctly, so only the panic itself reveals the bug.
#[test]
#[ignore = "long"]
fn full_a_transient_panic_is_caught() {
    check(InjectedBug::PassingPanic, 1, &["no panics"]);
}

/// Needs a cluster that prunes history, as with every fourth seed.
#[test]
#[ignore = "long"]
fn full_pruning_past_a_hold_is_caught() {
    check(InjectedBug::LooseHold, 4, &["held history is retained"]);
}

#[test]
fn an_input_that_a_round_does_not_record_is_caught() {
    check(InjectedBug::UnrecordedClock, 1, &["rounds replay"]);
}

/// Needs a cluster that prunes history, as with every fourth seed.
#[test]
#[ignore = "long"]
fn full_pruning_past_the_retention_is_caught() {
    check(
        InjectedBug::EagerPrune,
        4,
        &["history is kept for its retention"],
    );
}

#[test]
#[ignore = "long"]
fn full_a_change_of_holder_that_may_expire_is_caught() {
    check(
        InjectedBug::DisguisedHolderChange,
        1,
        &["only renewals expire"],
    );
}

#[test]
#[ignore = "long"]
fn full_an_early_deletion_from_the_archive_is_caught() {
    check(
        InjectedBug::EarlyExpiry,
        1,
        &["every retained moment can be recovered"],
    );
}

/// A tool: prints the step at which each seed catches each bug, or only the bug that `RECKON_PLANTED` names.
#[test]
#[ignore = "benchmark"]
fn full_bench_detection_steps() {
    let named = std::env::var("RECKON_PLANTED").ok();
    for bug in InjectedBug::ALL {
        let name = format!("{bug:?}");
        if named.as_ref().is_some_and(|named| *named != name) {
            continue;
        }
        for seed in 1..=SEEDS_MAX {
            let run = run(&Options::with_bug(seed, bug));
            let step = run.err().map(|failure| failure.step);
            println!("{name} seed {seed}: {step:?}");
        }
    }
}
