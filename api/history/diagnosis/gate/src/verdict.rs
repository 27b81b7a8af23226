//! What the last answer means for a release. What is still in progress then is overdue.

use protocol::{Certainty, FaultGroup, Faults, HealthState, Key, Link, UnseenReason, Watched};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Passed,
    /// The changed objects are well. A dependant is not, and its first candidate is another change.
    PassedBesideOtherFault,
    /// Something has failed or is overdue, and its first candidate is the release.
    Guilty,
    /// A changed object has failed or is overdue, and its first candidate is another change.
    OtherCause,
    /// Something has failed or is overdue, and nothing points to one change.
    Unexplained,
    /// Nothing has failed, but the release has broken a connection or a reference. That may be meant.
    Broken,
    /// The check reached one of its bounds.
    Incomplete,
}

impl Verdict {
    pub fn is_success(self) -> bool {
        matches!(self, Self::Passed | Self::PassedBesideOtherFault)
    }
}

/// The changed objects, and the dependants that are worse off than before. If the question named no event, as after a restore that
/// wrote nothing, every fault counts.
pub fn watched(faults: &Faults) -> Vec<Watched> {
    if let Some(watched) = &faults.watched {
        return watched.clone();
    }

    let failed = faults.groups.iter().map(|group| Watched {
        key: group.key.clone(),
        state: HealthState::Failed,
        changed: true,
        ..Watched::default()
    });
    failed.collect()
}

fn is_complete(faults: &Faults) -> bool {
    let mut unseen = faults.unseen.iter();
    unseen.all(|it| it.reason != UnseenReason::Limit)
}

pub(crate) fn is_well(faults: &Faults) -> bool {
    is_complete(faults) && watched(faults).iter().all(|it| !it.state.is_unwell())
}

/// `revision` is that of the release's event. Only a [`Gate`](crate::Gate) finds it `Broken`.
pub fn verdict(faults: &Faults, revision: u64) -> Verdict {
    let mut unwell = watched(faults);
    unwell.retain(|it| it.state.is_unwell());
    let blamed = Vec::from_iter(unwell.iter().map(|it| blame(faults, it, revision)));
    if blamed.contains(&Some(revision)) {
        Verdict::Guilty
    } else if blamed.contains(&None) {
        Verdict::Unexplained
    } else if unwell.iter().any(|it| it.changed) {
        Verdict::OtherCause
    } else if !is_complete(faults) {
        Verdict::Incomplete
    } else if unwell.is_empty() {
        Verdict::Passed
    } else {
        Verdict::PassedBesideOtherFault
    }
}

/// The revision of the first candidate for an object's fault.
pub(crate) fn blame(faults: &Faults, object: &Watched, revision: u64) -> Option<u64> {
    let group = faults.groups.iter().find(|it| has(it, &object.key))?;
    first_candidate(group, revision)
}

fn has(group: &FaultGroup, key: &Key) -> bool {
    let mut steps = group.diagnosis.path.iter().chain(&group.affected);
    group.key == *key || steps.any(|step| step.key == *key)
}

/// None also if the release is only suspected, and since then a dependency of the failing object has failed, or another change may explain the fault.
fn first_candidate(group: &FaultGroup, revision: u64) -> Option<u64> {
    let first = group.diagnosis.causes.first()?;
    let mut roots = group.diagnosis.branches.iter().filter_map(|it| it.last());
    let has_later_fault = roots.any(|root| {
        let is_later = root.since.as_ref().is_some_and(|it| it.revision > revision);
        is_later && root.state == HealthState::Failed
    });
    let is_tested = first.certainty == Certainty::Recorded || first.undo.is_some();
    let candidate = first.change.event.revision;
    let is_doubted = has_later_fault || has_later_rival(group, revision);
    (candidate != revision || is_tested || !is_doubted).then_some(candidate)
}

