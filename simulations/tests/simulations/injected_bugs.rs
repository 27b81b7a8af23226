//! Each injected bug is caught within a few seeds, by the invariant that is meant to catch it.

use simulations::{InjectedBug, Options, run};

/// Seeds that a bug may stay hidden from.
const SEEDS_MAX: u64 = 12;

/// `first`: a seed that shows it early, as of when this was written (`how_soon`, below); any other would do.
fn check(planted: InjectedBug, first: u64, caught_by: &[&str]) {
    for seed in first..first + SEEDS_MAX {
        let Err(failure) = run(&Options {
            planted: Some(planted),
            ..Options::new(seed)
        }) else {
            continue;
        };
        println!("{planted:?}: {failure}");
        assert!(
            caught_by.contains(&failure.violation.invariant),
            "{planted:?} was caught by another check: {failure}"
        );
        return;
    }
    panic!("{planted:?} was not caught over {SEEDS_MAX} seeds");
}

/// By whichever check meets it first. That the one for acknowledged writes does, `scenarios/outage.rs` shows.
#[test]
fn a_skipped_sync_is_caught() {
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
fn a_counter_that_is_written_over_is_caught() {
    check(InjectedBug::UncheckedCounter, 1, &["linearizable"]);
}

#[test]
fn an_unfenced_session_is_caught() {
    check(InjectedBug::UnfencedSession, 4, &["fenced sessions"]);
}

#[test]
fn a_forgotten_outcome_is_caught() {
    check(InjectedBug::ForgottenOutcome, 8, &["applied at most once"]);
}

#[test]
fn a_wall_clock_in_apply_is_caught() {
    check(InjectedBug::WallClock, 1, &["equal digests"]);
}

#[test]
fn a_skipped_revision_is_caught() {
    check(
        InjectedBug::SkippedRevision,
        1,
        &["monotonic revisions and time"],
    );
}

#[test]
fn a_stale_read_is_caught() {
    check(InjectedBug::StaleRead, 1, &["linearizable"]);
}

#[test]
fn a_refusal_by_what_was_before_is_caught() {
    check(InjectedBug::HastyRefusal, 1, &["linearizable"]);
}

#[test]
fn an_event_that_a_watch_leaves_out_is_caught() {
    check(InjectedBug::LostEvent, 1, &["watches match history"]);
}

#[test]
fn a_restore_that_forgets_is_caught() {
    check(
        InjectedBug::ForgetfulRestore,
        1,
        &["restore matches history"],
    );
}

/// Of a cluster that begins with the release before, which every third seed's does.
#[test]
fn a_level_raised_early_is_caught() {
    check(
        InjectedBug::EarlyLevel,
        3,
        &["members support the log version"],
    );
}

/// Of servers that die within a write of their log. `scenarios/early_ack.rs` has them do so on purpose.
#[test]
fn a_write_told_before_it_is_synced_is_caught() {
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

/// Each server is started again, and what it applies then is right.
#[test]
fn a_panic_that_passes_is_caught() {
    check(InjectedBug::PassingPanic, 1, &["no panics"]);
}

/// Of a cluster whose history is pruned, which every fourth seed's is.
#[test]
fn a_hold_that_does_not_hold_is_caught() {
    check(InjectedBug::LooseHold, 4, &["held history is retained"]);
}

#[test]
fn an_input_that_a_round_does_not_record_is_caught() {
    check(InjectedBug::UnrecordedClock, 1, &["rounds replay"]);
}

/// Not a check: prints at which step each of some seeds shows each bug, or the one that `RECKON_PLANTED` names.
#[test]
#[ignore = "only tells which seeds show a bug early"]
fn how_soon() {
    let named = std::env::var("RECKON_PLANTED").ok();
    for planted in InjectedBug::ALL {
        let name = format!("{planted:?}");
        if named.as_ref().is_some_and(|named| *named != name) {
            continue;
        }
        for seed in 1..=SEEDS_MAX {
            let run = run(&Options {
                planted: Some(planted),
                ..Options::new(seed)
            });
            let step = run.err().map(|failure| failure.step);
            println!("{name} seed {seed}: {step:?}");
        }
    }
}
