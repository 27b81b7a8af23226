//! After the faults, a connected majority with one history serves, and so does every other member with that history.
//!
//! A server may wait only if it is fenced, or may have evidence that its own history went on with committed entries that the others lack.

use crate::history::{History, Point};
use crate::survey::{Server, Survey};
use seed_runner::Violation;

pub const MAJORITY_SERVES: &str = "a majority with one history serves";
const MEMBER_SERVES: &str = "a member with the served history serves";

pub fn check(history: &History, survey: &Survey) -> Result<(), Violation> {
    if let Some(serving) = survey.serving() {
        let mut left_out = survey.left_out(serving);
        let Some(server) = left_out.find(|it| must_follow(history, it, serving.point)) else {
            return Ok(());
        };
        let detail = format!(
            "{} does not serve, although {} serves a history that contains its own",
            server.name, serving.name
        );
        return Err(Violation::new(MEMBER_SERVES, detail));
    }
    for longest in &survey.servers {
        let servers = survey.servers.iter();
        let group = Vec::from_iter(servers.filter(|it| must_follow(history, it, longest.point)));
        let may_lead = longest.record.fenced_at.is_none() && longest.voters.contains(&longest.id);
        if may_lead && survey.is_majority(&group) {
            let names = Vec::from_iter(group.iter().map(|server| server.name.as_str()));
            let detail = format!(
                "no server serves, although {} share the history up to {}, and cannot know of a later entry in it",
                names.join(", "),
                longest.point
            );
            return Err(Violation::new(MAJORITY_SERVES, detail));
        }
    }
    Ok(())
}

/// Whether the server has no reason to refuse the history that ends at `end`.
fn must_follow(history: &History, server: &Server, end: Point) -> bool {
    let is_lost = |point: Point| {
        history.has_entries(point, server.point) != Some(false)
            && history.has_entries(end, point) != Some(true)
    };
    let mut witnessed = server.record.witnessed.iter();
    let may_wait = history.may_fork && witnessed.any(|(_, point)| is_lost(point));
    history.has_entries(end, server.point) == Some(true)
        && server.record.fenced_at.is_none()
        && !may_wait
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::example::{Forked, forked};
    use crate::survey::example::of_three;
    use crate::witnessed::ProcessId;

    #[test]
    fn only_evidence_from_the_same_history_excuses_waiting() {
        let Forked {
            history,
            base,
            lost,
            new,
        } = forked();
        let stopped = ProcessId {
            machine: 2,
            start: 9,
        };
        // (the running servers' states, how many serve, a state that they have witnessed too, the violated invariant)
        for (points, serving, witnessed, expected) in [
            (&[new, new, new][..], 3, base, None),
            (&[new, new, lost], 2, base, None),
            (&[new, new, base], 2, base, Some(MEMBER_SERVES)),
            (&[new, new, base], 2, lost, None),
            (&[new], 0, base, None),
            (&[new, lost], 0, base, None),
            (&[new, base], 0, base, Some(MAJORITY_SERVES)),
            (&[base, base], 0, base, Some(MAJORITY_SERVES)),
            (&[base, base], 0, lost, None),
            (&[new, new], 0, lost, Some(MAJORITY_SERVES)),
            (&[new, new, lost], 0, base, Some(MAJORITY_SERVES)),
        ] {
            let mut survey = of_three(points).with_serving(serving);
            for server in &mut survey.servers {
                server.record.witnessed.add(stopped, witnessed);
            }
            let violation = check(&history, &survey).err();
            assert_eq!(
                violation.map(|it| it.invariant),
                expected,
                "{points:?}, {witnessed}"
            );
        }
    }
}
