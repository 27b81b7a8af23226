//! Diagnoses a pod: whether its node, the scheduler or one of its containers is at fault.

use super::case::{Case, Rank, Template, existence};
use super::onset::{self, Onset};
use super::scene::{Checked, Decoded};
use super::{claim, container, node};
use crate::health::rules::{self, CLAIMS, NODES, PODS, holds, report};
use eventstore::Key;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::conditions;
use types::json::{entries, items, text};
use types::pod::references;
use types::toleration::Toleration;

/// Nodes whose changes are searched for a pod that has none.
const MAX_NODES: usize = 12;

pub(super) fn diagnose(case: &mut Case, pod: &Decoded) -> Checked<()> {
    case.diagnosis.symptom = symptom(pod);
    if case.diagnosis.symptom.is_none() {
        return case.open(pod).map(drop);
    }
    examine(case, pod).map(drop)
}

pub(super) fn symptom(pod: &Decoded) -> Option<String> {
    let restarted = match onset::restarts(&pod.value) {
        0 => None,
        1 => Some("the pod has restarted once".to_owned()),
        count => Some(format!("the pod has restarted {count} times")),
    };
    rules::symptom(PODS, &pod.value)
        .map(|(_, symptom)| symptom)
        .or(restarted)
}

/// Returns the onsets of the pod's symptom, and of its workload's.
pub(super) fn examine(case: &mut Case, pod: &Decoded) -> Checked<(Onset, Onset)> {
    let (at, past) = (case.scene.at, onset::of_pod(&case.scene, pod)?);
    let owners = case.scene.owners(pod, at)?;
    case.diagnosis.pod = Some(pod.key().into());
    if case.diagnosis.since.is_none() {
        case.begins(&past.onset);
    }
    let mut of_workload = Onset::default();
    if let Some(good) = &past.onset.good {
        case.tested = Some(onset::start_of_run(
            &case.scene,
            pod.key(),
            good.event.last,
        )?);
    } else if let Some(workload) = owners.last() {
        // A long crash loop has more versions than are read.
        case.scene
            .is_partial
            .set(case.scene.is_partial.get() || past.created.is_none());
        let by_time = || {
            case.scene
                .store
                .revision_at(pod.stored.stamps.created)
                .ok()
                .flatten()
        };
        of_workload = case.find_tested(
            workload,
            past.created.or_else(by_time).unwrap_or(at).min(at),
        )?;
    }
    let template = Template {
        key: owners.last().unwrap_or(pod).key().clone(),
        to: past.created.filter(|_| !owners.is_empty()).unwrap_or(at),
        copy: owners
            .first()
            .filter(|_| owners.len() > 1)
            .map(|owner| owner.value.clone()),
    };
    let (status, node_name) = (&pod.value["status"], text(&pod.value["spec"]["nodeName"]));
    // Most users may not read nodes, and most faults are not a node's.
    let node = case
        .scene
        .viewer
        .sees_nodes()
        .then(|| case.scene.get(&Key::node_object(node_name), at))
        .transpose()?
        .flatten();
    if node_name.is_empty() {
        unscheduled(case, pod, &template)?;
    } else if let Some(node) = node.filter(|node| {
        holds(&node.value["status"], "Ready").is_none() && status["phase"] != "Failed"
    }) {
        case.diagnosis.reason = Some(format!("its node {node_name} is not ready"));
        node::examine_loss(case, &node, Rank::Named)?;
    } else if status["reason"].is_string() {
        case.diagnosis.reason = Some(report(status));
    } else if pod.stored.is_terminating() && past.first_exit.is_none() {
        case.diagnosis.reason = Some("it is being deleted".to_owned());
        case.follow(pod.key(), &existence, Rank::Named, "it deleted the pod")?;
    } else {
        if let Some(owner) = owners.first() {
            credit_siblings(case, owner, pod)?;
        }
        container::examine(case, pod, &past, &template)?;
    }
    Ok((past.onset, of_workload))
}

/// Another pod of the same template that has run for long proves the changes before its start.
fn credit_siblings(case: &mut Case, owner: &Decoded, pod: &Decoded) -> Checked<()> {
    let scene = &case.scene;
    let template =
        |pod: &Decoded| pod.value["metadata"]["labels"]["controller-revision-hash"].clone();
    let has_lasted = |other: &Decoded| {
        onset::restarts(&other.value) == 0
            && onset::started(&other.value)
                .is_some_and(|start| scene.time.since_ms(start) >= onset::RECOVERY_MS)
    };
    if let Some(sibling) = onset::working_pods(scene, owner, scene.at)?
        .iter()
        .rfind(|other| has_lasted(other) && template(other) == template(pod))
    {
        case.tested = case
            .tested
            .max(Some(onset::start_of_run(scene, sibling.key(), scene.at)?));
    }
    Ok(())
}

