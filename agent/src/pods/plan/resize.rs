//! Plans an in-place resize (KEP-1287): brings the running containers to the resources that the node has allocated.

use types::pod;

use super::{Action, Container, Input, Plan, State};

impl Input<'_> {
    /// The resources in which the container differs from its allocation.
    pub(super) fn resized(
        &self,
        spec: &pod::Container,
        container: &Container,
    ) -> Vec<&'static str> {
        let applied = self.memory.resize.applied.get(&container.id);
        applied.map_or_else(Vec::new, |applied| applied.differences(self.pod, spec))
    }

    pub(super) fn resize_needs_restart(
        &self,
        spec: &pod::Container,
        container: &Container,
    ) -> bool {
        let resized = self.resized(spec, container);
        spec.resize_policy.iter().any(|policy| {
            policy.restart_policy == "RestartContainer"
                && resized.contains(&policy.resource_name.as_str())
        })
    }

    pub(super) fn resize(&self, plan: &mut Plan) {
        let Some(progress) = &self.memory.resize.in_progress else {
            return;
        };
        let mut containers = Vec::new();
        for spec in self.pod.spec.all_containers() {
            let latest = self.latest(&spec.name);
            let Some(running) = latest.filter(|latest| latest.state == State::Running) else {
                continue;
            };
            if self.resize_needs_restart(spec, running) {
                // It is stopped first, because the pod's limits cannot fall below its own.
                return;
            }
            if !self.resized(spec, running).is_empty() {
                containers.push((running.id.clone(), spec.name.clone()));
            }
        }
        if progress.retry_at > self.now {
            plan.wait_until(progress.retry_at);
        } else {
            plan.actions.push(Action::Resize(containers));
        }
    }
}
