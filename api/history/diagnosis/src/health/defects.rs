//! The edges of an object that do not resolve, or no longer do.

use eventstore::Key;
use protocol::Health;
use serde_json::Value;
use types::json::{entries, items, text, values_at};

use super::connections;
use super::fault::Defect;
use crate::graph::{self, Edge, Need, Relation};
use crate::object::{Decoded, containers};
use crate::reader::Reader;
use crate::resources::{CLAIMS, NODES, PODS, SECRETS, has_pod_spec};
use crate::scene::Scene;
use crate::stage::{Stage, Stages};
use crate::status;

pub fn of(scene: Scene, object: &Decoded, stages: Stages) -> Vec<Defect> {
    if object.resource() == NODES {
        return Vec::from_iter(taints(object));
    }
    if status::is_at_rest(object) || object.stored.is_terminating() {
        return Vec::new();
    }
    let mut needs = graph::needs(scene, object, stages);
    // A pod is admitted once.
    needs.retain(|it| object.resource() != PODS || it.stage != Stage::Admission);
    let defect = |edge: &Edge| {
        let Some(which) = unmet(scene, object, edge) else {
            return expired(scene, object, edge);
        };
        Some(Defect {
            target: Some(edge.to.clone()),
            is_doubtful: edge.relation == Relation::Calls || edge.need == Need::TargetPorts,
            ..Defect::new(edge.stage, describe(scene, object, edge, &which))
        })
    };
    needs.iter().filter_map(defect).collect()
}

/// Also of the stages at which the object does not fail. What the caller may not see of those is no gap in the answer.
pub fn of_all_stages(scene: Scene, object: &Decoded) -> Vec<Defect> {
    let reader = Reader::new(scene.reader.records);
    of(scene.read_by(&reader), object, Stage::ALL)
}

/// The Services that a client names only by a bare word, and cannot reach. Such a word may be no address at all, so these count only
/// when a failing client is diagnosed.
pub fn of_bare_names(scene: Scene, client: &Decoded) -> Vec<Defect> {
    let mut edges = graph::edges(scene, client, &[Stage::Connection]);
    edges.retain(|it| it.stage == Stage::Connection && it.need == Need::Nothing);

    let defect = |edge: Edge| {
        let edge = edge.needing(Need::Port(Value::Null), Stage::Connection);
        let which = unmet(scene, client, &edge)?;
        Some(Defect {
            target: Some(edge.to.clone()),
            is_doubtful: true,
            ..Defect::new(edge.stage, describe(scene, client, &edge, &which))
        })
    };
    edges.into_iter().filter_map(defect).collect()
}

/// Those of an object's defects in which it needs an object, a key or a Service's port that does not exist. It may be at rest.
pub fn missing(scene: Scene, object: &Decoded) -> Vec<Defect> {
    let mut found = Vec::new();
    for edge in graph::needs(scene, object, Stage::ALL) {
        let is_admitted = object.resource() == PODS && edge.stage == Stage::Admission;
        if is_admitted || edge.need == Need::Continuity || edge.relation == Relation::Calls {
            continue;
        }

        let is_about_existence =
            scene.lacks(&edge.to) || matches!(edge.need, Need::Existence | Need::Port(_));
        if is_about_existence && let Some(which) = unmet(scene, object, &edge) {
            found.push(Defect {
                target: Some(edge.to.clone()),
                ..Defect::new(edge.stage, describe(scene, object, &edge, &which))
            });
        }
    }
    found
}

fn expired(scene: Scene, holder: &Decoded, edge: &Edge) -> Option<Defect> {
    let secret = (edge.to.resource == SECRETS).then(|| scene.get(&edge.to))??;
    let end = (secret["type"] == "kubernetes.io/tls")
        .then(|| scene.reader.records.certificate_end(&secret.stored))??;
    let which = format!("has a certificate that expired at {end}");
    (end < scene.time).then(|| Defect {
        target: Some(edge.to.clone()),
        since: Some(end),
        ..Defect::new(Stage::Status, describe(scene, holder, edge, &which))
    })
}

fn describe(scene: Scene, holder: &Decoded, edge: &Edge, which: &str) -> String {
    let to = &edge.to;
    let kind = scene
        .reader
        .records
        .catalog()
        .by_resource(&to.resource)
        .map_or(&*to.resource, |it| &it.kind);
    let place = if to.namespace.is_empty() || to.namespace == holder.key().namespace {
        String::new()
    } else {
        format!("{}/", to.namespace)
    };
    format!(
        "it {} the {kind} {place}{}, which {which}",
        edge.relation.text(),
        to.name
    )
}

