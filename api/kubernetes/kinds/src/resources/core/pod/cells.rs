//! A pod's row in `kubectl get pods`: one word for the state of all its containers (Kubernetes: `printPod`).

use crate::age::{human, millis, since_ms};
use crate::table::or_none;
use encoding::scan::Part::{self, All, Each, Only};
use serde_json::Value;
use std::borrow::Cow;
use std::collections::BTreeSet;
use types::Text;
use types::json::{items, text};

/// All that the cells and the selectable fields are made from.
pub const SUMMARY: Part = Only(&[
    (
        "metadata",
        Only(&[
            ("name", All),
            ("creationTimestamp", All),
            ("deletionTimestamp", All),
        ]),
    ),
    (
        "spec",
        Only(&[
            ("containers", Each(&Only(&[]))),
            (
                "initContainers",
                Each(&Only(&[("name", All), ("restartPolicy", All)])),
            ),
            ("hostNetwork", All),
            ("nodeName", All),
            ("readinessGates", All),
            ("restartPolicy", All),
            ("schedulerName", All),
            ("serviceAccountName", All),
        ]),
    ),
    (
        "status",
        Only(&[
            (
                "conditions",
                Each(&Only(&[("type", All), ("status", All), ("reason", All)])),
            ),
            ("containerStatuses", Each(&CONTAINER_STATUS)),
            ("initContainerStatuses", Each(&CONTAINER_STATUS)),
            ("nominatedNodeName", All),
            ("phase", All),
            ("podIP", All),
            ("podIPs", All),
            ("reason", All),
        ]),
    ),
]);

const CONTAINER_STATUS: Part = Only(&[
    ("name", All),
    ("ready", All),
    ("started", All),
    ("restartCount", All),
    ("state", All),
    ("lastState", All),
]);

pub fn cells(object: &Value, now_ms: i64) -> Vec<Value> {
    let row = Row::of(object);
    row.cells(now_ms).into_iter().map(Value::from).collect()
}

/// A pod's row at any time.
pub struct Row {
    name: Text,
    ready: Text,
    reason: Text,
    counted: Counted,
    created_ms: Option<i64>,
    address: Text,
    node: Text,
    nominated_node: Text,
    gates: Text,
}

impl Row {
    pub fn of(object: &Value) -> Self {
        let spec = &object["spec"];
        let status = &object["status"];
        let counted = Counted::of(spec, status);
        let address = items(&status["podIPs"])
            .first()
            .map_or(&status["podIP"], |ip| &ip["ip"]);
        let cell = |value: &Value| Text::from(text(&or_none(text(value))));
        Self {
            name: text(&object["metadata"]["name"]).into(),
            ready: format!("{}/{}", counted.ready, counted.total).into(),
            reason: reason(object).into(),
            counted,
            created_ms: millis(text(&object["metadata"]["creationTimestamp"])),
            address: cell(address),
            node: cell(&spec["nodeName"]),
            nominated_node: cell(&status["nominatedNodeName"]),
            gates: gates(spec, status).into(),
        }
    }

    pub fn cells(&self, now_ms: i64) -> [Cow<'_, str>; 9] {
        [
            self.name.as_str().into(),
            self.ready.as_str().into(),
            self.reason.as_str().into(),
            self.counted.restarts(now_ms).into(),
            since_ms(self.created_ms, now_ms).into(),
            self.address.as_str().into(),
            self.node.as_str().into(),
            self.nominated_node.as_str().into(),
            self.gates.as_str().into(),
        ]
    }
}

/// Containers that count: the ordinary ones and sidecars; restarts, while it initializes, are the init containers'.
#[derive(Default)]
struct Counted {
    ready: usize,
    total: usize,
    restarts: i64,
    last_restart_ms: Option<i64>,
}

fn sidecars(spec: &Value) -> BTreeSet<&str> {
    let init = items(&spec["initContainers"]).iter();
    let sidecars = init.filter(|container| container["restartPolicy"] == "Always");
    sidecars.map(|container| text(&container["name"])).collect()
}

impl Counted {
    fn of(spec: &Value, status: &Value) -> Self {
        let sidecars = sidecars(spec);
        let is_sidecar = |container: &&Value| sidecars.contains(text(&container["name"]));
        let mut counted = Self {
            total: items(&spec["containers"]).len() + sidecars.len(),
            ..Self::default()
        };
        let init = items(&status["initContainerStatuses"]);
        counted.ready += init
            .iter()
            .filter(is_sidecar)
            .filter(|container| is_started(container) && container["ready"] == true)
            .count();
        if initializing(spec, status).is_some() && !holds(status, "Initialized") {
            init.iter()
                .for_each(|container| counted.count_restarts(container));
        } else {
            let own = items(&status["containerStatuses"]);
            counted.ready += own
                .iter()
                .filter(|container| {
                    container["ready"] == true && !container["state"]["running"].is_null()
                })
                .count();
            init.iter()
                .filter(is_sidecar)
                .chain(own)
                .for_each(|container| counted.count_restarts(container));
        }
        counted
    }

