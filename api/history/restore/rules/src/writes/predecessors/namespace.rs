//! A namespace's deletion begins with its pods, so their controllers would replace them as soon as it is cancelled.
//!
//! Such a controller's object is therefore deleted first, in the foreground. It then stays until its pods are gone, and starts no
//! others. The next plan cancels the namespace's deletion, and holds that object like any other returning workload.

use std::collections::BTreeSet;

use admission::write::{Overlay, Write};
use eventstore::{Expectation, Expected, Key, Object};
use kinds::kind::Kind;
use types::deletion::{DeleteOptions, Propagation};
use types::write::Operation;

use super::super::Planner;
use super::pods::{Finder, WritingPod};
use super::workload::{JOBS, REPLICA_SETS, REPLICATION_CONTROLLERS, Workload};
use crate::finalizers;
use crate::reason::{Notice, Unheld};
use crate::step::{Action, Step};
use past::Read;

impl Planner<'_> {
    pub(super) fn guard_namespaces(&mut self, finder: &mut Finder) -> Read<()> {
        for place in 0..self.plan.steps.len() {
            let key = self.plan.steps[place].key.clone();
            if key.resource != "namespaces" || !self.presumed.cancelled.contains_key(&key) {
                continue;
            }

            let mut stopped = BTreeSet::new();
            for pod in finder.in_namespace(&key.name)?.iter() {
                let Some((kind, controller)) = self.replacing_controller(pod) else {
                    continue;
                };
                if !pod.is_being_deleted {
                    self.plan.steps[place].expectations.push(Expectation {
                        key: pod.object.key.clone(),
                        is: Expected::NotTerminating,
                    });
                } else if pod.object.is_terminating() && stopped.insert(controller.key.clone()) {
                    self.stop_controller(&kind, controller)?;
                }
            }
        }
        Ok(())
    }

    /// The pod's owner, if that would start another pod on the same storage without waiting for this one.
    fn replacing_controller<'p>(&self, pod: &'p WritingPod) -> Option<(Kind, &'p Object)> {
        let owner = pod.ancestors.first()?.live.as_deref()?;
        let key = &owner.key;
        if !matches!(
            &*key.resource,
            REPLICA_SETS | REPLICATION_CONTROLLERS | JOBS
        ) || owner.is_terminating()
            || self.presumed.cancelled.contains_key(key)
        {
            return None;
        }

        let kind = self.inputs.catalog.by_resource(&key.resource)?;
        let workload = Workload::of(kind, key, owner.to_value())?;
        let waits = workload.object["spec"]["podReplacementPolicy"] == "Failed";
        let mut shared = pod.storage.iter().filter(|it| workload.writes_to(it));
        let shares = shared.any(|it| self.question().takes_one_writer(&workload, it));
        (shares && !waits).then(|| (kind.clone(), owner))
    }

    fn stop_controller(&mut self, kind: &Kind, controller: &Object) -> Read<()> {
        let key = &controller.key;
        if self.replacements.iter().any(|step| step.key == *key) {
            return Ok(());
        }

        let deletion = if !self.can_return(kind, controller)? {
            Err(Unheld::NotRestored)
        } else if let Some(name) = finalizers::foreign(controller).into_iter().next() {
            Err(Unheld::Finalizer(name))
        } else {
            self.foreground_deletion(kind, key)
        };
        match deletion {
            Ok(step) => self.replacements.extend(step),
            Err(why) => self.notify(key, Notice::ControllerNotHeld(why)),
        }
        Ok(())
    }

    /// A Deployment makes its ReplicaSet again, but a CronJob does not make its Job again.
    fn can_return(&self, kind: &Kind, controller: &Object) -> Read<bool> {
        let key = &controller.key;
        if !self.inputs.scope.covers(key) || self.findings.held.contains_key(key) {
            return Ok(false);
        }
        Ok(key.resource != JOBS
            || !self
                .inputs
                .is_left_to_controller(kind, &controller.to_value()))
    }

    fn foreground_deletion(&mut self, kind: &Kind, key: &Key) -> Result<Option<Step>, Unheld> {
        let options = DeleteOptions {
            propagation: Some(Propagation::Foreground),
            ..DeleteOptions::default()
        };
        let write = Write::new(kind, key.clone(), Operation::Delete(options));

        // It is applied without the plan's other steps.
        let unchanged = Overlay::new(self.inputs.view.clone());
        let planned = std::mem::replace(&mut self.overlay, unchanged);
        let admitted = self.admit(Action::Delete, write);
        self.overlay = planned;

        let admitted = admitted.map_err(|refusal| Unheld::Refused(refusal.status.message))?;
        Ok(admitted.map(|(step, _)| Step {
            is_silent: true,
            ..step
        }))
    }
}
