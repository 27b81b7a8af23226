//! Computes a pod's whole status (phase, conditions, container statuses) from the runtime's state. Pure.
//!
//! Fields that others write, such as `qosClass`, `PodScheduled` and the conditions of readiness gates, are carried over.

mod conditions;
mod container;

use serde_json::{Map, Value, json};
use types::pod;

use crate::pods::plan::{self, Input, TargetState};
use crate::pods::resize;
use crate::rfc3339;
use crate::runtime::observed::State;

/// What a status says about the node.
#[derive(Clone, Copy)]
pub struct Host<'a> {
    pub ip: &'a str,
    /// The scheme of container IDs.
    pub runtime: &'a str,
    pub mounts: crate::storage::volumes::MountSupport,
    /// The server has said that it stores a container's `stopSignal`.
    pub stop_signals: bool,
}

/// The inputs of one status.
struct Report<'a> {
    input: Input<'a>,
    host: Host<'a>,
    before: &'a Value,
    /// No container will start again.
    ending: bool,
    phase: &'static str,
}

/// The status to report. `before` is the last one that was reported, or the object's own.
pub fn pod_status(input: &Input<'_>, host: Host<'_>, before: &Value) -> Value {
    let ending = input.target_state != TargetState::Run || plan::plan(input).ended;
    let report = Report {
        input: *input,
        host,
        before,
        ending,
        phase: phase(input, ending, before),
    };
    let mut status = input
        .pod
        .raw_status
        .as_object()
        .cloned()
        .unwrap_or_default();
    for ours in [
        "reason",
        "message",
        "containerStatuses",
        "initContainerStatuses",
        "ephemeralContainerStatuses",
        "conditions",
    ] {
        status.remove(ours);
    }
    status.insert("phase".into(), json!(report.phase));
    let failure = input.memory.failure.as_ref();
    let failure = failure.filter(|_| report.phase == "Failed");
    if let Some(failure) = failure {
        status.insert("reason".into(), json!(failure.reason));
        status.insert("message".into(), json!(failure.message));
    }
    if let Some(generation) = input.pod.metadata.generation {
        status.insert("observedGeneration".into(), json!(generation));
    }
    status.insert("startTime".into(), json!(rfc3339(input.memory.start_time)));
    status.insert("hostIP".into(), json!(host.ip));
    status.insert("hostIPs".into(), json!([{"ip": host.ip}]));
    addresses(input, host.ip, &mut status);
    status.insert("conditions".into(), Value::Array(report.conditions()));
    let spec = &input.pod.spec;
    // A rejected pod has no container statuses, so that kubectl shows its reason.
    let rejected = failure.is_some()
        && input.observed.containers.is_empty()
        && before["containerStatuses"].is_null();
    for (field, specs) in [
        ("initContainerStatuses", &spec.init_containers),
        ("containerStatuses", &spec.containers),
        ("ephemeralContainerStatuses", &spec.ephemeral_containers),
    ] {
        if !specs.is_empty() && !rejected {
            let statuses = specs.iter().map(|spec| report.container(spec, field));
            status.insert(field.into(), statuses.collect());
        }
    }
    if spec.resources != pod::ResourceRequirements::default() {
        let allocated = resize::list_json(&spec.resources.requests);
        status.insert("allocatedResources".into(), allocated);
        let applied = resize::resources_json(&input.memory.resize.pod_applied);
        status.insert("resources".into(), applied);
    }
    Value::Object(status)
}

fn addresses(input: &Input<'_>, host_ip: &str, status: &mut Map<String, Value>) {
    let ips: Vec<String> = match input.current_sandbox() {
        Some(_) if input.pod.spec.host_network => vec![host_ip.to_owned()],
        Some(sandbox) => sandbox.ips.clone(),
        // A pod that has ended keeps the address that it had.
        None => return,
    };
    if let Some(first) = ips.first() {
        status.insert("podIP".into(), json!(first));
        status.insert(
            "podIPs".into(),
            ips.iter().map(|ip| json!({"ip": ip})).collect(),
        );
    }
}

/// A pod gets its final phase only once all its containers have stopped, and then keeps it.
fn phase(input: &Input<'_>, ending: bool, before: &Value) -> &'static str {
    match before["phase"].as_str() {
        Some("Succeeded") => return "Succeeded",
        Some("Failed") => return "Failed",
        _ => {}
    }
    let mut specs = input.pod.spec.containers.iter();
    if ending && !input.has_live_containers() {
        let succeeded = specs.all(|spec| {
            let latest = input.latest(&spec.name);
            latest.is_some_and(|latest| latest.state == State::Exited && latest.exit_code == 0)
        });
        return if succeeded && input.memory.failure.is_none() {
            "Succeeded"
        } else {
            "Failed"
        };
    }
    let have_run = specs.all(|spec| {
        let attempts = input.attempts(&spec.name);
        attempts.iter().any(|one| one.state != State::Created)
    });
    if have_run { "Running" } else { "Pending" }
}

impl Report<'_> {
    fn has_ended(&self) -> bool {
        matches!(self.phase, "Succeeded" | "Failed")
    }

    /// The init containers that keep the pod from being initialized. A pod is initialized only once.
    fn incomplete_inits(&self) -> Vec<&str> {
        let input = &self.input;
        let mut regular = input.pod.spec.containers.iter();
        if regular.any(|spec| input.latest(&spec.name).is_some()) {
            return Vec::new();
        }
        let incomplete = |spec: &&pod::Container| {
            let latest = input.latest(&spec.name);
            let completed = !spec.is_sidecar()
                && latest.is_some_and(|one| one.state == State::Exited && one.exit_code == 0);
            !completed && !input.init_is_through(spec)
        };
        let inits = input.pod.spec.init_containers.iter().filter(incomplete);
        inits.map(|spec| spec.name.as_str()).collect()
    }
}