/// Whether the release has not changed the root itself, and a later change may explain its fault as well.
fn has_later_rival(group: &FaultGroup, revision: u64) -> bool {
    let diagnosis = &group.diagnosis;
    let root = diagnosis.path.last().map_or(&group.key, |step| &step.key);
    let mut changes = diagnosis.causes.iter().map(|it| &it.change);
    let has_changed_root = changes
        .clone()
        .any(|it| it.event.revision == revision && it.key.as_ref() == Some(root));
    let is_later = |it: &Link| it.event.revision > revision;
    !has_changed_root && (changes.any(is_later) || diagnosis.later.iter().any(is_later))
}

#[cfg(test)]
mod tests {
    use super::Verdict::*;
    use super::*;
    use serde_json::{Value, json};

    const OURS: u64 = 10;

    fn check(answer: Value, expected: Verdict) {
        let faults = serde_json::from_value(answer.clone()).unwrap();
        assert_eq!(verdict(&faults, OURS), expected, "{answer}");
    }

    fn group(causes: &[u64], branches: &Value) -> Value {
        let causes = Vec::from_iter(causes.iter().map(|it| json!({"change": {"revision": it}})));
        json!({"diagnosis": {"causes": causes, "branches": branches}})
    }

    #[test]
    fn a_change_after_the_symptom_does_not_clear_the_release() {
        let groups = json!([{"diagnosis": {"later": [{"revision": OURS + 1, "key": {}}]}}]);
        let watched = json!([{"state": "failed", "changed": false}]);
        check(json!({"watched": watched, "groups": groups}), Unexplained);
    }

    #[test]
    fn only_the_first_candidate_of_a_failure_is_guilty() {
        for (state, changed, causes, expected) in [
            ("asAsked", true, &[][..], Passed),
            ("unknown", true, &[], Passed),
            ("atRisk", true, &[OURS], Passed),
            ("failed", true, &[OURS, 9], Guilty),
            ("inProgress", true, &[OURS], Guilty),
            ("failed", false, &[OURS], Guilty),
            ("failed", true, &[12, OURS], OtherCause),
            ("failed", false, &[12, OURS], PassedBesideOtherFault),
            ("inProgress", true, &[], Unexplained),
            ("failed", false, &[], Unexplained),
        ] {
            let watched = json!([{"state": state, "changed": changed}]);
            check(
                json!({"watched": watched, "groups": [group(causes, &json!([]))]}),
                expected,
            );
        }
    }

    #[test]
    fn a_dependency_that_fails_meanwhile_casts_doubt() {
        for (since, expected) in [(OURS - 1, Guilty), (OURS + 1, Unexplained)] {
            let branches = json!([[{"state": "failed", "since": {"revision": since}}]]);
            let watched = json!([{"state": "failed", "changed": true}]);
            check(
                json!({"watched": watched, "groups": [group(&[OURS], &branches)]}),
                expected,
            );
        }
    }

    #[test]
    fn a_later_rival_casts_doubt_unless_the_release_changed_the_root() {
        let key = |name: &str| json!({"resource": "apps/deployments", "name": name});
        // The object that the release has changed, the other suspect, the change after the onset, and the verdict.
        for (changed, rival, later, expected) in [
            ("callee", OURS - 1, OURS - 2, Guilty),
            ("callee", OURS + 1, OURS - 2, Unexplained),
            ("callee", OURS - 1, OURS + 1, Unexplained),
            ("root", OURS + 1, OURS + 2, Guilty),
        ] {
            let causes = json!([{"change": {"revision": OURS, "key": key(changed)}}, {"change": {"revision": rival}}]);
            let diagnosis = json!({"causes": causes, "later": [{"revision": later}]});
            let groups = json!([{"key": key("root"), "diagnosis": diagnosis}]);
            let watched = json!([{"key": key("root"), "state": "failed"}]);
            check(json!({"watched": watched, "groups": groups}), expected);
        }
    }

    #[test]
    fn an_answer_about_no_event_and_a_bound_are_understood() {
        check(json!({}), Passed);
        check(json!({"groups": [group(&[OURS], &json!([]))]}), Guilty);
        check(
            json!({"watched": [], "unseen": [{"reason": "limit"}]}),
            Incomplete,
        );
    }
}
