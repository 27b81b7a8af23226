//! Plans init containers and sidecars: each starts once the one before it has completed or, for a sidecar, started (KEP-753).

use types::pod;

use super::{Container, Input, Next, Plan, Sandbox, State};

impl<'a> Input<'a> {
    /// The newest attempt, if it belongs to the current run of the pod: neither a new sandbox nor a restart of all containers
    /// has come after it.
    fn current(&self, name: &str) -> Option<&'a Container> {
        let sandbox = self.current_sandbox()?;
        self.latest(name)
            .filter(|latest| latest.sandbox_id == sandbox.id && !self.is_superseded(latest))
    }

    /// Whether initialization has passed this init container.
    pub fn init_is_through(&self, spec: &pod::Container) -> bool {
        let inits = self.pod.spec.init_containers.iter();
        let later = inits.skip_while(|init| init.name != spec.name).skip(1);
        let mut later = later.chain(&self.pod.spec.containers);
        if later.any(|other| self.current(&other.name).is_some()) {
            return true;
        }
        self.current(&spec.name).is_some_and(|latest| {
            if spec.is_sidecar() {
                self.is_started(spec, latest)
            } else {
                latest.state == State::Exited
                    && latest.exit_code == 0
                    && !self.memory.replaced.contains(&latest.id)
            }
        })
    }

    /// Whether the regular containers may run.
    pub(super) fn run_inits(&self, sandbox: &Sandbox, plan: &mut Plan) -> bool {
        for spec in &self.pod.spec.init_containers {
            let through = self.init_is_through(spec);
            if through && !spec.is_sidecar() {
                continue;
            }
            match self.latest(&spec.name) {
                // A new sandbox runs it again, however it ended.
                Some(latest) if latest.sandbox_id != sandbox.id => {
                    let next = Next::Start {
                        attempt: latest.attempt + 1,
                        backoff_s: latest.backoff_s,
                    };
                    self.start(spec, next, sandbox, plan);
                }
                // An init container that has failed for good fails the pod.
                _ => {
                    let failed = self.run_one(spec, sandbox, plan);
                    plan.ended |= failed;
                }
            }
            if !through {
                return false;
            }
        }
        true
    }
}
