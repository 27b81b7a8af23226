//! The planner: decides the next actions for one pod from its spec, the runtime's state and the worker's memory. Pure.
//!
//! Order: volumes, sandbox, init containers one by one (sidecars keep running), containers, restarts with back-off. At the end containers
//! stop, then sidecars in reverse order, then the sandbox. It follows the kubelet (Pod lifecycle, KEP-753) unless a comment says otherwise.

mod init;
mod memory;
mod resize;
mod restart;
mod stop;

use chrono::TimeDelta;
use types::pod::{self, Pod};

use crate::Timestamp;
use crate::runtime::observed::{Container, Observed, Sandbox, State};
pub use memory::{Failure, Gate, Memory, Problem, Restarts, TargetState, Verdict};
pub use restart::Next;

/// The wait before a container's second restart; doubles with each.
pub const BACKOFF_FIRST_S: u32 = 10;
pub const BACKOFF_LONGEST_S: u32 = 300;
/// Ended containers of one name that are kept, the newest included: for `logs --previous` and `lastState`.
const KEEP_ENDED: usize = 2;

#[derive(Debug, Clone, PartialEq)]
pub enum Action {
    PrepareVolumes,
    RunSandbox {
        attempt: u32,
    },
    /// Image, creation, start and postStart of one attempt.
    StartContainer {
        name: String,
        sandbox_id: String,
        attempt: u32,
        backoff_s: u32,
    },
    /// All of them at once, but for their turns.
    StopContainers(Vec<Stop>),
    /// Records that a `RestartAllContainers` rule has superseded these containers, by id.
    Supersede(Vec<String>),
    /// Gives the pod's cgroup and these running containers, by id and name, their allocated resources.
    Resize(Vec<(String, String)>),
    RemoveContainer {
        id: String,
    },
    StopSandbox {
        id: String,
    },
    RemoveSandbox {
        id: String,
    },
    /// Volumes, mounts, logs.
    CleanUp,
    /// Nothing is left: say so.
    Gone,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Stop {
    pub id: String,
    pub name: String,
    pub grace_s: u32,
    /// Run preStop first, within the grace.
    pub hook: bool,
    /// It is signalled once all containers with a lower turn have stopped. Its hook does not wait.
    pub turn: usize,
    /// It is stopped to apply a new spec, and starts again whatever its restart policy.
    pub replace: bool,
    /// The message of the event.
    pub why: String,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Plan {
    pub actions: Vec<Action>,
    /// When the plan changes by the passing of time alone.
    pub look_again: Option<Timestamp>,
    /// No container will ever run again: `Memory::ended` from now on.
    pub ended: bool,
}

/// Everything a plan is made from.
#[derive(Clone, Copy)]
pub struct Input<'a> {
    pub pod: &'a Pod,
    pub target_state: TargetState,
    pub observed: &'a Observed,
    pub memory: &'a Memory,
    pub now: Timestamp,
}

pub fn plan(input: &Input<'_>) -> Plan {
    match input.target_state {
        TargetState::Stop { since, grace_s } => {
            let elapsed = (input.now - since)
                .num_seconds()
                .clamp(0, i64::from(u32::MAX)) as u32;
            input.tear_down(grace_s.saturating_sub(elapsed), true)
        }
        TargetState::Run if input.memory.ended || input.memory.failure.is_some() => input.end(),
        TargetState::Run => input.run(),
    }
}

/// The list of the spec that a container is in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Init,
    Sidecar,
    Regular,
    Ephemeral,
}

impl Role {
    /// A name that is not in the spec counts as regular.
    pub fn of(pod: &Pod, name: &str) -> Role {
        let named = |spec: &&pod::Container| spec.name == name;
        match pod.spec.init_containers.iter().find(named) {
            Some(spec) if spec.is_sidecar() => Role::Sidecar,
            Some(_) => Role::Init,
            None => match pod.spec.ephemeral_containers.iter().find(named) {
                Some(_) => Role::Ephemeral,
                None => Role::Regular,
            },
        }
    }
}

