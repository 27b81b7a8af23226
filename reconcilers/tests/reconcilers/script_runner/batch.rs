//! Commands for Jobs and CronJobs. Pods are chosen by the start of their names, such as `work-` or `work-2-` for an index.
//!
//! | command | does |
//! |---|---|
//! | `job NAME [SPEC]`, `cronjob NAME SPEC` | creates one, with a small template unless the spec has its own |
//! | `exit CODE PREFIX [N]` | the container of that many unfinished pods (all) exits; a deleted pod then leaves its node |
//! | `failover` | another server becomes the leader |
//! | `jobs` | shows CronJobs, Jobs and their pods |
//! | `reported KIND` | shows the Events about this kind, without generated suffixes |

use super::commands::{json_from, refused};
use crate::testbed::{Bed, merge};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write;
use types::deletion::DeleteOptions;
use types::json::{entries, items, text};
use types::write::Operation;

pub fn run(bed: &mut Bed, words: &[&str], out: &mut String) {
    let container = json!({"name": "main", "image": "img:1"});
    let job = json!({"template": {"spec": {"restartPolicy": "Never", "containers": [container]}}});
    let mut create = |kind: &str, name: &str, mut spec: Value, patch: &[&str]| {
        merge(&mut spec, &json_from(patch));
        let object = json!({"apiVersion": "batch/v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
        refused(bed.create(object).map(drop), out);
    };
    match *words {
        ["job", name, ref spec @ ..] => create("Job", name, job, spec),
        ["cronjob", name, ref spec @ ..] => {
            create("CronJob", name, json!({"jobTemplate": {"spec": job}}), spec);
        }
        ["exit", code, prefix] => exit(bed, code.parse().unwrap(), prefix, usize::MAX),
        ["exit", code, prefix, count] => {
            exit(bed, code.parse().unwrap(), prefix, count.parse().unwrap());
        }
        ["failover"] => bed.configure(|_| {}),
        ["jobs"] => show(bed, out),
        ["reported", kind] => reported(bed, kind, out),
        _ => panic!("no such command: {words:?}"),
    }
}

fn exit(bed: &mut Bed, code: i64, prefix: &str, count: usize) {
    let pods = bed.pod_keys().into_iter();
    let pods = pods.map(|key| (bed.get(&key).unwrap(), key));
    let unfinished = pods.filter(|(pod, key)| {
        key.name.starts_with(prefix)
            && matches!(text(&pod["status"]["phase"]), "Pending" | "Running")
    });
    let chosen = Vec::from_iter(unfinished.take(count));
    assert!(!chosen.is_empty(), "no unfinished pod starts with {prefix}");
    for (mut pod, key) in chosen {
        let terminated = json!({"exitCode": code, "finishedAt": bed.now.to_string()});
        let status = json!({
            "phase": if code == 0 { "Succeeded" } else { "Failed" },
            "containerStatuses": [{"name": "main", "image": "img:1", "state": {"terminated": terminated}}],
        });
        merge(&mut pod["status"], &status);
        let is_deleted = pod["metadata"]["deletionTimestamp"].is_string();
        bed.write(&key, Operation::Status(pod)).unwrap();
        if is_deleted {
            let gone = Operation::Delete(DeleteOptions::immediately());
            bed.write(&key, gone).unwrap();
        }
    }
}

fn show(bed: &Bed, out: &mut String) {
    for (label, resource) in [("cronjob", "batch/cronjobs"), ("job", "batch/jobs")] {
        for object in bed.list(resource) {
            write!(out, "{label} {}", text(&object["metadata"]["name"])).unwrap();
            for (field, value) in entries(&object["status"]) {
                match (field.as_str(), value) {
                    ("conditions", _) => {}
                    (_, Value::Array(list)) => {
                        let names = Vec::from_iter(list.iter().map(|entry| text(&entry["name"])));
                        write!(out, " {field}={}", names.join(",")).unwrap();
                    }
                    (_, Value::String(text)) => write!(out, " {field}={text}").unwrap(),
                    _ if *value == 0 || *value == json!({}) => {}
                    _ => write!(out, " {field}={value}").unwrap(),
                }
            }
            out.push('\n');
            for condition in items(&object["status"]["conditions"]) {
                let [name, status, reason, message] =
                    ["type", "status", "reason", "message"].map(|field| text(&condition[field]));
                writeln!(out, "  {name}={status} {reason}: {}", masked(message)).unwrap();
            }
        }
    }
    let mut pods: BTreeMap<String, usize> = BTreeMap::new();
    for pod in bed.list("pods") {
        let metadata = &pod["metadata"];
        let mut line = format!(
            "{} {}",
            masked(text(&metadata["name"])),
            text(&pod["status"]["phase"])
        );
        for (field, word) in [
            ("finalizers", " tracked"),
            ("deletionTimestamp", " terminating"),
        ] {
            line += if metadata[field].is_null() { "" } else { word };
        }
        for (name, value) in entries(&metadata["annotations"]) {
            if let Some(name) = name.strip_prefix("batch.kubernetes.io/job-index-") {
                write!(line, " {name}={}", text(value)).unwrap();
            }
        }
        *pods.entry(line).or_default() += 1;
    }
    for (line, count) in pods {
        writeln!(out, "pod {line} x{count}").unwrap();
    }
}

fn reported(bed: &Bed, kind: &str, out: &mut String) {
    let mut lines: BTreeMap<String, i64> = BTreeMap::new();
    for event in bed.list("events") {
        let about = &event["involvedObject"];
        if about["kind"] == kind {
            let [severity, reason, message] =
                ["type", "reason", "message"].map(|field| text(&event[field]));
            let line = format!(
                "{}: {severity} {reason} {}",
                text(&about["name"]),
                masked(message)
            );
            *lines.entry(line).or_default() += event["count"].as_i64().unwrap();
        }
    }
    for (line, count) in lines {
        writeln!(out, "{line} (x{count})").unwrap();
    }
}

/// `work-x7k2p` becomes `work-*`.
fn masked(message: &str) -> String {
    let mask = |word: &str| match word.trim_end_matches(',').rsplit_once('-') {
        Some((prefix, suffix)) if suffix.len() == 5 => format!("{prefix}-*"),
        _ => word.to_owned(),
    };
    Vec::from_iter(message.split(' ').map(mask)).join(" ")
}
