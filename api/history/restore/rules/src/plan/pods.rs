//! Plans what happens to the pods that carry the change, once the objects are back. A pod that blocks its StatefulSet is replaced. With
//! `restart`, the others are rolled by their workloads. The rest are named.

use std::collections::{BTreeMap, BTreeSet};

use admission::write::Write;
use eventstore::{Key, Object};
use protocol::RestorePurpose;
use types::deletion::DeleteOptions;
use types::write::Operation;

use super::cancel::Presumed;
use super::family::Findings;
use super::{Inputs, Planner};
use crate::step::{Action, Note, Plan};
use past::Read;
use past::desired::RESTARTED_AT;
use past::stale::{self, NoRollout, Remedy, Search, StalePod};

/// `changed` has the objects whose changes are taken back.
pub fn plan(inputs: &Inputs, changed: &BTreeSet<Key>) -> Read<Plan> {
    let presumed = Presumed::unchanged(inputs.view);
    let mut planner = Planner::new(inputs, &presumed, Plan::default(), Findings::default());
    let restarts = inputs.request.restart;
    let found = stale::find(Search {
        reader: inputs.reader,
        catalog: inputs.catalog,
        view: inputs.view,
        since: inputs.since,
        changed,
        sees: &|key| inputs.caller.sees(key),
        open: &|object| inputs.caller.open(object),
    })?;
    let mut restarted = BTreeMap::new();
    for StalePod {
        pod,
        source,
        remedy,
    } in found.pods
    {
        let outcome = match &remedy {
            Remedy::Replace { is_stuck } if restarts || (*is_stuck && !inputs.is_mirror) => {
                planner.replace_pod(&pod)
            }
            Remedy::Restart(workload) if restarts => {
                let entry = restarted.entry(workload.key.clone());
                entry.or_insert_with(|| planner.restart(workload)).clone()
            }
            Remedy::Replace { .. } | Remedy::Restart(_) => {
                planner.plan.can_restart = true;
                Err("nothing replaces it".to_owned())
            }
            Remedy::None(why) => Err(no_rollout(*why).to_owned()),
        };
        if let Err(why) = outcome {
            let why = format!("it started with the change of {source}; {why}");
            planner.plan.stale_pods.push(Note::new(&pod.key, why));
        }
    }
    let mut plan = planner.plan;
    let writes = plan.steps.iter_mut().filter_map(|step| step.write.take());
    plan.checks = writes.map(|write| *write).collect();
    Ok(plan)
}

impl Planner<'_> {
    fn replace_pod(&mut self, pod: &Object) -> Result<(), String> {
        let delete = Operation::Delete(DeleteOptions::default());
        self.write_for(RestorePurpose::Replace, &pod.key, delete)
    }

    /// As `kubectl rollout restart` does.
    fn restart(&mut self, workload: &Object) -> Result<(), String> {
        let mut new = workload.to_value();
        new["spec"]["template"]["metadata"]["annotations"][RESTARTED_AT] =
            self.inputs.env.now.to_string().into();
        self.write_for(
            RestorePurpose::Restart,
            &workload.key,
            Operation::Update(new),
        )
    }

    /// The error is the refusal, for people.
    fn write_for(
        &mut self,
        purpose: RestorePurpose,
        key: &Key,
        operation: Operation,
    ) -> Result<(), String> {
        let kind = self
            .inputs
            .catalog
            .by_resource(&key.resource)
            .ok_or("its kind is not served")?;
        let action = match operation {
            Operation::Delete(_) => Action::Delete,
            _ => Action::Update,
        };
        let first = self.plan.steps.len();
        let written = self.write(action, Write::new(kind, key.clone(), operation));
        written.map_err(|refusal| refusal.status.message)?;
        let step = self
            .plan
            .steps
            .get_mut(first)
            .ok_or("it was restarted a moment ago")?;
        step.purpose = Some(purpose);
        Ok(())
    }
}

fn no_rollout(why: NoRollout) -> &'static str {
    match why {
        NoRollout::NoWorkload => "no workload rolls it, so replace it yourself",
        NoRollout::OnDelete => {
            "its workload has the strategy OnDelete, so delete it when it suits you"
        }
        NoRollout::Paused => "its Deployment is paused",
        NoRollout::BelowPartition => "it is below its StatefulSet's partition",
        NoRollout::Unsupported => "its workload makes no rollouts, so delete it when it suits you",
        NoRollout::Blocked => "its StatefulSet waits for a pod that is not ready",
    }
}