impl<'a> Input<'a> {
    /// The newest sandbox, if it is ready.
    pub fn current_sandbox(&self) -> Option<&'a Sandbox> {
        self.newest_sandbox().filter(|sandbox| sandbox.ready)
    }

    fn newest_sandbox(&self) -> Option<&'a Sandbox> {
        self.observed
            .sandboxes
            .iter()
            .max_by_key(|sandbox| sandbox.attempt)
    }

    /// A container's attempts, the newest first.
    pub fn attempts(&self, name: &str) -> Vec<&'a Container> {
        let mut all: Vec<_> = self
            .observed
            .containers
            .iter()
            .filter(|container| container.name == name)
            .collect();
        all.sort_by_key(|container| std::cmp::Reverse((container.attempt, container.created_at)));
        all
    }

    pub fn latest(&self, name: &str) -> Option<&'a Container> {
        self.attempts(name).first().copied()
    }

    /// Whether any container runs, or may run.
    pub fn has_live_containers(&self) -> bool {
        self.observed.containers.iter().any(is_live)
    }

    fn verdict(&self, id: &str) -> Option<&'a Verdict> {
        self.memory.verdicts.get(id)
    }

    /// Whether its startup probe, if it has one, has passed.
    pub fn is_started(&self, spec: &pod::Container, container: &Container) -> bool {
        container.state == State::Running
            && self
                .verdict(&container.id)
                .map_or(spec.startup_probe.is_none(), |verdict| verdict.started)
    }

    pub fn is_ready(&self, spec: &pod::Container, container: &Container) -> bool {
        self.is_started(spec, container)
            && self
                .verdict(&container.id)
                .map_or(spec.readiness_probe.is_none(), |verdict| verdict.ready)
    }

    fn run(&self) -> Plan {
        let mut plan = Plan::default();
        if let Some(limit) = self.pod.spec.active_deadline_seconds {
            let deadline = self.memory.start_time + TimeDelta::seconds(limit);
            // A resumed pod runs past it.
            plan.wait_until(if deadline < self.now {
                self.now + TimeDelta::seconds(1)
            } else {
                deadline
            });
        }
        let Some(sandbox) = self.current_sandbox() else {
            self.make_sandbox(&mut plan);
            return plan;
        };
        self.drop_the_old(sandbox, &mut plan);
        if !self.memory.volumes_ready {
            if self.wait_for(self.memory.pod_problem.as_ref(), &mut plan) {
                return plan;
            }
            plan.actions.push(Action::PrepareVolumes);
            return plan;
        }
        if self.restart_all(&mut plan) {
            return plan;
        }
        self.resize(&mut plan);
        for spec in &self.pod.spec.ephemeral_containers {
            self.run_one(spec, sandbox, &mut plan);
        }
        if !self.run_inits(sandbox, &mut plan) {
            return plan;
        }
        let mut all_done = true;
        for spec in &self.pod.spec.containers {
            all_done &= self.run_one(spec, sandbox, &mut plan);
        }
        if all_done {
            plan.ended = true;
        }
        plan
    }

    /// No sandbox is ready: release what the last one held, then make the next.
    fn make_sandbox(&self, plan: &mut Plan) {
        // Everything has ended in a pod that does not restart: a new sandbox would have nothing to hold.
        let exit_code = |spec: &pod::Container| match self.next(spec) {
            Next::Outcome { exit_code } => Some(exit_code),
            _ => None,
        };
        let spec = &self.pod.spec;
        let mut init_codes = spec.init_containers.iter().filter_map(exit_code);
        if spec.containers.iter().all(|one| exit_code(one).is_some())
            || init_codes.any(|code| code != 0)
        {
            plan.ended = true;
            return;
        }
        let running = self.stops(|_| true, 0);
        if !running.is_empty() {
            plan.actions.push(Action::StopContainers(running));
            return;
        }
        if self.memory.unsupported.is_some()
            || self.memory.gate != Gate::Open
            || self.wait_for(self.memory.pod_problem.as_ref(), plan)
        {
            return;
        }
        if let Some(old) = self.newest_sandbox() {
            plan.actions
                .push(Action::StopSandbox { id: old.id.clone() });
        }
        if !self.memory.volumes_ready {
            plan.actions.push(Action::PrepareVolumes);
        }
        let attempt = self
            .newest_sandbox()
            .map_or(0, |sandbox| sandbox.attempt + 1);
        plan.actions.push(Action::RunSandbox { attempt });
    }

    /// What older sandboxes and attempts have left.
    fn drop_the_old(&self, sandbox: &Sandbox, plan: &mut Plan) {
        let stale = self.stops(|container| container.sandbox_id != sandbox.id, 0);
        if !stale.is_empty() {
            plan.actions.push(Action::StopContainers(stale));
        }
        let mut dropped: Vec<&str> = Vec::new();
        for spec in self
            .pod
            .spec
            .init_containers
            .iter()
            .chain(&self.pod.spec.containers)
        {
            let attempts = self.attempts(&spec.name);
            for old in attempts
                .iter()
                .skip(KEEP_ENDED)
                .filter(|container| container.state == State::Exited)
            {
                plan.actions
                    .push(Action::RemoveContainer { id: old.id.clone() });
                dropped.push(&old.id);
            }
        }
        for old in self
            .observed
            .sandboxes
            .iter()
            .filter(|old| old.id != sandbox.id)
        {
            if old.ready {
                plan.actions
                    .push(Action::StopSandbox { id: old.id.clone() });
            }
            let in_use = |container: &Container| {
                container.sandbox_id == old.id && !dropped.contains(&container.id.as_str())
            };
            if !self.observed.containers.iter().any(in_use) {
                plan.actions
                    .push(Action::RemoveSandbox { id: old.id.clone() });
            }
        }
    }

    /// Moves one container on. True: it has ended for good.
    fn run_one(&self, spec: &pod::Container, sandbox: &Sandbox, plan: &mut Plan) -> bool {
        let next = self.next(spec);
        match next {
            Next::Keep(container) => self.keep(spec, container, plan),
            Next::Start { .. } => self.start(spec, next, sandbox, plan),
            Next::BackOff { until } => plan.wait_until(until),
            Next::Outcome { .. } => return true,
        }
        false
    }

    /// A container that is there and has not ended.
    fn keep(&self, spec: &pod::Container, container: &Container, plan: &mut Plan) {
        if container.state == State::Created {
            // No action is under way while a plan is made, so whoever was to start it has died.
            plan.actions.push(Action::RemoveContainer {
                id: container.id.clone(),
            });
            return;
        }
        if !self.memory.restarts.allows(&spec.name) {
            return;
        }
        if let Some(stop) = self.stop_for_restart(spec, container) {
            plan.actions.push(Action::StopContainers(vec![stop]));
        }
    }

    fn start(&self, spec: &pod::Container, next: Next<'_>, sandbox: &Sandbox, plan: &mut Plan) {
        let Next::Start { attempt, backoff_s } = next else {
            return;
        };
        if !self.memory.restarts.allows(&spec.name) {
            return;
        }
        if self.wait_for(self.memory.problems.get(&spec.name), plan) {
            return;
        }
        plan.actions.push(Action::StartContainer {
            name: spec.name.clone(),
            sandbox_id: sandbox.id.clone(),
            attempt,
            backoff_s,
        });
    }

    /// Whether the problem says not yet.
    fn wait_for(&self, problem: Option<&Problem>, plan: &mut Plan) -> bool {
        match problem {
            Some(problem) if problem.retry_at > self.now => {
                plan.wait_until(problem.retry_at);
                true
            }
            _ => false,
        }
    }
}

fn is_live(container: &Container) -> bool {
    matches!(container.state, State::Running | State::Unknown)
}

impl Plan {
    fn wait_until(&mut self, at: Timestamp) {
        self.look_again = Some(self.look_again.map_or(at, |held| held.min(at)));
    }
}

#[cfg(test)]
mod lifecycle_tests;
#[cfg(test)]
pub(crate) mod tests;