    fn count_restarts(&mut self, container: &Value) {
        self.restarts += container["restartCount"].as_i64().unwrap_or_default();
        let ended = container["lastState"]["terminated"]["finishedAt"]
            .as_str()
            .and_then(millis);
        self.last_restart_ms = self.last_restart_ms.max(ended);
    }

    /// `3 (5m ago)`
    fn restarts(&self, now_ms: i64) -> String {
        match self.last_restart_ms {
            Some(last) if self.restarts > 0 => {
                format!("{} ({} ago)", self.restarts, human(now_ms - last))
            }
            _ => self.restarts.to_string(),
        }
    }
}

fn holds(status: &Value, condition: &str) -> bool {
    items(&status["conditions"])
        .iter()
        .any(|one| one["type"] == condition && one["status"] == "True")
}

fn is_started(container: &Value) -> bool {
    container["started"] == true
}

/// The status word.
fn reason(object: &Value) -> String {
    let (spec, status) = (&object["spec"], &object["status"]);
    let pod_reason = text(&status["reason"]);
    let mut word = if pod_reason.is_empty() {
        text(&status["phase"]).to_owned()
    } else {
        pod_reason.to_owned()
    };
    if items(&status["conditions"]).iter().any(|condition| {
        condition["type"] == "PodScheduled" && condition["reason"] == "SchedulingGated"
    }) {
        word = "SchedulingGated".to_owned();
    }
    match initializing(spec, status) {
        Some(init) if holds(status, "Initialized") => word = running(status, init),
        Some(init) => word = init,
        None => word = running(status, word),
    }
    if !object["metadata"]["deletionTimestamp"].is_null() {
        if pod_reason == "NodeLost" {
            return "Unknown".to_owned();
        }
        if !matches!(text(&status["phase"]), "Failed" | "Succeeded") {
            return "Terminating".to_owned();
        }
    }
    word
}

/// `Init:1/2`, `Init:CrashLoopBackOff` … while an init container is not done; None when all are.
fn initializing(spec: &Value, status: &Value) -> Option<String> {
    let (declared, sidecars) = (items(&spec["initContainers"]), sidecars(spec));
    for (index, container) in items(&status["initContainerStatuses"]).iter().enumerate() {
        let state = &container["state"];
        let (waiting, terminated) = (&state["waiting"], &state["terminated"]);
        if terminated["exitCode"] == 0 {
            continue;
        }
        let sidecar = sidecars.contains(text(&container["name"]));
        if sidecar && is_started(container) {
            continue;
        }
        if !terminated.is_null() {
            return Some(format!("Init:{}", how_it_ended(terminated)));
        }
        let why = text(&waiting["reason"]);
        if !why.is_empty() && why != "PodInitializing" {
            return Some(format!("Init:{why}"));
        }
        return Some(format!("Init:{index}/{}", declared.len()));
    }
    None
}

/// The last container with something to say decides; a pod of which one runs on and one is done is `Running`.
fn running(status: &Value, mut word: String) -> String {
    let (mut some_run, mut failure) = (false, None);
    for container in items(&status["containerStatuses"]).iter().rev() {
        let state = &container["state"];
        let why = text(&state["waiting"]["reason"]);
        if !why.is_empty() {
            word = why.to_owned();
        } else if !state["terminated"].is_null() {
            word = how_it_ended(&state["terminated"]);
            if state["terminated"]["exitCode"].as_i64().unwrap_or_default() != 0 {
                failure = Some(word.clone());
            }
        } else if container["ready"] == true && !state["running"].is_null() {
            some_run = true;
        }
    }
    match failure {
        _ if word != "Completed" => word,
        _ if some_run && holds(status, "Ready") => "Running".to_owned(),
        Some(failure) => failure,
        None if some_run => "NotReady".to_owned(),
        None => word,
    }
}

fn how_it_ended(terminated: &Value) -> String {
    let number = |key: &str| terminated[key].as_i64().unwrap_or_default();
    match (text(&terminated["reason"]), number("signal")) {
        ("", 0) => format!("ExitCode:{}", number("exitCode")),
        ("", signal) => format!("Signal:{signal}"),
        (reason, _) => reason.to_owned(),
    }
}