/// Follows "the target, which".
fn unmet(scene: Scene, holder: &Decoded, edge: &Edge) -> Option<String> {
    let to = &edge.to;
    match (scene.get(to), &edge.need) {
        (None, Need::Continuity) => {
            (scene.lacks(to) && was_there(scene, holder, to)).then(|| "no longer exists".to_owned())
        }
        (Some(_), Need::Continuity) => None,
        (None, _) => scene.lacks(to).then(|| "does not exist".to_owned()),
        (Some(claim), _) if to.resource == CLAIMS && claim.stored.is_terminating() => {
            Some("is being deleted".to_owned())
        }
        (Some(target), Need::Nothing | Need::Existence) => missing_key(scene, &target, &edge.keys),
        (Some(service), Need::Port(port)) => connections::obstacle(scene, holder, &service, port),
        (Some(_), Need::Endpoint) => is_down(scene, to).then(|| "has no ready endpoint".to_owned()),
        (Some(_), Need::Backend(service)) => is_down(scene, service)
            .then(|| format!("fails closed, and {service} has no ready endpoint")),
        (Some(workload), Need::TargetPorts) => undeclared_port(holder, &workload),
        (Some(workload), Need::Requests) => missing_request(scene, holder, &workload),
    }
}

/// Whether the holder has named the target while that existed. In a sandbox, history still has the target.
fn was_there(scene: Scene, holder: &Decoded, target: &Key) -> bool {
    let Some(last) = scene.reader.changes(target, 0, scene.at).next() else {
        return false;
    };
    let then = scene.earlier(last.event.first - 1);
    let earlier = || then.get(holder.key());
    last.is_alive() || earlier().is_some_and(|it| it.mentions(&format!("\"{}\"", target.name)))
}

fn is_down(scene: Scene, service: &Key) -> bool {
    scene.lacks(service)
        || scene
            .get(service)
            .and_then(|it| super::symptom(scene, &it))
            .is_some_and(|(health, _)| health == Health::Down)
}

fn missing_key(scene: Scene, target: &Decoded, wanted: &[String]) -> Option<String> {
    let present = match target.resource() {
        _ if wanted.is_empty() => return None,
        SECRETS => scene.reader.records.secret_keys(&target.stored)?,
        _ => entries(&target["data"])
            .chain(entries(&target["binaryData"]))
            .map(|(key, _)| key.clone())
            .collect(),
    };
    wanted
        .iter()
        .find(|it| !present.contains(it))
        .map(|key| format!("has no key {key}"))
}

/// A program can listen on a port that it does not declare, so this needs a declared port that the Service leaves unused.
fn undeclared_port(service: &Value, workload: &Decoded) -> Option<String> {
    let declared =
        Vec::from_iter(containers(workload.template()).flat_map(|it| items(&it["ports"])));
    let targets = values_at(service, "spec.ports.targetPort");
    let serves =
        |port: &Value, target: &Value| port["containerPort"] == *target || port["name"] == *target;
    let missing = targets
        .iter()
        .find(|target| !declared.iter().any(|port| serves(port, target)))?;
    let has_unused = declared
        .iter()
        .any(|port| !targets.iter().any(|target| serves(port, target)));
    (has_unused || missing.is_string())
        .then(|| format!("does not declare the target port {missing}"))
}

/// By its newest pod, because admission may add requests.
fn missing_request(scene: Scene, autoscaler: &Value, workload: &Decoded) -> Option<String> {
    let pod = has_pod_spec(workload.resource()).then(|| scene.pods(workload).pop())??;
    let metrics = ["spec.metrics.resource", "spec.metrics.containerResource"]
        .into_iter()
        .flat_map(|path| values_at(autoscaler, path));
    metrics
        .filter(|it| it["target"]["type"] == "Utilization")
        .find_map(|metric| {
            let name = text(&metric["name"]);
            let lacks = |it: &Value| {
                ["requests", "limits"]
                    .iter()
                    .all(|list| it["resources"][list][name].is_null())
            };
            let mut measured = items(&pod["spec"]["containers"]).iter().filter(|it| {
                metric
                    .get("container")
                    .is_none_or(|only| *only == it["name"])
            });
            let container = measured.find(|it| lacks(it) && lacks(&pod["spec"]))?;
            Some(format!(
                "requests no {name} for its container {}",
                text(&container["name"])
            ))
        })
}

fn taints(node: &Value) -> Option<Defect> {
    let taints = items(&node["spec"]["taints"]).iter().filter(|it| {
        it["effect"] != "PreferNoSchedule" && !text(&it["key"]).starts_with("node.kubernetes.io/")
    });
    let taints =
        Vec::from_iter(taints.map(|it| format!("{}:{}", text(&it["key"]), text(&it["effect"]))))
            .join(", ");
    (!taints.is_empty()).then(|| Defect {
        is_doubtful: true,
        ..Defect::new(Stage::Status, format!("the node has the taints {taints}"))
    })
}
