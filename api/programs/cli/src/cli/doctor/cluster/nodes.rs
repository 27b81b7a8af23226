//! The conditions of the Nodes.

use anyhow::Result;
use serde_json::Value;
use types::conditions;
use types::json::text;
use types::node_notices::RANGE_CONFLICT;

use crate::cli::doctor::report::{Check, Row};

const MAX_NAMES: usize = 10;

/// A condition, whether it should hold, the problem and the remedy.
const CONDITIONS: [(&str, bool, &str, &str); 5] = [
    (
        "Ready",
        true,
        "not ready",
        "run 'reckon why node/NAME', and 'reckon doctor' on that machine",
    ),
    (
        "DiskPressure",
        false,
        "low on disk space",
        "free space on the disk of the agent's data directory, or enlarge it",
    ),
    (
        "MemoryPressure",
        false,
        "low on memory",
        "move pods away, or give them memory requests that match their use",
    ),
    (
        "PIDPressure",
        false,
        "low on process ids",
        "find the pod that leaks processes, and lower the agent's --pod-max-pids",
    ),
    (
        "NetworkUnavailable",
        false,
        "without a pod network",
        "check the CNI plugin, or the cloud provider's route controller",
    ),
];

pub fn check(nodes: &Result<Vec<Value>>) -> Vec<Row> {
    let nodes = match nodes {
        Ok(nodes) if nodes.is_empty() => {
            let remedy = "join an agent; 'reckon token create agent' prints a token";
            return vec![Check::Nodes.note("the cluster has no nodes", remedy)];
        }
        Ok(nodes) => nodes,
        Err(error) => return vec![Check::Nodes.skipped(format!("failed to list them: {error}"))],
    };
    let mut rows = Vec::new();
    for (condition, wanted, problem, remedy) in CONDITIONS {
        let is_wrong = |node: &&Value| {
            let mut conditions = node["status"]["conditions"]
                .as_array()
                .into_iter()
                .flatten();
            conditions.any(|it| it["type"] == condition && it["status"] == "True") != wanted
        };
        let names = nodes.iter().filter(is_wrong);
        let mut names = Vec::from_iter(names.map(|node| text(&node["metadata"]["name"])));
        let count = names.len();
        if count > MAX_NAMES {
            names.splice(MAX_NAMES.., ["…"]);
        }
        if count > 0 {
            let message = format!(
                "{problem} ({count} of {}): {}",
                nodes.len(),
                names.join(", ")
            );
            rows.push(Check::Nodes.finding(message, remedy));
        }
    }
    if rows.is_empty() {
        rows.push(Check::Nodes.ok(format!(
            "ready, and under no pressure: {0} of {0}",
            nodes.len()
        )));
    }

    rows.extend(nodes.iter().filter_map(range_conflict).take(MAX_NAMES));
    rows
}

fn range_conflict(node: &Value) -> Option<Row> {
    let condition = conditions::find(&node["status"], RANGE_CONFLICT)?;
    let name = text(&node["metadata"]["name"]);

    Some(Check::Routes.finding(
        format!("{name}: its route to {}", text(&condition["message"])),
        "renumber that network or remove the route, or else create the cluster with another --cluster-cidr or --service-cidr",
    ))
}