/// `1/2`; `<none>` where there are none.
fn gates(spec: &Value, status: &Value) -> String {
    let gates = items(&spec["readinessGates"]);
    if gates.is_empty() {
        return "<none>".to_owned();
    }
    let holding = items(&status["conditions"])
        .iter()
        .filter(|one| one["status"] == "True");
    let holding = BTreeSet::from_iter(holding.map(|one| text(&one["type"])));
    let open = gates
        .iter()
        .filter(|gate| holding.contains(text(&gate["conditionType"])))
        .count();
    format!("{open}/{}", gates.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// (what, spec, status, being deleted, [ready, status, restarts])
    #[test]
    fn states() {
        let two = json!({"containers": [{"name": "a"}, {"name": "b"}]});
        let init = json!({"containers": [{"name": "a"}], "initContainers": [{"name": "i"}, {"name": "s", "restartPolicy": "Always"}]});
        let up = |name: &str| json!({"name": name, "ready": true, "restartCount": 0, "state": {"running": {}}});
        let rows = [
            (
                "new",
                &two,
                json!({"phase": "Pending"}),
                false,
                ["0/2", "Pending", "0"],
            ),
            (
                "up",
                &two,
                json!({"phase": "Running", "containerStatuses": [up("a"), up("b")]}),
                false,
                ["2/2", "Running", "0"],
            ),
            (
                "crashing",
                &two,
                json!({"phase": "Running", "containerStatuses": [
                    {"name": "a", "ready": false, "restartCount": 3, "state": {"waiting": {"reason": "CrashLoopBackOff"}},
                     "lastState": {"terminated": {"exitCode": 1, "finishedAt": "1970-01-01T00:00:10Z"}}}, up("b")]}),
                false,
                ["1/2", "CrashLoopBackOff", "3 (40s ago)"],
            ),
            (
                "one done",
                &two,
                json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}], "containerStatuses": [
                    {"name": "a", "ready": false, "state": {"terminated": {"reason": "Completed", "exitCode": 0}}}, up("b")]}),
                false,
                ["1/2", "Running", "0"],
            ),
            (
                "killed",
                &two,
                json!({"phase": "Failed", "containerStatuses": [{"name": "a", "state": {"terminated": {"signal": 9, "exitCode": 137}}}]}),
                false,
                ["0/2", "Signal:9", "0"],
            ),
            (
                "evicted",
                &two,
                json!({"phase": "Failed", "reason": "Evicted"}),
                false,
                ["0/2", "Evicted", "0"],
            ),
            (
                "going",
                &two,
                json!({"phase": "Running", "containerStatuses": [up("a"), up("b")]}),
                true,
                ["2/2", "Terminating", "0"],
            ),
            (
                "done, going",
                &two,
                json!({"phase": "Succeeded"}),
                true,
                ["0/2", "Succeeded", "0"],
            ),
            (
                "lost",
                &two,
                json!({"phase": "Running", "reason": "NodeLost"}),
                true,
                ["0/2", "Unknown", "0"],
            ),
            (
                "gated",
                &two,
                json!({"phase": "Pending", "conditions": [{"type": "PodScheduled", "status": "False", "reason": "SchedulingGated"}]}),
                false,
                ["0/2", "SchedulingGated", "0"],
            ),
            (
                "first init",
                &init,
                json!({"phase": "Pending", "initContainerStatuses": [{"name": "i", "restartCount": 2, "state": {"running": {}}}]}),
                false,
                ["0/2", "Init:0/2", "2"],
            ),
            (
                "init fails",
                &init,
                json!({"phase": "Pending", "initContainerStatuses": [{"name": "i", "state": {"terminated": {"reason": "Error", "exitCode": 1}}}]}),
                false,
                ["0/2", "Init:Error", "0"],
            ),
            (
                "the sidecar was killed at the end",
                &init,
                json!({"phase": "Succeeded", "conditions": [{"type": "Initialized", "status": "True"}],
                    "containerStatuses": [{"name": "a", "state": {"terminated": {"reason": "Completed", "exitCode": 0}}}],
                    "initContainerStatuses": [{"name": "s", "state": {"terminated": {"reason": "Error", "exitCode": 137}}}]}),
                false,
                ["0/2", "Completed", "0"],
            ),
            (
                "the second container failed",
                &two,
                json!({"phase": "Failed", "containerStatuses": [
                    {"name": "a", "state": {"terminated": {"reason": "Completed", "exitCode": 0}}},
                    {"name": "b", "state": {"terminated": {"reason": "Error", "exitCode": 1}}}]}),
                false,
                ["0/2", "Error", "0"],
            ),
            (
                "sidecar runs",
                &init,
                json!({"phase": "Running", "containerStatuses": [up("a")], "initContainerStatuses": [
                    {"name": "i", "state": {"terminated": {"exitCode": 0}}},
                    {"name": "s", "ready": true, "started": true, "restartCount": 1, "state": {"running": {}}}]}),
                false,
                ["2/2", "Running", "1"],
            ),
        ];
        for (what, spec, status, deleted, expected) in rows {
            let mut pod = json!({"metadata": {"name": "p"}, "spec": spec, "status": status});
            if deleted {
                pod["metadata"]["deletionTimestamp"] = json!("1970-01-01T00:00:00Z");
            }
            assert_eq!(json!(cells(&pod, 50_000)[1..4]), json!(expected), "{what}");
            let mut summary = Vec::new();
            encoding::scan::Scanner::new(pod.to_string().as_bytes()).copy(&SUMMARY, &mut summary);
            assert_eq!(
                cells(&serde_json::from_slice(&summary).unwrap(), 0),
                cells(&pod, 0),
                "{what}"
            );
        }
    }
}
