//! The commands of the autoscaler's scripts.
//!
//! | command | does |
//! |---|---|
//! | `hpa new NAME REPLICAS JSON` | a Deployment whose pods request 100m of CPU, and its autoscaler with this patch of a spec: 1 to 20 replicas at 50% |
//! | `hpa start` | rounds, then the bound pods become ready, deleted ones go, and rounds again |
//! | `hpa read SECONDS USAGE …` | advances the time, takes readings and settles. Prints the stored readings and the autoscalers' actions |
//! | `hpa adapter SECONDS JSON` | the same with no usage. JSON has the metrics APIs' `items`, or an error, by metric name. Prints the requests |
//! | `hpa show` | each autoscaler's sizes, conditions and metrics |
//! | `hpa events`, `hpa stored` | the autoscalers' Events; the number of stored readings |
//! | `hpa takeover` | a new leader takes over |
//!
//! Each `USAGE` is for one bound pod in the order of names, and the last for all others. It is `-` for no report, or `CPU[/MEMORY]` for
//! each container, joined by commas.

use super::commands::{self, json_from};
use crate::testbed::{Bed, deployment, merge};
use eventstore::Time;
use reconcilers::autoscaler::{self, Answers, ContainerUsage, PodUsage, Usage};
use serde_json::{Value, json};
use std::fmt::Write;
use types::conditions;
use types::json::{items, text};
use types::quantity::Quantity;

const WINDOW_MS: i64 = 15_000;

pub fn run(bed: &mut Bed, words: &[&str], out: &mut String) {
    match *words {
        ["new", name, replicas, ref patch @ ..] => {
            bed.create(deployment(name, replicas.parse().unwrap(), "img:1"))
                .unwrap();
            let target = json!({"type": "Utilization", "averageUtilization": 50});
            let mut spec = json!({
                "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": name}, "maxReplicas": 20,
                "metrics": [{"type": "Resource", "resource": {"name": "cpu", "target": target}}],
            });
            merge(&mut spec, &json_from(patch));
            let kind = "HorizontalPodAutoscaler";
            let object = json!({"apiVersion": "autoscaling/v2", "kind": kind, "metadata": {"name": name}, "spec": spec});
            bed.create(object).unwrap();
        }
        ["start"] => {
            for command in ["quietly settle", "ready", "gone"] {
                commands::run(bed, command, out);
            }
            for key in bed.pod_keys() {
                let status = &bed.get(&key).unwrap()["status"];
                if status["phase"] == "Running" && status["startTime"].is_null() {
                    bed.patch(&key, &json!({"status": {"startTime": bed.now.to_string()}}));
                }
            }
            commands::run(bed, "quietly settle", out);
        }
        ["read", seconds, ref usages @ ..] => {
            bed.advance(seconds.parse::<i64>().unwrap() * 1000);
            let usage = usage(bed, usages);
            read(bed, &usage, &Answers::new(), out);
        }
        ["adapter", seconds, ref by_name @ ..] => {
            bed.advance(seconds.parse::<i64>().unwrap() * 1000);
            let (by_name, mut answers) = (json_from(by_name), Answers::new());
            for query in autoscaler::queries(&bed.world, &bed.config.kinds) {
                let path = query.segments.join("/");
                writeln!(out, "GET {} {path} {:?}", query.group, query.parameters).unwrap();
                let answer = match &by_name[query.segments.last().unwrap()] {
                    Value::String(error) => Err(error.clone()),
                    items => Ok(json!({"items": items})),
                };
                answers.insert(query, answer);
            }
            read(bed, &Usage::new(), &answers, out);
        }
        ["show"] => {
            for autoscaler in bed.list("autoscaling/horizontalpodautoscalers") {
                show(&autoscaler, out);
            }
        }
        ["events"] => {
            let mut all = String::new();
            commands::run(bed, "events", &mut all);
            let mut own = Vec::from_iter(
                all.lines()
                    .filter(|line| line.contains(" HorizontalPodAutoscaler/")),
            );
            own.sort_unstable();
            own.iter().for_each(|line| writeln!(out, "{line}").unwrap());
        }
        ["stored"] => writeln!(out, "{} stored", bed.world.readings().count()).unwrap(),
        ["takeover"] => bed.configure(|_| {}),
        _ => panic!("no such command: hpa {words:?}"),
    }
}

fn read(bed: &mut Bed, usage: &Usage, answers: &Answers, out: &mut String) {
    for write in autoscaler::collect(&bed.world, &bed.config.kinds, usage, answers, bed.now) {
        let view = bed.state.view();
        let overlay = admission::write::Overlay::new(view.clone());
        assert!(write.expectations.iter().all(|one| overlay.satisfies(one)));
        writeln!(out, "{}", crate::testbed::describe(&write.intent)).unwrap();
        bed.objects(vec![write.change]);
    }
    bed.settle();
    let prefix = format!(
        "{} autoscaling/horizontalpodautoscalers/default/",
        autoscaler::NAME
    );
    for line in std::mem::take(&mut bed.told) {
        if let Some(action) = line
            .strip_prefix(&prefix)
            .filter(|rest| !rest.ends_with(": status"))
        {
            writeln!(out, "  {action}").unwrap();
        }
    }
}

fn usage(bed: &Bed, words: &[&str]) -> Usage {
    let pods = bed.list("pods").into_iter();
    let bound = pods.filter(|pod| pod["spec"]["nodeName"].is_string());
    let words = words.iter().chain(words.last().into_iter().cycle());
    let reported = bound.zip(words).filter(|(_, word)| **word != "-");
    let entry = |(pod, word): (Value, &&str)| {
        let uid = text(&pod["metadata"]["uid"]).parse().unwrap();
        (
            (text(&pod["spec"]["nodeName"]).into(), uid),
            pod_usage(&pod, word, bed.now),
        )
    };
    reported.map(entry).collect()
}

fn pod_usage(pod: &Value, word: &str, time: Time) -> PodUsage {
    let quantity = |text: &str| Quantity::from_json(&json!(text)).unwrap();
    let container = |(spec, usage): (&Value, &str)| {
        let (cpu, memory) = usage.split_once('/').unwrap_or((usage, "0"));
        ContainerUsage {
            name: text(&spec["name"]).to_owned(),
            cpu_nanocores: quantity(cpu).milli_value() as u64 * 1_000_000,
            memory_bytes: quantity(memory).value() as u64,
        }
    };
    let specs = items(&pod["spec"]["containers"]).iter();
    let specs = specs.chain(items(&pod["spec"]["initContainers"]));
    PodUsage {
        time,
        window_ms: WINDOW_MS,
        containers: specs.zip(word.split(',')).map(container).collect(),
    }
}

fn show(autoscaler: &Value, out: &mut String) {
    let (name, status) = (text(&autoscaler["metadata"]["name"]), &autoscaler["status"]);
    let (current, desired) = (&status["currentReplicas"], &status["desiredReplicas"]);
    write!(out, "{name}: current={current} desired={desired}").unwrap();
    for kind in ["AbleToScale", "ScalingActive", "ScalingLimited"] {
        if let Some(found) = conditions::find(status, kind) {
            write!(
                out,
                " {kind}={}({})",
                text(&found["status"]),
                text(&found["reason"])
            )
            .unwrap();
        }
    }
    writeln!(out).unwrap();
    for metric in items(&status["currentMetrics"]) {
        writeln!(out, "  {metric}").unwrap();
    }
}
