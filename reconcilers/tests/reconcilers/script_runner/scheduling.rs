//! The commands of the scheduler's scripts, which all start with `scheduler`. `JSON` is a merge patch of the new object.
//!
//! | command | does |
//! |---|---|
//! | `node NAME cpu [JSON]` | a ready Node with 8Gi of memory |
//! | `pod NAME[,NAME…] cpu [priority=N] [on=NODE] [LABEL=VALUE …] [JSON]` | pods; the label `app` is the name up to a dash |
//! | `configure JSON` | creates or replaces the KubeSchedulerConfiguration through the write path; a refusal is printed |
//! | `pods` | prints each pod's node, or its nomination and why it waits |
//! | `scores POD` | prints the scores that a pending pod would give the nodes |

use super::commands::{json_from, refused};
use crate::testbed::{Bed, merge, node, pod};
use eventstore::Key;
use kinds::resources::scheduling::configuration::definition;
use reconcilers::scheduler::Scheduler;
use serde_json::{Value, json};
use std::fmt::Write;
use types::conditions;
use types::definition::{DEFINITIONS, name_of};
use types::json::text;
use types::scheduler_config::{OBJECT_NAME, RESOURCE};
use types::write::Operation;

pub fn run(bed: &mut Bed, words: &[&str], out: &mut String) {
    match *words {
        ["node", name, cpu, ref patch @ ..] => {
            let mut object = node(name, cpu);
            merge(&mut object, &json_from(patch));
            bed.put(&Key::new("nodes", "", name), &object);
        }
        ["pod", names, cpu, ref rest @ ..] => {
            for name in names.split(',') {
                put_pod(bed, name, cpu, rest);
            }
        }
        ["configure", ref fields @ ..] => refused(configure(bed, &json_from(fields)), out),
        ["pods"] => print_pods(bed, out),
        ["scores", name] => print_scores(bed, name, out),
        _ => panic!("no such command: scheduler {}", words.join(" ")),
    }
}

fn put_pod(bed: &mut Bed, name: &str, cpu: &str, rest: &[&str]) {
    let json_start = rest.iter().position(|word| word.starts_with('{'));
    let (options, patch) = rest.split_at(json_start.unwrap_or(rest.len()));
    let mut object = pod(name, &json!({ "app": name.split('-').next() }), cpu);
    for option in options {
        match option.split_once('=').unwrap() {
            ("priority", value) => object["spec"]["priority"] = value.parse().unwrap(),
            ("on", node) => object["spec"]["nodeName"] = json!(node),
            (label, value) => object["metadata"]["labels"][label] = json!(value),
        }
    }
    merge(&mut object, &json_from(patch));
    let key = Key::new("pods", text(&object["metadata"]["namespace"]), name);
    bed.put(&key, &object);
}

fn configure(bed: &mut Bed, fields: &Value) -> Result<(), String> {
    if (bed.get(&Key::new(DEFINITIONS, "", name_of(RESOURCE).unwrap()))).is_none() {
        bed.create(definition())?;
        bed.settle();
    }
    let key = Key::new(RESOURCE, "", OBJECT_NAME);
    let mut object = json!({
        "apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration", "metadata": {"name": OBJECT_NAME},
    });
    merge(&mut object, fields);
    let Some(stored) = bed.get(&key) else {
        return bed.write(&key, Operation::Create(object));
    };
    object["metadata"] = stored["metadata"].clone();
    bed.write(&key, Operation::Update(object))
}

fn print_pods(bed: &Bed, out: &mut String) {
    for pod in bed.list("pods") {
        let scheduled = conditions::find(&pod["status"], "PodScheduled");
        let mut parts = vec![pod["spec"]["nodeName"].as_str().unwrap_or("-").to_owned()];
        if pod["metadata"]["deletionTimestamp"].is_string() {
            parts.push("terminating".to_owned());
        }
        let nominated = pod["status"]["nominatedNodeName"].as_str();
        parts.extend(nominated.map(|node| format!("(nominated for {node})")));
        parts.extend(scheduled.and_then(|it| it["message"].as_str().map(str::to_owned)));
        let name = text(&pod["metadata"]["name"]);
        writeln!(out, "{name}: {}", parts.join(" ")).unwrap();
    }
}

fn print_scores(bed: &Bed, name: &str, out: &mut String) {
    let key = Key::new("pods", "default", name);
    let trace = Scheduler::default().trace_pending(&bed.world, &key, bed.now);
    let mut trace = trace.unwrap();
    trace.candidates.sort_by(|a, b| a.node.cmp(&b.node));
    for (column, (plugin, weight)) in trace.weights.iter().enumerate() {
        let nodes = trace.candidates.iter();
        if nodes.clone().any(|node| node.scores[column] > 0) {
            let scores = nodes.map(|node| format!("{}={}", node.node, node.scores[column]));
            let scores = Vec::from_iter(scores).join(" ");
            writeln!(out, "{plugin} x{weight}: {scores}").unwrap();
        }
    }
}
