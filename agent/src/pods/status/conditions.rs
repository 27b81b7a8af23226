//! Computes the conditions of a pod's status, with the kubelet's reasons and messages.

use serde_json::{Value, json};
use types::conditions::{Condition, find, status_of};
use types::json::{items, text};

use super::Report;
use crate::rfc3339;
use crate::session::delivery::OWN_CONDITIONS;

/// True without a cause, and false with its reason and message.
fn unless(name: &'static str, cause: Option<(&str, String)>) -> Condition {
    match cause {
        Some((reason, message)) => Condition::new(name, "False", reason, message),
        None => Condition::new(name, "True", "", ""),
    }
}

impl Report<'_> {
    pub(super) fn conditions(&self) -> Vec<Value> {
        let input = &self.input;
        let generation = input.pod.metadata.generation;
        let has_network = input
            .current_sandbox()
            .is_some_and(|sandbox| input.pod.spec.host_network || !sandbox.ips.is_empty());
        let unready = self.unready_containers();
        let ours = [
            Condition::new("PodReadyToStartContainers", status_of(has_network), "", ""),
            self.initialized(),
            unless("Ready", unready.clone().or_else(|| self.closed_gates())),
            unless("ContainersReady", unready),
        ];
        let ours = ours
            .into_iter()
            .chain(self.restarting())
            .chain(self.disruption());
        let mut ours: Vec<_> = ours.map(|condition| (condition, generation)).collect();
        ours.extend(self.resize_conditions());

        let is_foreign = |held: &&Value| {
            let name = text(&held["type"]);
            !OWN_CONDITIONS.contains(&name) && ours.iter().all(|(own, _)| own.name != name)
        };
        let held = items(&input.pod.raw_status["conditions"]).iter();
        let mut all: Vec<Value> = held.filter(is_foreign).cloned().collect();
        if let Some(generation) = generation
            && let Some(scheduled) = all.iter_mut().find(|held| held["type"] == "PodScheduled")
        {
            scheduled["observedGeneration"] = json!(generation);
        }
        for (condition, generation) in ours {
            let mut extra = json!({"lastProbeTime": null});
            if let Some(generation) = generation {
                extra["observedGeneration"] = json!(generation);
            }
            all.push(condition.after(self.before, &extra, rfc3339(input.now)));
        }
        all
    }

    /// The reason of the conditions of a pod that has ended.
    fn end_reason(&self) -> Option<&'static str> {
        match self.phase {
            "Succeeded" => Some("PodCompleted"),
            "Failed" => Some("PodFailed"),
            _ => None,
        }
    }

    fn initialized(&self) -> Condition {
        if self.phase == "Succeeded" {
            return Condition::new("Initialized", "True", "PodCompleted", "");
        }
        let names = self.incomplete_inits().join(" ");
        let message = format!("containers with incomplete status: [{names}]");
        let cause = (!names.is_empty()).then_some(("ContainersNotInitialized", message));
        unless("Initialized", cause)
    }

    fn unready_containers(&self) -> Option<(&'static str, String)> {
        if let Some(reason) = self.end_reason() {
            return Some((reason, String::new()));
        }
        let spec = &self.input.pod.spec;
        let sidecars = spec.init_containers.iter().filter(|one| one.is_sidecar());
        let unready = sidecars
            .chain(&spec.containers)
            .filter(|one| !self.is_ready(one));
        let names: Vec<&str> = unready.map(|one| one.name.as_str()).collect();
        let message = format!("containers with unready status: [{}]", names.join(" "));
        (!names.is_empty()).then_some(("ContainersNotReady", message))
    }

    fn closed_gates(&self) -> Option<(&'static str, String)> {
        let pod = self.input.pod;
        let mut messages = Vec::new();
        for gate in &pod.spec.readiness_gates {
            let name = &gate.condition_type;
            match find(&pod.raw_status, name).map(|held| text(&held["status"])) {
                Some("True") => {}
                Some(status) => messages.push(format!(
                    "the status of pod readiness gate {name:?} is not \"True\", but {status}"
                )),
                None => messages.push(format!(
                    "corresponding condition of pod readiness gate {name:?} does not exist."
                )),
            }
        }
        (!messages.is_empty()).then(|| ("ReadinessGatesNotReady", messages.join(", ")))
    }

    fn restarting(&self) -> Option<Condition> {
        const NAME: &str = "AllContainersRestarting";
        self.input.can_restart_all().then(|| {
            if !self.ending && self.input.is_restarting_all() {
                let message = "container exited with restart policy rule";
                Condition::new(NAME, "True", "RestartAllContainersStarted", message)
            } else {
                Condition::new(NAME, "False", self.end_reason().unwrap_or_default(), "")
            }
        })
    }

    /// It is set with the final phase, so that a Job's pod failure policy sees both together.
    fn disruption(&self) -> Option<Condition> {
        let failure = self.input.memory.failure.as_ref()?;
        (failure.disruption && self.phase == "Failed").then(|| {
            let message = failure.message.as_str();
            Condition::new("DisruptionTarget", "True", "TerminationByKubelet", message)
        })
    }

    /// Each with the generation that it is about.
    fn resize_conditions(&self) -> Vec<(Condition, Option<i64>)> {
        let resize = &self.input.memory.resize;
        let mut conditions = Vec::new();
        if self.ending {
            return conditions;
        }
        if let Some(pending) = &resize.pending {
            let message = pending.message.as_str();
            let condition = Condition::new("PodResizePending", "True", pending.reason, message);
            conditions.push((condition, pending.generation));
        }
        if let Some(progress) = &resize.in_progress {
            let (reason, message) = match &progress.error {
                Some(error) => ("Error", error.as_str()),
                None => ("", ""),
            };
            let condition = Condition::new("PodResizeInProgress", "True", reason, message);
            conditions.push((condition, progress.generation));
        }
        conditions
    }
}
