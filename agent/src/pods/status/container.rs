//! Computes the status of one init, regular or ephemeral container.

use serde_json::{Value, json};
use types::json::items;
use types::pod;

use super::Report;
use crate::pods::plan::{Gate, Next, Role};
use crate::pods::resize;
use crate::runtime::observed::{Container, State};
use crate::{Timestamp, rfc3339};

/// The termination messages of a pod's containers share this equally.
const POD_MESSAGE_BYTES: usize = 12 << 10;

impl Report<'_> {
    /// `list` is the field of the pod's status that it goes into.
    pub(super) fn container(&self, spec: &pod::Container, list: &str) -> Value {
        let input = &self.input;
        let attempts = input.attempts(&spec.name);
        let latest = attempts.first().copied();
        let mut before = items(&self.before[list]).iter();
        let before = before.find(|one| one["name"] == spec.name);
        if latest.is_none() && self.has_ended() {
            // The container was removed after its end was reported.
            let ended = |one: &&Value| !one["state"]["terminated"].is_null();
            if let Some(status) = before.filter(ended) {
                return status.clone();
            }
        }
        let state = self.state(spec, latest);
        let waits_for_restart =
            !state["waiting"].is_null() && latest.is_some_and(|one| one.state == State::Exited);
        let last = attempts.get(usize::from(!waits_for_restart));
        let last = last.filter(|last| last.state == State::Exited);
        let image = latest
            .map(|latest| &latest.image)
            .filter(|image| !image.is_empty());
        let mut status = json!({
            "name": spec.name,
            "state": state,
            "lastState": last.map_or(json!({}), |last| self.terminated(last)),
            "ready": self.is_ready(spec),
            "restartCount": latest.map_or(0, |latest| latest.attempt),
            "image": image.unwrap_or(&spec.image),
            "imageID": latest.map_or("", |latest| latest.image_id.as_str()),
            "started": latest.is_some_and(|latest| input.is_started(spec, latest)),
        });
        if !spec.volume_mounts.is_empty() {
            status["volumeMounts"] = self.host.mounts.statuses(spec).into();
        }
        if let Some(latest) = latest {
            status["containerID"] = self.container_id(latest);
            if let Some(user) = &latest.user {
                status["user"] = user.clone();
            }
            // A restarted agent keeps the field while no server has answered.
            let had_signal = before.is_some_and(|one| one["stopSignal"].is_string());
            if let Some(signal) = &latest.stop_signal
                && (self.host.stop_signals || had_signal)
            {
                status["stopSignal"] = json!(signal);
            }
            if !spec.resources.requests.is_empty() {
                status["allocatedResources"] = resize::list_json(&spec.resources.requests);
            }
            let applied = input.memory.resize.applied.get(&latest.id);
            let applied = applied.filter(|_| latest.state == State::Running);
            let resources = applied.map_or(&spec.resources, |applied| &applied.own);
            status["resources"] = resize::resources_json(resources);
        }
        status
    }

    pub(super) fn is_ready(&self, spec: &pod::Container) -> bool {
        let input = &self.input;
        let Some(latest) = input.latest(&spec.name) else {
            return false;
        };
        match Role::of(input.pod, &spec.name) {
            _ if input.is_superseded(latest) => false,
            Role::Ephemeral => false,
            Role::Init => latest.state == State::Exited && latest.exit_code == 0,
            Role::Sidecar | Role::Regular => {
                input.is_ready(spec, latest) && input.memory.failure.is_none()
            }
        }
    }

    fn state(&self, spec: &pod::Container, latest: Option<&Container>) -> Value {
        let input = &self.input;
        let next = input.next(spec);
        let will_start = !self.ending && matches!(next, Next::Start { .. } | Next::BackOff { .. });
        if will_start
            && input.current_sandbox().is_none()
            && let Some(message) = &input.memory.unsupported
        {
            return waiting("CreateContainerConfigError", message);
        }
        if will_start
            && input.current_sandbox().is_none()
            && let Gate::Held(message) = &input.memory.gate
        {
            return waiting(Gate::REASON, message);
        }
        let problem = input.memory.problems.get(&spec.name);
        let problem =
            problem.map(|problem| waiting(problem.reason_at(input.now), &problem.message));
        let Some(latest) = latest.filter(|latest| latest.state != State::Created) else {
            return self.not_started(spec, problem);
        };
        if latest.state == State::Running {
            let started = latest.started_at.unwrap_or(latest.created_at);
            return json!({"running": {"startedAt": rfc3339(started)}});
        }
        if !will_start {
            return self.terminated(latest);
        }
        if let Some(problem) = problem {
            return problem;
        }
        if input.is_superseded(latest) {
            let message = "The container is removed because RestartAllContainers in place";
            return waiting("RestartingAllContainers", message);
        }
        if !matches!(next, Next::BackOff { .. }) {
            return self.terminated(latest);
        }
        let meta = &input.pod.metadata;
        let message = format!(
            "back-off {} restarting failed container={} pod={}_{}({})",
            go_duration(latest.backoff_s),
            spec.name,
            meta.name,
            meta.namespace,
            meta.uid
        );
        waiting("CrashLoopBackOff", &message)
    }

    fn not_started(&self, spec: &pod::Container, problem: Option<Value>) -> Value {
        let pod = self.input.pod;
        let is_regular = Role::of(pod, &spec.name) == Role::Regular;
        if self.has_ended() && is_regular && self.incomplete_inits().is_empty() {
            return json!({"terminated": {
                "exitCode": 137,
                "reason": "ContainerStatusUnknown",
                "message": "The container could not be located when the pod was terminated",
            }});
        }
        let reason = if pod.spec.init_containers.is_empty() {
            "ContainerCreating"
        } else {
            "PodInitializing"
        };
        problem.unwrap_or_else(|| waiting(reason, ""))
    }

    fn container_id(&self, container: &Container) -> Value {
        json!(format!("{}://{}", self.host.runtime, container.id))
    }

    fn terminated(&self, container: &Container) -> Value {
        let time = |at: Option<Timestamp>| rfc3339(at.unwrap_or(container.created_at));
        let reason = match (container.reason.as_str(), container.exit_code) {
            ("", 0) => "Completed",
            ("", _) => "Error",
            (reason, _) => reason,
        };
        let mut state = json!({
            "exitCode": container.exit_code,
            "reason": reason,
            "startedAt": time(container.started_at),
            "finishedAt": time(container.finished_at),
            "containerID": self.container_id(container),
        });
        let share = POD_MESSAGE_BYTES / self.input.pod.spec.all_containers().count().max(1);
        let message = &container.message;
        let mut ends = (1..=share.min(message.len())).rev();
        if let Some(end) = ends.find(|end| message.is_char_boundary(*end)) {
            state["message"] = json!(message[..end]);
        }
        json!({"terminated": state})
    }
}

fn waiting(reason: &str, message: &str) -> Value {
    let mut waiting = json!({"reason": reason});
    if !message.is_empty() {
        waiting["message"] = json!(message);
    }
    json!({"waiting": waiting})
}

/// Seconds as Go prints them: `10s`, `1m20s`, `5m0s`.
fn go_duration(seconds: u32) -> String {
    match (seconds / 60, seconds % 60) {
        (0, seconds) => format!("{seconds}s"),
        (minutes, seconds) => format!("{minutes}m{seconds}s"),
    }
}
