//! Passes the deletions and restarts that replace pods through the write path.

use admission::write::Write;
use eventstore::Key;
use protocol::RestorePurpose;
use types::write::Operation;

use super::cancel::Presumed;
use super::family::Findings;
use super::{Plan, Planner};
use crate::inputs::Inputs;
use crate::notes::Notes;
use crate::reason::NotReplaced;
use crate::step::Action;

/// The deletion of a pod or its ReplicaSet, or the update of a workload.
pub struct PodWrite {
    pub purpose: RestorePurpose,
    pub key: Key,
    pub operation: Operation,
}

/// Also returns the outcome of each write.
pub fn for_pods(inputs: &Inputs, writes: Vec<PodWrite>) -> (Plan, Vec<Result<(), NotReplaced>>) {
    let presumed = Presumed::unchanged(inputs.view);
    let mut planner = Planner::new(inputs, &presumed, Notes::default(), Findings::default());
    let outcomes = writes.into_iter().map(|write| planner.write_for_pod(write));
    let outcomes = outcomes.collect();

    let mut plan = planner.plan;
    let checks = plan.steps.iter_mut().filter_map(|step| step.write.take());
    plan.checks = checks.map(|write| *write).collect();
    (plan, outcomes)
}

impl Planner<'_> {
    fn write_for_pod(&mut self, write: PodWrite) -> Result<(), NotReplaced> {
        let kind = self.inputs.catalog.by_resource(&write.key.resource);
        let kind = kind.ok_or(NotReplaced::NotServed)?;
        let action = match write.operation {
            Operation::Delete(_) => Action::Delete,
            _ => Action::Update,
        };

        let first = self.plan.steps.len();
        let written = self.write(action, Write::new(kind, write.key, write.operation));
        written.map_err(|refusal| NotReplaced::Refused(refusal.status.message))?;

        let step = self.plan.steps.get_mut(first);
        step.ok_or(NotReplaced::JustRestarted)?.purpose = Some(write.purpose);
        Ok(())
    }
}
