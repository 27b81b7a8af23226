//! Decides when a container is restarted: its restart policy and rules (KEP-5307), the back-off, failed probes, a changed spec,
//! and the restart of all containers (KEP-5532).

use chrono::TimeDelta;
use types::pod::{self, RestartPolicy};

use super::{
    Action, BACKOFF_FIRST_S, BACKOFF_LONGEST_S, Container, Input, Plan, Role, State, Stop, is_live,
};
use crate::Timestamp;
use crate::runtime::observed::spec_hash;

/// A container that was made longer ago than this starts its back-off anew.
const BACKOFF_RESET_S: i64 = 600;
/// A restart of all containers has no back-off. This pause keeps one that repeats from spinning.
const RESTART_ALL_PAUSE_S: i64 = 1;
const RESTART_ALL: &str = "RestartAllContainers";

/// What comes next for a container, by what its newest attempt shows.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Next<'a> {
    /// It runs, or is being made.
    Keep(&'a Container),
    Start {
        attempt: u32,
        backoff_s: u32,
    },
    /// It starts again, but not before.
    BackOff {
        until: Timestamp,
    },
    /// It has ended and stays so.
    Outcome {
        exit_code: i32,
    },
}

impl<'a> Input<'a> {
    pub fn next(&self, spec: &pod::Container) -> Next<'a> {
        let Some(latest) = self.latest(&spec.name) else {
            return Next::Start {
                attempt: 0,
                backoff_s: 0,
            };
        };
        if latest.state != State::Exited {
            return Next::Keep(latest);
        }
        if !self.restarts(spec, latest) {
            return Next::Outcome {
                exit_code: latest.exit_code,
            };
        }
        // The wait before the next attempt, and the one after it.
        let (wait_s, backoff_s) = if self.is_superseded(latest) {
            (RESTART_ALL_PAUSE_S, 0)
        } else if latest.spec_hash != spec_hash(spec) || !self.resized(spec, latest).is_empty() {
            // The new spec may be the fix for a crash loop.
            (0, 0)
        } else if self.now - latest.created_at > TimeDelta::seconds(BACKOFF_RESET_S) {
            (0, BACKOFF_FIRST_S)
        } else {
            let doubled = (latest.backoff_s * 2).clamp(BACKOFF_FIRST_S, BACKOFF_LONGEST_S);
            (i64::from(latest.backoff_s), doubled)
        };
        let until = latest.finished_at.unwrap_or(latest.created_at) + TimeDelta::seconds(wait_s);
        if wait_s > 0 && until > self.now {
            return Next::BackOff { until };
        }
        Next::Start {
            attempt: latest.attempt + 1,
            backoff_s,
        }
    }

    fn restarts(&self, spec: &pod::Container, exited: &Container) -> bool {
        if self.is_superseded(exited) || self.memory.replaced.contains(&exited.id) {
            return true;
        }
        match Role::of(self.pod, &spec.name) {
            Role::Ephemeral => false,
            Role::Init if exited.exit_code == 0 => false,
            _ if spec.restart_action(exited.exit_code).is_some() => true,
            _ => match self.policy_of(spec) {
                RestartPolicy::Always => true,
                // A container that was killed for a failed probe has failed, even if it exits with 0.
                RestartPolicy::OnFailure => {
                    exited.exit_code != 0 || self.failed_probe(exited).is_some()
                }
                RestartPolicy::Never => false,
            },
        }
    }

    fn policy_of(&self, spec: &pod::Container) -> RestartPolicy {
        spec.own_restart_policy()
            .unwrap_or(self.pod.spec.restart_policy)
    }

    fn failed_probe(&self, container: &Container) -> Option<&'static str> {
        self.verdict(&container.id)?.failed
    }

    /// The stop of a live container that must not go on as it is.
    pub(super) fn stop_for_restart(
        &self,
        spec: &pod::Container,
        container: &Container,
    ) -> Option<Stop> {
        let mut stop = self.stop(container, self.pod.grace_s());
        let name = &spec.name;
        if container.spec_hash != spec_hash(spec) {
            stop.why = format!("Container {name} definition changed, will be restarted");
            stop.replace = true;
        } else if let Some(kind) = self.failed_probe(container) {
            let probe = match kind {
                "startup" => spec.startup_probe.as_ref(),
                _ => spec.liveness_probe.as_ref(),
            };
            if let Some(seconds) = probe.and_then(|probe| probe.termination_grace_period_seconds) {
                stop.grace_s = seconds.clamp(0, i64::from(u32::MAX)) as u32;
            }
            stop.why = format!("Container {name} failed {kind} probe");
            if self.policy_of(spec) != RestartPolicy::Never {
                stop.why.push_str(", will be restarted");
            }
        } else if self.resize_needs_restart(spec, container) {
            stop.why = format!("Container {name} resize requires restart");
            stop.replace = true;
        } else if container.state == State::Unknown {
            stop.why =
                "Container is in \"unknown\" state, try killing it before restart".to_owned();
        } else {
            return None;
        }
        Some(stop)
    }

    /// Whether the pod has a rule that restarts all its containers.
    pub fn can_restart_all(&self) -> bool {
        let specs = self.pod.spec.all_containers();
        let mut rules = specs.flat_map(|spec| &spec.restart_policy_rules);
        rules.any(|rule| rule.action == RESTART_ALL)
    }

    pub fn is_superseded(&self, container: &Container) -> bool {
        self.memory.superseded.contains(&container.id)
    }

    /// From the exit that matches a rule until every container has stopped.
    pub fn is_restarting_all(&self) -> bool {
        let mut containers = self.observed.containers.iter();
        self.restart_all_is_due() || containers.any(|one| self.is_superseded(one) && is_live(one))
    }

    fn restart_all_is_due(&self) -> bool {
        self.pod.spec.all_containers().any(|spec| {
            self.latest(&spec.name).is_some_and(|latest| {
                latest.state == State::Exited
                    && !self.is_superseded(latest)
                    && spec.restart_action(latest.exit_code) == Some(RESTART_ALL)
            })
        })
    }

    /// Kills all but the ephemeral containers without a grace period, and keeps the sandbox and the volumes. True: nothing may
    /// start yet.
    pub(super) fn restart_all(&self, plan: &mut Plan) -> bool {
        if self.restart_all_is_due() {
            let spec = &self.pod.spec;
            let mut specs = spec.init_containers.iter().chain(&spec.containers);
            if !specs.all(|spec| self.memory.restarts.allows(&spec.name)) {
                return true;
            }

            let containers = self.observed.containers.iter();
            let all = containers.filter(|one| Role::of(self.pod, &one.name) != Role::Ephemeral);
            let ids = all.map(|one| one.id.clone()).collect();
            plan.actions.push(Action::Supersede(ids));
            return true;
        }
        let stops = self.stops(|container| self.is_superseded(container), 0);
        if stops.is_empty() {
            return false;
        }
        plan.actions.push(Action::StopContainers(stops));
        true
    }
}
