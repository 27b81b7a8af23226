//! Limits the restarts of a pod that only the saved view has.
//!
//! A container that had ended before this run of the agent may have been killed by an operator, who then moved the pod to another node.
//! Only a server can say that it should run again.

use std::collections::BTreeSet;

use types::pod::Container;

use super::Worker;
use crate::env;
use crate::pods::plan::Restarts;
use crate::runtime::observed::State;

impl Worker {
    /// Call it after each observation.
    pub(super) fn limit_restarts(&mut self) {
        if !self.desired.is_resumed {
            self.memory.restarts = Restarts::Any;
            return;
        }

        let mut names = match std::mem::take(&mut self.memory.restarts) {
            Restarts::Any => BTreeSet::new(),
            Restarts::Only(names) => names,
        };
        for container in &self.observed.containers {
            if container.state != State::Running || names.contains(&container.name) {
                continue;
            }
            let spec = self.desired.pod.container(&container.name);
            if spec.is_some_and(|spec| self.has_environment(spec)) {
                names.insert(container.name.clone());
            }
        }
        self.memory.restarts = Restarts::Only(names);
    }

    /// Whether the node has every object that the container's variables need. The saved view has no Secret.
    fn has_environment(&self, spec: &Container) -> bool {
        let ips = self.ips();
        let variables = env::environment(
            spec,
            Vec::new(),
            &self.downward(&ips),
            &self.context.objects,
            &|_| Ok(None),
        );
        variables.is_ok()
    }
}
