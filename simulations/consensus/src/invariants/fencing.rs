//! A server is fenced only if a majority has had another history, and of two diverged servers at most one serves.
//!
//! After a change of membership, a rollback can leave two clusters that each have a majority. Both may then serve, and one other
//! history justifies a fence.

use crate::history::History;
use crate::survey::{Server, Survey};
use seed_runner::Violation;
use std::collections::BTreeSet;

const JUSTIFIED: &str = "only a diverged minority is fenced";
pub const ONE_SERVES: &str = "a diverged minority serves nothing";

pub fn check(history: &History, survey: &Survey) -> Result<(), Violation> {
    for server in &survey.servers {
        check_fence(history, survey, server)?;
    }
    let Some(serving) = survey.serving().filter(|_| !survey.has_changed_members) else {
        return Ok(());
    };
    let mut answering = survey.servers.iter().filter(|it| it.reads || it.writes);
    match answering.find(|other| history.have_diverged(serving.point, other.point)) {
        Some(other) => {
            let detail = format!(
                "{} and {} have diverged, and both answer",
                serving.name, other.name
            );
            Err(Violation::new(ONE_SERVES, detail))
        }
        None => Ok(()),
    }
}

fn check_fence(history: &History, survey: &Survey, server: &Server) -> Result<(), Violation> {
    let Some(fenced_at) = server.record.fenced_at else {
        return Ok(());
    };
    let name = &server.name;
    if server.was_fenced && (server.reads || server.writes) {
        return Err(Violation::new(
            ONE_SERVES,
            format!("{name} is fenced, but answers"),
        ));
    }
    let mut differing = BTreeSet::new();
    for (process, point) in server.record.witnessed.iter() {
        if process.machine != server.machine && !history.are_one_history(point, fenced_at) {
            differing.insert(process.machine);
        }
    }
    let needed = if survey.has_changed_members {
        1
    } else {
        server.voters.len() / 2 + 1
    };
    if history.may_fork && differing.len() >= needed {
        return Ok(());
    }
    let detail = format!(
        "{name} was fenced at {fenced_at}, but it can know of only {} servers with another history",
        differing.len()
    );
    Err(Violation::new(JUSTIFIED, detail))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::example::{Forked, forked};
    use crate::survey::example::of_three;

    #[test]
    fn fence_needs_a_majority_and_ends_service() {
        let Forked {
            history,
            base,
            lost,
            new,
        } = forked();
        // (the servers' states, how many serve, whether the third is fenced, the violated invariant)
        for (points, serving, is_fenced, expected) in [
            ([new, new, lost], 2, true, None),
            ([new, new, lost], 2, false, None),
            ([new, new, base], 2, true, Some(JUSTIFIED)),
            ([lost, new, new], 0, true, Some(JUSTIFIED)),
            ([new, new, lost], 3, true, Some(ONE_SERVES)),
            ([new, new, lost], 3, false, Some(ONE_SERVES)),
        ] {
            let mut survey = of_three(&points).with_serving(serving);
            survey.servers[2].was_fenced = is_fenced;
            survey.servers[2].record.fenced_at = is_fenced.then_some(points[2]);
            let violation = check(&history, &survey).err();
            assert_eq!(violation.map(|it| it.invariant), expected, "{points:?}");
        }
    }
}
