//! The command `show`: a summary of Deployments, ReplicaSets, pods, nodes and EndpointSlices.

use super::commands::is_ready;
use crate::testbed::Bed;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::Write;

pub fn show(bed: &Bed, out: &mut String) {
    let number = |value: &Value| value.as_i64().unwrap_or(0);
    for deployment in bed.list("apps/deployments") {
        let status = &deployment["status"];
        let conditions: Vec<String> = status["conditions"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|condition| {
                format!(
                    "{}={}({})",
                    condition["type"].as_str().unwrap(),
                    condition["status"].as_str().unwrap(),
                    condition["reason"].as_str().unwrap()
                )
            })
            .collect();
        writeln!(
            out,
            "deployment {} wants={} replicas={} updated={} ready={} available={} unavailable={} revision={} {}",
            deployment["metadata"]["name"].as_str().unwrap(),
            deployment["spec"]["replicas"],
            number(&status["replicas"]),
            number(&status["updatedReplicas"]),
            number(&status["readyReplicas"]),
            number(&status["availableReplicas"]),
            number(&status["unavailableReplicas"]),
            deployment["metadata"]["annotations"]["deployment.kubernetes.io/revision"].as_str().unwrap_or("-"),
            conditions.join(" "),
        )
        .unwrap();
    }
    for set in bed.list("apps/replicasets") {
        let status = &set["status"];
        writeln!(
            out,
            "replicaset {} size={} replicas={} ready={} available={} terminating={} revision={}",
            set["metadata"]["name"].as_str().unwrap(),
            set["spec"]["replicas"],
            number(&status["replicas"]),
            number(&status["readyReplicas"]),
            number(&status["availableReplicas"]),
            number(&status["terminatingReplicas"]),
            set["metadata"]["annotations"]["deployment.kubernetes.io/revision"]
                .as_str()
                .unwrap_or("-"),
        )
        .unwrap();
    }
    let mut pods: BTreeMap<String, usize> = BTreeMap::new();
    for pod in bed.list("pods") {
        let owner = pod["metadata"]["ownerReferences"][0]["name"]
            .as_str()
            .map_or_else(
                || pod["metadata"]["name"].as_str().unwrap().to_owned(),
                |owner| format!("{owner}-*"),
            );
        let state = match (
            pod["metadata"]["deletionTimestamp"].is_string(),
            is_ready(&pod),
        ) {
            (true, _) => "terminating",
            (false, true) => "ready",
            (false, false) => "not ready",
        };
        let node = pod["spec"]["nodeName"].as_str().unwrap_or("-");
        *pods
            .entry(format!("pod {owner} on {node}: {state}"))
            .or_insert(0) += 1;
    }
    for (line, count) in pods {
        writeln!(out, "{line} x{count}").unwrap();
    }
    for node in bed.list("nodes") {
        let taints: Vec<String> = node["spec"]["taints"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|taint| {
                format!(
                    "{}:{}",
                    taint["key"].as_str().unwrap(),
                    taint["effect"].as_str().unwrap()
                )
            })
            .collect();
        let ready = node["status"]["conditions"]
            .as_array()
            .into_iter()
            .flatten()
            .find(|condition| condition["type"] == "Ready")
            .map_or("-", |ready| ready["status"].as_str().unwrap());
        writeln!(
            out,
            "node {} ready={ready} {}",
            node["metadata"]["name"].as_str().unwrap(),
            taints.join(" ")
        )
        .unwrap();
    }
    for slice in bed.list("discovery.k8s.io/endpointslices") {
        let endpoints: Vec<String> = slice["endpoints"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|endpoint| {
                format!(
                    "{}={}",
                    endpoint["addresses"][0].as_str().unwrap(),
                    endpoint["conditions"]["ready"]
                )
            })
            .collect();
        writeln!(
            out,
            "slice of {}: {}",
            slice["metadata"]["labels"]["kubernetes.io/service-name"]
                .as_str()
                .unwrap(),
            endpoints.join(" ")
        )
        .unwrap();
    }
}
