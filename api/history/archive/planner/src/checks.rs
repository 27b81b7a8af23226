//! When a server reads the archive back.

use crate::action::{Action, Task};
use crate::inputs::Inputs;

pub(crate) fn next_proof(inputs: &Inputs<'_>) -> Option<Action> {
    let reader = inputs.reader?;
    if inputs.is_due(Task::Identify) {
        return Some(Action::Identify);
    }
    let prover = reader.prover?;
    if inputs.is_due(Task::Prove) {
        let from = prover.list_from;
        return Some(Action::Prove { from });
    }
    let to = prover.archived;
    (prover.proved? < to && inputs.is_due(Task::Extend)).then_some(Action::Extend { to })
}

pub(crate) fn next_audit(inputs: &Inputs<'_>) -> Option<Action> {
    let prover = inputs.reader?.prover?;
    prover.proved?;
    let is_outdated = prover.has_older_changed && !inputs.schedule.is_failing(Task::CheckOlder);
    if is_outdated || inputs.is_due(Task::CheckOlder) {
        return Some(Action::CheckOlder);
    }
    inputs.is_due(Task::Fold).then_some(Action::Fold)
}
