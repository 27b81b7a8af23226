//! Plans the end of a pod that is deleted, has ended or is evicted.

use super::{Action, Container, Failure, Input, Plan, Sandbox, State, Stop};

impl Input<'_> {
    fn is_sidecar(&self, name: &str) -> bool {
        self.pod
            .spec
            .init_containers
            .iter()
            .any(|spec| spec.name == name && spec.is_sidecar())
    }

    /// Stops for all that has not ended and passes.
    pub(super) fn stops(
        &self,
        passes: impl Fn(&Container) -> bool,
        grace_s: u32,
        why: &str,
    ) -> Vec<Stop> {
        let alive =
            |container: &&Container| matches!(container.state, State::Running | State::Unknown);
        let stop = |container: &Container| Stop {
            id: container.id.clone(),
            name: container.name.clone(),
            grace_s,
            hook: grace_s > 0 && !self.memory.hooked.contains(&container.id),
            why: format!("Stopping container {}: {why}", container.name),
        };
        self.observed
            .containers
            .iter()
            .filter(alive)
            .filter(|container| passes(container))
            .map(stop)
            .collect()
    }

    /// Stops the pod, and then frees its disk space if the failure asks for that. Its object stays, with the last status.
    pub(super) fn fail(&self, failure: &Failure) -> Plan {
        let grace_s = failure.max_grace_s.unwrap_or(u32::MAX);
        let mut plan = self.tear_down(grace_s.min(self.pod.grace_s()), false);
        if failure.free_disk && plan.actions.is_empty() && !self.observed.sandboxes.is_empty() {
            // The files go first: once the sandboxes are gone, nothing shows that work is left.
            plan.actions.push(Action::CleanUp);
            plan.actions.extend(self.tear_down(0, true).actions);
        }
        plan
    }

    /// Stops everything in order; `remove` leaves nothing, else the ended containers stay for their logs.
    pub(super) fn tear_down(&self, grace_s: u32, remove: bool) -> Plan {
        let mut plan = Plan {
            ended: !remove,
            ..Plan::default()
        };
        let why = if remove {
            "the pod is being deleted"
        } else {
            "the pod has ended"
        };
        let mains = self.stops(|container| !self.is_sidecar(&container.name), grace_s, why);
        if !mains.is_empty() {
            plan.actions.push(Action::StopContainers(mains));
            return plan;
        }
        for spec in self
            .pod
            .spec
            .init_containers
            .iter()
            .rev()
            .filter(|spec| spec.is_sidecar())
        {
            let sidecar = self.stops(|container| container.name == spec.name, grace_s, why);
            if !sidecar.is_empty() {
                plan.actions.push(Action::StopContainers(sidecar));
                return plan;
            }
        }
        let ready: Vec<&Sandbox> = self
            .observed
            .sandboxes
            .iter()
            .filter(|sandbox| sandbox.ready)
            .collect();
        if !ready.is_empty() {
            plan.actions
                .extend(ready.iter().map(|sandbox| Action::StopSandbox {
                    id: sandbox.id.clone(),
                }));
            return plan;
        }
        if !remove {
            return plan;
        }
        for container in &self.observed.containers {
            plan.actions.push(Action::RemoveContainer {
                id: container.id.clone(),
            });
        }
        for sandbox in &self.observed.sandboxes {
            // Its network may be held although its process is gone: stopping twice does no harm.
            plan.actions.push(Action::StopSandbox {
                id: sandbox.id.clone(),
            });
            plan.actions.push(Action::RemoveSandbox {
                id: sandbox.id.clone(),
            });
        }
        if plan.actions.is_empty() {
            plan.actions = vec![Action::CleanUp, Action::Gone];
        }
        plan
    }
}