fn unscheduled(case: &mut Case, pod: &Decoded, template: &Template) -> Checked<()> {
    let message = conditions::find(&pod.value["status"], "PodScheduled")
        .map_or("it has no node yet".to_owned(), report);
    case.diagnosis.reason = Some(message.clone());
    if message.to_lowercase().contains("persistentvolume") {
        for (reference, _) in references::all(&pod.value, &pod.key().name)
            .iter()
            .filter(|(it, _)| it.resource == CLAIMS)
        {
            claim::examine(case, &pod.sibling(CLAIMS, &reference.name))?;
        }
    }
    let spec = &pod.value["spec"];
    let mut nodes = BTreeSet::from_iter(
        case.working
            .iter()
            .map(|pod| Key::node_object(text(&pod.value["spec"]["nodeName"]))),
    );
    // The scheduler's message counts nodes without naming them. Only of one that ran a pod with the same needs is it known that it would fit.
    let differs = |other: &Decoded| needs(&other.value["spec"]) != needs(spec);
    let rank = if case.working.iter().all(differs) {
        Rank::Related
    } else {
        Rank::Named
    };
    if nodes.is_empty() {
        let all = case.scene.list(&Key::new(NODES, "", ""), case.scene.at)?;
        nodes.extend(
            all.iter()
                .filter(|node| {
                    selects(spec, &node.value) && !barriers(spec, &node.value).is_empty()
                })
                .map(|node| node.key().clone()),
        );
    }
    let is_usable =
        |node: &Value| !node.is_null() && selects(spec, node) && barriers(spec, node).is_empty();
    let mut unusable = Vec::new();
    for key in nodes {
        let node = case.scene.get(&key, case.scene.at)?;
        unusable.extend(
            node.as_ref()
                .is_none_or(|node| !is_usable(&node.value))
                .then_some((key, node)),
        );
    }
    for (key, node) in unusable.into_iter().take(MAX_NODES) {
        match node.filter(|node| holds(&node.value["status"], "Ready").is_none()) {
            Some(node) => node::examine_loss(case, &node, rank)?,
            None => drop(case.follow(
                &key,
                &|node| is_usable(node).into(),
                rank,
                "it keeps the pod off this node",
            )?),
        }
    }
    let placement = |spec: &Value| json!([needs(spec), spec["volumes"]]);
    template.follow(
        case,
        &placement,
        Rank::Related,
        "it changed what the pod needs of a node",
    )?;
    case.follow(
        &template.key,
        &|object| object["spec"]["replicas"].clone(),
        Rank::Related,
        "it set the number of pods",
    )
    .map(drop)
}

/// What a pod needs of a node, apart from its volumes, which differ between the pods of one template.
fn needs(spec: &Value) -> Value {
    let fields = [
        "nodeSelector",
        "affinity",
        "tolerations",
        "topologySpreadConstraints",
        "schedulerName",
        "schedulingGates",
    ];
    let containers = items(&spec["containers"]).iter();
    let resources = Vec::from_iter(containers.map(|container| &container["resources"]));
    json!([fields.map(|field| &spec[field]), resources])
}

fn selects(spec: &Value, node: &Value) -> bool {
    entries(&spec["nodeSelector"]).all(|(label, value)| node["metadata"]["labels"][label] == *value)
}

/// The keys of the node's taints that keep a new pod off it. A cordon counts from the moment of the request.
fn barriers<'a>(spec: &Value, node: &'a Value) -> Vec<&'a str> {
    let tolerations = Vec::<Toleration>::deserialize(&spec["tolerations"]).unwrap_or_default();
    let taints = items(&node["spec"]["taints"])
        .iter()
        .map(|taint| ["key", "value", "effect"].map(|field| text(&taint[field])));
    let cordon = (node["spec"]["unschedulable"] == true).then_some([
        "node.kubernetes.io/unschedulable",
        "",
        "NoSchedule",
    ]);
    let bars = |[key, value, effect]: &[&str; 3]| {
        *effect != "PreferNoSchedule"
            && !tolerations
                .iter()
                .any(|it| it.tolerates(key, value, effect))
    };
    taints
        .chain(cordon)
        .filter(bars)
        .map(|[key, ..]| key)
        .collect()
}
