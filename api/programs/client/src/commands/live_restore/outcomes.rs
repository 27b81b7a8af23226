//! A result's notes by what they mean for the user. Servers before 0.5 give only the lists that these are made from.

use protocol::{RestoreNote, RestoreRequest, RestoreResult};

pub struct Outcomes {
    pub not_back: Vec<RestoreNote>,
    pub kept: Vec<RestoreNote>,
    /// Those that are in neither list.
    pub warnings: Vec<RestoreNote>,
    /// A conflict or harm kept it from writing.
    pub is_stopped: bool,
}

impl Outcomes {
    pub fn of(request: &RestoreRequest, answer: &RestoreResult) -> Self {
        let Some(is_stopped) = answer.stopped else {
            return Self::of_older_server(request, answer);
        };
        let listed = answer
            .not_back
            .iter()
            .chain(&answer.kept)
            .chain(&answer.unchecked);
        let listed = std::collections::BTreeSet::from_iter(listed.map(|it| (&it.key, &it.why)));
        let warnings = answer
            .warnings
            .iter()
            .filter(|it| !listed.contains(&(&it.key, &it.why)));
        Self {
            not_back: answer.not_back.clone(),
            kept: answer.kept.clone(),
            warnings: warnings.cloned().collect(),
            is_stopped,
        }
    }

    fn of_older_server(request: &RestoreRequest, answer: &RestoreResult) -> Self {
        let skips = request.undo.as_ref().is_none_or(|undo| undo.skip_conflicts);
        let mut outcomes = Self {
            not_back: answer.left.clone(),
            kept: answer.live_state.clone(),
            warnings: [&answer.warnings[..], &answer.differences].concat(),
            is_stopped: !skips && !answer.conflicts.is_empty(),
        };
        match skips {
            true => outcomes.kept.extend_from_slice(&answer.conflicts),
            false => outcomes.not_back.extend_from_slice(&answer.conflicts),
        }
        outcomes
    }
}
