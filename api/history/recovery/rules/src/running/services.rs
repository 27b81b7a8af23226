//! Names the workloads whose pods go on running, but lose their traffic because their Service goes back.

use std::collections::BTreeSet;

use eventstore::{Key, Object};
use serde_json::{Value, json};
use types::json::{entries, items, text};

use super::endpoints::{SLICES, service_of};
use super::{LastPod, Note, PODS, Plan, workload_of};

/// Call it once the plan has the kept pods and their EndpointSlices.
pub(super) fn note_interruptions(plan: &mut Plan) {
    let end = plan.end;
    for service in plan.changed("services") {
        let Some(last) = end.get(&service.key) else {
            continue;
        };
        let last_spec = last.to_value()["spec"].take();
        let recovered_spec = service.to_value()["spec"].take();

        let recovered_ports = items(&recovered_spec["ports"]);
        let mut last_ports = items(&last_spec["ports"]).iter();
        let loses_port = !last_ports.all(|port| recovered_ports.contains(port));
        let changes_selector = last_spec["selector"] != recovered_spec["selector"];
        if !loses_port && !changes_selector {
            continue;
        }

        let pods = surviving_pods(plan, &service.key);
        let part = if loses_port {
            "ports"
        } else if has_endpoint(plan, &service, &recovered_spec, &pods) {
            continue;
        } else {
            "selector"
        };

        let behind = pods.iter().filter(|pod| selects(&last_spec, pod));
        let workloads =
            behind.map(|pod| workload_of(&pod.object.key, &pod.value, |it| end.get(it)));
        for workload in BTreeSet::from_iter(workloads) {
            let object = workload.to_string();
            if plan.notes.interrupted.iter().all(|it| it.object != object) {
                let name = &service.key.name;
                let what = format!("its Service {name} gets the {part} of the moment back");
                plan.notes.interrupted.push(Note { object, what });
            }
        }
    }
}

/// The pods of the Service's namespace that are ready at the end, and will be adopted.
fn surviving_pods(plan: &Plan, service: &Key) -> Vec<LastPod> {
    let objects = plan.end.list(PODS, Some(&service.namespace));
    let pods = objects.map(|object| LastPod {
        object: object.clone(),
        value: object.to_value(),
    });
    pods.filter(|pod| pod.is_ready() && pod.stays(plan))
        .collect()
}

fn selects(service_spec: &Value, pod: &LastPod) -> bool {
    let labels = &pod.value["metadata"]["labels"];
    let mut selector = entries(&service_spec["selector"]).peekable();
    selector.peek().is_some() && selector.all(|(name, value)| labels[name] == *value)
}

/// Whether the recovered EndpointSlices lead to one of `pods` that the recovered Service selects.
fn has_endpoint(plan: &Plan, service: &Object, spec: &Value, pods: &[LastPod]) -> bool {
    let selected = pods.iter().filter(|pod| selects(spec, pod));
    let uids = BTreeSet::from_iter(selected.map(|pod| pod.object.uid().to_string()));

    for slice in plan.list_in(SLICES, &service.key.namespace) {
        if service_of(&slice).as_ref() != Some(&service.key) {
            continue;
        }
        for endpoint in items(&slice.to_value()["endpoints"]) {
            let is_ready = endpoint["conditions"]["ready"] != json!(false);
            if is_ready && uids.contains(text(&endpoint["targetRef"]["uid"])) {
                return true;
            }
        }
    }
    false
}
