//! An acknowledged write or a linearizable read is from the history of the server that answered. Unless a rollback may have lost
//! entries, it also follows every write that was acknowledged before it began.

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
            };
            let violation = check(&history, "server-1", new, &answer).err();
            assert_eq!(violation.map(|it| it.invariant), expected, "{answer:?}");
        }
    }
}
