//! Edges by labels, from a selector to what it selects and the other way round.

use eventstore::Key;
use serde::Deserialize;
use serde_json::Value;
use types::json::{entries, items, text};
use types::selector::LabelSelector;
use types::toleration::Toleration;

use super::edge::{Edge, Need, Relation};
use crate::object::Decoded;
use crate::resources::{AUTOSCALERS, BUDGETS, NODES, SERVICES};
use crate::scene::Scene;
use crate::selections;
use crate::stage::Stage;

/// The nodes whose changes are searched for a pod that has none.
const MAX_NODES: usize = 12;

/// An absent selector matches everything.
pub fn matches(selector: &Value, object: &Value) -> bool {
    selector.is_null()
        || LabelSelector::from_object(Some(selector))
            .is_ok_and(|it| it.matches(&object["metadata"]["labels"]))
}

pub fn has_labels(wanted: &Value, object: &Value) -> bool {
    entries(wanted).all(|(label, value)| object["metadata"]["labels"][label] == *value)
}

/// The workloads of a Service or a disruption budget.
pub fn workloads(scene: Scene, object: &Decoded) -> Vec<Decoded> {
    let (selector, is_service) = (&object["spec"]["selector"], object.resource() == SERVICES);
    if selector.is_null() || object["spec"]["type"] == "ExternalName" {
        return Vec::new();
    }
    let labels = if is_service {
        selector
    } else {
        &selector["matchLabels"]
    };
    let test = if is_service { has_labels } else { matches };
    let is_selected = |it: &Decoded| test(selector, it.template());

    let namespace = &object.key().namespace;
    match entries(labels).last() {
        Some((name, value)) => {
            selections::with_label(scene, namespace, (name, text(value)), &is_selected)
        }
        None => scene.workloads(namespace, "", &is_selected),
    }
}

pub fn selected(scene: Scene, object: &Decoded) -> Vec<Edge> {
    let need = if object.resource() == SERVICES {
        Need::TargetPorts
    } else {
        Need::Nothing
    };
    workloads(scene, object)
        .iter()
        .map(|it| {
            Edge::new(Relation::Selects, it.key().clone()).needing(need.clone(), Stage::Status)
        })
        .collect()
}

/// The Services and the disruption budgets of a workload.
pub fn selectors(scene: Scene, workload: &Decoded) -> Vec<Edge> {
    let selects = |it: &Decoded| {
        let test = if it.resource() == SERVICES {
            has_labels
        } else {
            matches
        };
        !it["spec"]["selector"].is_null() && test(&it["spec"]["selector"], workload.template())
    };
    let all = [SERVICES, BUDGETS]
        .into_iter()
        .flat_map(|it| scene.list(it, &workload.key().namespace));
    all.filter(selects)
        .map(|it| Edge::new(Relation::SelectedBy, it.key().clone()))
        .collect()
}

pub fn network_policies(scene: Scene, workload: &Decoded) -> Vec<Edge> {
    crate::policies::of(scene, workload)
        .iter()
        .map(|it| Edge::new(Relation::GovernedBy, it.key().clone()))
        .collect()
}

pub fn autoscalers(scene: Scene, workload: &Decoded) -> Vec<Edge> {
    let all = scene.starting_with(&workload.sibling(AUTOSCALERS, ""), &workload.key().name);
    let own = all.filter(|it| {
        scene.resolve(it, &it["spec"]["scaleTargetRef"]).as_ref() == Some(workload.key())
    });
    own.map(|it| Edge::new(Relation::GovernedBy, it.key().clone()))
        .collect()
}

/// The nodes of its pods and, while one is pending, those that it selects and that keep it off.
pub fn nodes(scene: Scene, workload: &Decoded) -> Vec<Edge> {
    let spec = &workload.template()["spec"];
    let pods = scene.pods(workload);
    let mut nodes = Vec::from_iter(
        pods.iter()
            .rev()
            .take(MAX_NODES)
            .map(|pod| Key::node_object(text(&pod["spec"]["nodeName"]))),
    );
    if nodes.iter().any(|it| it.name.is_empty()) {
        let tolerations = Vec::<Toleration>::deserialize(&spec["tolerations"]).unwrap_or_default();
        let bars = |taint: &Value| {
            !tolerations.iter().any(|it| {
                it.tolerates(
                    text(&taint["key"]),
                    text(&taint["value"]),
                    text(&taint["effect"]),
                )
            })
        };
        let tainted = scene.starting_with(&Key::new(NODES, "", ""), "\"taints\"");
        let mut barred = tainted.filter(|it| {
            has_labels(&spec["nodeSelector"], it) && items(&it["spec"]["taints"]).iter().any(bars)
        });
        nodes.extend(barred.by_ref().take(MAX_NODES).map(|it| it.key().clone()));
        if barred.next().is_some() {
            scene
                .reader
                .miss(&protocol::UnseenReason::Limit, "more tainted nodes");
        }
    }
    nodes
        .into_iter()
        .map(|to| Edge::new(Relation::CouldRunOn, to))
        .collect()
}
