//! Builds NodeMetrics, PodMetrics and their table from usage reports and the objects that they are about.

use agent_protocol::proto::{ContainerUsage, Usage};
use eventstore::{Key, Object, Time, View};
use kinds::table::{self, IncludeObject};
use serde::Deserialize;
use serde_json::{Value, json};
use types::json::items;
use types::quantity::Quantity;

/// The part of a Node or a Pod that is needed here.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Subject {
    pub metadata: Metadata,
    pub spec: Spec,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Metadata {
    pub labels: Value,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Spec {
    pub node_name: String,
}

type Selects<'a> = &'a dyn Fn(&Key, &Subject) -> bool;

impl Subject {
    pub fn read(object: &Object) -> Option<Self> {
        serde_json::from_slice(&object.bytes).ok()
    }
}

/// In the order of the reports.
pub(super) fn nodes(view: &View, reports: &[Usage], selects: Selects, now: Time) -> Vec<Value> {
    let node = |report: &Usage| {
        let key = Key::new("nodes", "", report.node_name.as_str());
        let subject = Subject::read(view.get(&key)?).filter(|subject| selects(&key, subject))?;
        let mut metrics = head("NodeMetrics", &key, subject, report, now);
        metrics["usage"] = usage(report.cpu_nanocores, report.memory_bytes);
        Some(metrics)
    };
    reports.iter().filter_map(node).collect()
}

/// In the order of namespace and name. A report counts only for pods that are bound to its node.
pub(super) fn pods(view: &View, reports: &[Usage], selects: Selects, now: Time) -> Vec<Value> {
    let container = |one: &ContainerUsage| json!({"name": one.name, "usage": usage(one.cpu_nanocores, one.memory_bytes)});
    let mut found = std::collections::BTreeMap::new();
    for report in reports {
        for pod in &report.pods {
            let key = Key::new("pods", pod.namespace.as_str(), pod.name.as_str());
            let object = view
                .get(&key)
                .filter(|object| pod.uid.parse() == Ok(object.uid()) || mirrors(object, &pod.uid));
            if let Some(subject) = object.and_then(|object| Subject::read(object))
                && subject.spec.node_name == report.node_name
                && selects(&key, &subject)
            {
                let mut metrics = head("PodMetrics", &key, subject, report, now);
                metrics["containers"] = pod.containers.iter().map(container).collect();
                found.insert(key, metrics);
            }
        }
    }
    found.into_values().collect()
}

/// A node reports a static pod under its own uid.
fn mirrors(pod: &Object, uid: &str) -> bool {
    pod.to_value()["metadata"]["annotations"][types::pod::MIRROR_ANNOTATION] == uid
}

fn head(kind: &str, key: &Key, subject: Subject, report: &Usage, now: Time) -> Value {
    let mut metadata = json!({"name": &*key.name});
    if !key.namespace.is_empty() {
        metadata["namespace"] = json!(&*key.namespace);
    }
    metadata["creationTimestamp"] = json!(now.to_string());
    if !subject.metadata.labels.is_null() {
        metadata["labels"] = subject.metadata.labels;
    }
    json!({
        "kind": kind, "apiVersion": null, "metadata": metadata,
        "timestamp": Time::from_ms(report.time_ms).to_string(),
        "window": format!("{}s", f64::from(report.window_ms) / 1000.0),
    })
}

fn usage(cpu_nanocores: u64, memory_bytes: u64) -> Value {
    let cpu =
        Quantity::from_json(&json!(format!("{cpu_nanocores}n"))).unwrap_or_else(Quantity::zero);
    let memory = Quantity::bytes(i64::try_from(memory_bytes).unwrap_or(i64::MAX));
    json!({"cpu": cpu.to_string(), "memory": memory.to_string()})
}

/// With metrics-server's columns. A pod's row has the sum of its containers.
pub(super) fn table(all: &[Value], include: IncludeObject) -> Value {
    let row = |metrics: &Value| {
        let total = |resource: &str| {
            let parts = std::iter::once(metrics).chain(items(&metrics["containers"]));
            let amounts = parts.filter_map(|part| Quantity::from_json(&part["usage"][resource]));
            let total = amounts.reduce(|sum, amount| sum.add(&amount));
            total.unwrap_or_else(Quantity::zero).to_string()
        };
        let object = match include {
            IncludeObject::None => Value::Null,
            IncludeObject::Metadata => table::partial(metrics),
            IncludeObject::Object => metrics.clone(),
        };
        json!({"cells": [metrics["metadata"]["name"], total("cpu"), total("memory"), metrics["window"]], "object": object})
    };
    let columns = [
        ("Name", "name", "Name of the resource"),
        ("cpu", "quantity", ""),
        ("memory", "quantity", ""),
        ("Window", "duration", ""),
    ];
    let columns = columns.map(|(name, format, description)| {
        json!({"name": name, "type": "string", "format": format, "description": description, "priority": 0})
    });
    let mut table = json!({"kind": "Table", "apiVersion": "meta.k8s.io/v1", "metadata": {}, "columnDefinitions": columns});
    table["rows"] = all.iter().map(row).collect();
    table
}
