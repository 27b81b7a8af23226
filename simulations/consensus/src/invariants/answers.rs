//! An acknowledged write or a linearizable read is from the history of the server that answered, and not from that of a diverged minority.
//! Unless a rollback may have lost entries, it also follows every write that was acknowledged before it began.

use super::fencing::ONE_SERVES;
use crate::clients::Answer;
use crate::history::{History, Point};
use seed_runner::Violation;

const OWN_HISTORY: &str = "answers are from the server's history";
const NO_LOST_WRITE: &str = "no acknowledged write is lost";

/// `state` is that of the answering process, at the time of the answer or later.
pub fn check(
    history: &History,
    server: &str,
    state: Point,
    answer: &Answer,
) -> Result<(), Violation> {
    let Answer {
        verb,
        point,
        acknowledged_before,
        ..
    } = *answer;
    if !history.has_events(state, point) {
        let detail =
            format!("{server} answered a {verb:?} with {point}, which its state at {state} lacks");
        return Err(Violation::new(OWN_HISTORY, detail));
    }
    if !history.may_fork && !history.has_events(point, acknowledged_before) {
        let detail = format!(
            "{server} answered a {verb:?} with {point}, which lacks the write at {acknowledged_before}"
        );
        return Err(Violation::new(NO_LOST_WRITE, detail));
    }
    Ok(())
}

/// For a cluster that has always had the same voters.
pub fn check_majority(
    history: &History,
    server: &str,
    voters: usize,
    answer: &Answer,
) -> Result<(), Violation> {
    let states = answer.states_before.iter();
    let diverged = states
        .filter(|state| history.have_diverged(**state, answer.point))
        .count();
    if diverged * 2 < voters {
        return Ok(());
    }
    let detail = format!(
        "{server} answered a {:?} with {}, although {diverged} of {voters} servers had diverged from that",
        answer.verb, answer.point
    );
    Err(Violation::new(ONE_SERVES, detail))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::Verb;
    use crate::history::example::{Forked, forked};
    use crate::witnessed::ProcessId;

    #[test]
    fn foreign_and_stale_answers_are_violations() {
        let Forked {
            mut history,
            base,
            lost,
            new,
        } = forked();
        // The server's state is `new`.
        for (may_fork, point, acknowledged_before, expected) in [
            (false, new, base, None),
            (false, base, new, Some(NO_LOST_WRITE)),
            (false, new, lost, Some(NO_LOST_WRITE)),
            (true, new, lost, None),
            (true, lost, base, Some(OWN_HISTORY)),
        ] {
            history.may_fork = may_fork;
            let answer = Answer {
                verb: Verb::Read,
                process: ProcessId {
                    machine: 0,
                    start: 1,
                },
                point,
                acknowledged_before,
                states_before: Vec::new(),
            };
            let violation = check(&history, "server-1", new, &answer).err();
            assert_eq!(violation.map(|it| it.invariant), expected, "{answer:?}");
        }
    }

    #[test]
    fn answer_needs_a_majority_that_has_not_diverged_from_it() {
        let Forked {
            history,
            base,
            lost,
            new,
        } = forked();
        for (states, is_allowed) in [([lost, base, new], true), ([lost, new, new], false)] {
            let answer = Answer {
                verb: Verb::Read,
                process: ProcessId {
                    machine: 0,
                    start: 1,
                },
                point: lost,
                acknowledged_before: base,
                states_before: states.to_vec(),
            };
            let result = check_majority(&history, "server-1", 3, &answer);
            assert_eq!(result.is_ok(), is_allowed, "{states:?}");
        }
    }
}
