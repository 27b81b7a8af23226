//! The status that a simulated node reports for a pod. Forks and plans use it too.

use crate::conditions::Condition;
use crate::json::{items, text};
use serde_json::{Value, json};

/// The reasons for waiting of a pod that is on its way up.
const STARTING: [&str; 2] = ["ContainerCreating", "PodInitializing"];

/// A pod on a simulated node. Times are in RFC 3339.
pub struct SimulatedRun<'a> {
    pub object: &'a Value,
    pub host_ip: &'a str,
    pub ip: &'a str,
    pub arrived: &'a str,
    pub started: Option<&'a str>,
}

impl SimulatedRun<'_> {
    /// The status of a pod that has not started, or runs and is ready. Init containers count as completed.
    pub fn status(&self) -> Value {
        let mut status = match &self.object["status"] {
            Value::Object(held) => Value::Object(held.clone()),
            _ => json!({}),
        };
        let start = self.arrived;
        status["hostIP"] = json!(self.host_ip);
        status["hostIPs"] = json!([{"ip": self.host_ip}]);
        if status["startTime"].is_null() {
            status["startTime"] = json!(start);
        }
        let changed = self.started.unwrap_or(self.arrived);
        let running = self.started.is_some();
        let (truth, reason) = if running {
            ("True", "")
        } else {
            ("False", "ContainersNotReady")
        };
        let condition = |kind, status, reason| {
            let extra = json!({"lastProbeTime": null});
            Condition::new(kind, status, reason, "").after(&Value::Null, &extra, changed)
        };
        let mut conditions: Vec<Value> = status["conditions"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|held| {
                ![
                    "PodReadyToStartContainers",
                    "Initialized",
                    "ContainersReady",
                    "Ready",
                ]
                .contains(&held["type"].as_str().unwrap_or_default())
            })
            .cloned()
            .collect();
        conditions.push(condition("PodReadyToStartContainers", truth, ""));
        conditions.push(condition("Initialized", "True", ""));
        conditions.push(condition("ContainersReady", truth, reason));
        conditions.push(condition("Ready", truth, reason));
        status["conditions"] = Value::Array(conditions);
        status["phase"] = json!(if running { "Running" } else { "Pending" });
        if running {
            status["podIP"] = json!(self.ip);
            status["podIPs"] = json!([{"ip": self.ip}]);
        }
        status["containerStatuses"] = self.containers("containers", changed);
        if !self.object["spec"]["initContainers"].is_null() {
            status["initContainerStatuses"] = self.containers("initContainers", changed);
        }
        status
    }

    fn containers(&self, field: &str, at: &str) -> Value {
        let uid = self.object["metadata"]["uid"].as_str().unwrap_or_default();
        let specs = self.object["spec"][field].as_array().into_iter().flatten();
        let one = |spec: &Value| {
            let (name, image) = (
                spec["name"].as_str().unwrap_or_default(),
                spec["image"].as_str().unwrap_or_default(),
            );
            let running = self.started.is_some();
            let once = field == "initContainers" && spec["restartPolicy"] != "Always";
            let id = format!("simulated://{uid}/{name}");
            let state = if !running {
                json!({"waiting": {"reason": "ContainerCreating"}})
            } else if once {
                json!({"terminated": {"exitCode": 0, "reason": "Completed", "startedAt": at, "finishedAt": at, "containerID": id}})
            } else {
                json!({"running": {"startedAt": at}})
            };
            let mut status = json!({
                "name": name, "image": image, "imageID": if running { image } else { "" }, "state": state,
                "lastState": {}, "ready": running, "restartCount": 0, "started": running && !once,
            });
            if running {
                status["containerID"] = json!(id);
            }
            status
        };
        specs.map(one).collect()
    }
}

/// False for a pod that has yet to start and shows no sign of trouble.
pub fn keeps_status(pod: &Value) -> bool {
    let status = &pod["status"];
    let containers = items(&status["initContainerStatuses"]).iter();
    let mut containers = containers.chain(items(&status["containerStatuses"]));
    !matches!(text(&status["phase"]), "Pending" | "") || containers.any(is_stuck)
}

/// Whether a container has failed, or waits for more than its start.
pub fn is_stuck(container: &Value) -> bool {
    let waiting = container["state"]["waiting"]["reason"].as_str();
    let exit_code = container["state"]["terminated"]["exitCode"].as_i64();
    waiting.is_some_and(|reason| !STARTING.contains(&reason))
        || exit_code.is_some_and(|code| code != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pods_that_are_starting_get_a_new_status() {
        let waiting = |reason: &str| json!([{"state": {"waiting": {"reason": reason}}}]);
        let failed = json!([{"state": {"terminated": {"exitCode": 1}}}]);
        for (phase, init, containers, expected) in [
            ("Pending", Value::Null, Value::Null, false),
            ("Pending", Value::Null, waiting("ContainerCreating"), false),
            ("Pending", Value::Null, waiting("ImagePullBackOff"), true),
            ("Pending", failed, waiting("PodInitializing"), true),
            ("Running", Value::Null, waiting("CrashLoopBackOff"), true),
            ("Succeeded", Value::Null, Value::Null, true),
        ] {
            let status = json!({"phase": phase, "initContainerStatuses": init, "containerStatuses": containers});
            assert_eq!(
                keeps_status(&json!({"status": status})),
                expected,
                "{status}"
            );
        }
    }
}
