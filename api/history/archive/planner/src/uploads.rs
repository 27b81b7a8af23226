//! When the leader renews its ownership, checks the keys and writes new events.

use crate::action::{Action, Task};
use crate::inputs::{Inputs, Writer};

/// Another process takes the archive over after it has seen no renewal for this long. Every release since 0.4 has this value.
pub const OWNERSHIP_EXPIRY_S: u64 = 30;

pub(crate) fn claim(inputs: &Inputs<'_>) -> Option<Action> {
    let is_due = inputs.writer.is_some() && inputs.is_due(Task::Claim);
    is_due.then_some(Action::Claim)
}

/// The leader's view, if it may write to the archive now.
pub(crate) fn owner<'a>(inputs: &'a Inputs<'a>) -> Option<&'a Writer<'a>> {
    let claimed_s = inputs.schedule.succeeded_s(Task::Claim);
    let is_owner = claimed_s.is_some_and(|at| inputs.now_s < at + OWNERSHIP_EXPIRY_S);
    inputs.writer.as_ref().filter(|_| is_owner)
}

pub(crate) fn check_keys(inputs: &Inputs<'_>) -> Option<Action> {
    owner(inputs)?;
    let mut checks = [Action::CheckKeys, Action::SweepKeys].into_iter();
    checks.find(|action| inputs.is_due(action.task()))
}

pub(crate) fn upload(inputs: &Inputs<'_>) -> Option<Action> {
    owner(inputs)?;
    inputs.is_due(Task::Upload).then_some(Action::Upload)
}
