//! The stage after the objects are back: what happens to the pods that carry the change.
//!
//! A pod that blocks its StatefulSet is replaced. With `restart`, the others are rolled by their workloads. The rest are named.

mod changed;

use std::collections::BTreeMap;

use eventstore::{Key, Object};
use past::Read;
use past::desired::RESTARTED_AT;
use past::stale::{self, Remedy, Search, StalePod};
use protocol::RestorePurpose;
use types::deletion::{DeleteOptions, Propagation};
use types::write::Operation;

use crate::inputs::Inputs;
use crate::reason::{NotReplaced, Reason, Unchecked};
use crate::select::undo::Undo;
use crate::writes::{self, Plan, PodWrite};

/// A plan of the deletions and restarts, with a note for each pod that stays, and for each object whose pods could not be told.
pub fn plan(inputs: &Inputs, undo: Option<&Undo>) -> Read<Plan> {
    let found = stale::find(Search {
        reader: inputs.reader,
        catalog: inputs.catalog,
        view: inputs.view,
        since: inputs.since,
        changed: &changed::objects(inputs, undo)?,
        sees: &|key| inputs.caller.sees(key),
        open: &|object| inputs.caller.open(object),
    })?;

    let mut writes = Vec::<PodWrite>::new();
    let mut places = BTreeMap::<Key, usize>::new();
    let mut outcomes = Vec::new();
    for stale in found.pods {
        let set = match &stale.remedy {
            Remedy::Restart(workload) => writes::set_to_replace(inputs, workload, &stale.pod)?,
            Remedy::Replace { .. } | Remedy::None(_) => None,
        };
        // The garbage collector is about to delete the pod.
        if set.as_ref().is_some_and(|it| it.is_terminating()) {
            continue;
        }

        // The pods of one workload share its restart.
        let place = write_for(inputs, &stale, set.as_deref()).map(|write| {
            *places.entry(write.key.clone()).or_insert_with(|| {
                writes.push(write);
                writes.len() - 1
            })
        });
        outcomes.push((stale, set, place));
    }

    let (mut plan, refusals) = writes::for_pods(inputs, writes);
    for (stale, set, place) in outcomes {
        if let Err(why) = place.and_then(|place| refusals[place].clone()) {
            // The usual command deletes the pod, whose ReplicaSet would start the next one at once.
            let why = match set {
                Some(set) if why != NotReplaced::NeedsRestart => not_deleted(&set),
                Some(_) | None => why,
            };
            let reason = Reason::StalePod {
                source: stale.source,
                why,
                command: stale.command,
            };
            plan.notes.add(&stale.pod.key, reason);
        }
    }
    for (key, gap) in found.gaps {
        plan.notes
            .add(&key, Reason::Unchecked(Unchecked::Pods(gap)));
    }
    Ok(plan)
}

/// The write that gets rid of the pod, if the request allows one. `set` is its ReplicaSet, if a rollout would start a second writer.
fn write_for(
    inputs: &Inputs,
    stale: &StalePod,
    set: Option<&Object>,
) -> Result<PodWrite, NotReplaced> {
    let restarts = inputs.request.restart;
    match &stale.remedy {
        Remedy::Replace { is_stuck } if restarts || (*is_stuck && !inputs.is_mirror) => {
            Ok(PodWrite {
                purpose: RestorePurpose::Replace,
                key: stale.pod.key.clone(),
                operation: Operation::Delete(DeleteOptions::default()),
            })
        }
        Remedy::Restart(workload) if restarts => match set {
            // A mirror's client would not delete it in the foreground.
            Some(set) if inputs.is_mirror => Err(not_deleted(set)),
            Some(set) => Ok(restart_in_order(set)),
            None => Ok(restart(inputs, workload)),
        },
        Remedy::Replace { .. } | Remedy::Restart(_) => Err(NotReplaced::NeedsRestart),
        Remedy::None(why) => Err(NotReplaced::NoRollout(*why)),
    }
}

fn not_deleted(set: &Object) -> NotReplaced {
    NotReplaced::SetNotDeleted(Box::new(set.key.clone()))
}

/// The ReplicaSet stays until its pods are gone, and starts no others. Its Deployment then creates it again.
fn restart_in_order(set: &Object) -> PodWrite {
    PodWrite {
        purpose: RestorePurpose::Restart,
        key: set.key.clone(),
        operation: Operation::Delete(DeleteOptions {
            propagation: Some(Propagation::Foreground),
            ..DeleteOptions::default()
        }),
    }
}

/// As `kubectl rollout restart` does.
fn restart(inputs: &Inputs, workload: &Object) -> PodWrite {
    let mut new = workload.to_value();
    new["spec"]["template"]["metadata"]["annotations"][RESTARTED_AT] =
        inputs.env.now.to_string().into();
    PodWrite {
        purpose: RestorePurpose::Restart,
        key: workload.key.clone(),
        operation: Operation::Update(new),
    }
}
