//! How a simulated pod ends by itself, so that Jobs complete on simulated nodes.
//!
//! A pod that is not restarted and has the annotation `reckon.dev/simulated-seconds` ends after that time. Its containers exit with
//! `reckon.dev/simulated-exit-code`, or with 0. Any other pod runs until it is deleted.

use serde_json::{Value, json};
use std::time::Duration;
use types::json::{ensure_list, text};

const SECONDS: &str = "reckon.dev/simulated-seconds";
const EXIT_CODE: &str = "reckon.dev/simulated-exit-code";

/// How long the pod runs, if it ends by itself.
pub(super) fn run_time(pod: &Value) -> Option<Duration> {
    let ends = match text(&pod["spec"]["restartPolicy"]) {
        "Never" => true,
        "OnFailure" => exit_code(pod) == 0,
        _ => false,
    };
    let seconds: u32 = text(&pod["metadata"]["annotations"][SECONDS])
        .parse()
        .ok()?;
    ends.then(|| Duration::from_secs(seconds.into()))
}

fn exit_code(pod: &Value) -> u8 {
    let code = text(&pod["metadata"]["annotations"][EXIT_CODE]);
    code.parse().unwrap_or(0)
}

/// Turns the status of a running pod into that of one whose containers exited at `at`.
pub(super) fn end(pod: &Value, status: &mut Value, at: &str) {
    let code = exit_code(pod);
    let (phase, reason, pod_reason) = match code {
        0 => ("Succeeded", "Completed", "PodCompleted"),
        _ => ("Failed", "Error", "PodFailed"),
    };
    status["phase"] = json!(phase);
    for condition in ensure_list(&mut status["conditions"]) {
        if matches!(text(&condition["type"]), "Ready" | "ContainersReady") {
            condition["status"] = json!("False");
            condition["reason"] = json!(pod_reason);
            condition["lastTransitionTime"] = json!(at);
        }
    }
    for container in ensure_list(&mut status["containerStatuses"]) {
        container["state"] = json!({"terminated": {
            "exitCode": code, "reason": reason, "startedAt": container["state"]["running"]["startedAt"],
            "finishedAt": at, "containerID": container["containerID"],
        }});
        container["ready"] = json!(false);
        container["started"] = json!(false);
    }
}
