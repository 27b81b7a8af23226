//! Plans the end of a pod that is deleted, has ended or is evicted.

use super::{Action, Container, Input, Plan, Sandbox, Stop, is_live};

impl Input<'_> {
    pub(super) fn stop(&self, container: &Container, grace_s: u32) -> Stop {
        Stop {
            id: container.id.clone(),
            name: container.name.clone(),
            grace_s,
            hook: grace_s > 0 && !self.memory.hooked.contains(&container.id),
            turn: 0,
            replace: false,
            why: format!("Stopping container {}", container.name),
        }
    }

    /// Stops for the live containers that pass.
    pub(super) fn stops(&self, passes: impl Fn(&Container) -> bool, grace_s: u32) -> Vec<Stop> {
        let containers = self.observed.containers.iter();
        containers
            .filter(|container| is_live(container) && passes(container))
            .map(|container| self.stop(container, grace_s))
            .collect()
    }

    /// Sidecars stop after all other containers, the last one first.
    fn turn(&self, name: &str) -> usize {
        let mut inits = self.pod.spec.init_containers.iter().rev();
        let position = inits.position(|spec| spec.name == name && spec.is_sidecar());
        position.map_or(0, |position| position + 1)
    }

    /// Stops the pod, and then frees its disk space if the node asks for that. Its object stays, with the last status.
    pub(super) fn end(&self) -> Plan {
        let mut plan = self.tear_down(self.pod.grace_s(), false);
        let failure = self.memory.failure.as_ref();
        let free_disk = self.memory.free_disk || failure.is_some_and(|failure| failure.free_disk);
        if free_disk && plan.actions.is_empty() && !self.observed.sandboxes.is_empty() {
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
        let failure = self.memory.failure.as_ref();
        let caps = [
            self.memory.max_grace_s,
            failure.and_then(|failure| failure.max_grace_s),
        ];
        let grace_s = caps.into_iter().flatten().fold(grace_s, u32::min);
        let mut stops = self.stops(|_| true, grace_s);
        if !stops.is_empty() {
            for stop in &mut stops {
                stop.turn = self.turn(&stop.name);
            }
            stops.sort_by_key(|stop| stop.turn);
            plan.actions.push(Action::StopContainers(stops));
            return plan;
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
