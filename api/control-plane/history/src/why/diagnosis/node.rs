//! Diagnoses a node: its loss, a condition, a cordon or a taint.

use super::case::{Case, Rank};
use super::scene::{Checked, Decoded};
use crate::health::rules::{holds, report};
use crate::why::eviction::lost_session;
use protocol::Point;
use serde_json::Value;
use types::json::{items, text};

pub(super) fn diagnose(case: &mut Case, node: &Decoded) -> Checked<()> {
    let status = &node.value["status"];
    case.open(node)?;
    let is_fault =
        |condition: &&Value| (condition["type"] == "Ready") != (condition["status"] == "True");
    case.diagnosis.reason = items(&status["conditions"])
        .iter()
        .rfind(is_fault)
        .filter(|_| case.diagnosis.symptom.is_some())
        .map(report);
    if holds(status, "Ready").is_none() {
        return examine_loss(case, node, Rank::Named);
    }
    if node.value["spec"]["unschedulable"] == true {
        case.follow(
            node.key(),
            &|node| node["spec"]["unschedulable"].clone(),
            Rank::Named,
            "it cordoned the node",
        )?;
    }
    let own = taints(&node.value);
    // A node that has joined with its taints is meant to have them.
    let added = |before: &Value, _: &Value| own.iter().any(|taint| !taints(before).contains(taint));
    if case.diagnosis.symptom.is_none()
        && !own.is_empty()
        && let Some(edit) = case
            .find(node.key(), case.scene.at, &added)?
            .filter(|edit| !edit.before.is_null())
    {
        case.diagnosis.symptom = Some(format!("the node has the taints {}", own.join(", ")));
        case.diagnosis.since = Some(Point {
            revision: edit.event.last,
            time: edit.event.time.milli(),
        });
        case.diagnosis.last_outage = None;
        case.add(
            edit,
            &|node| node["spec"]["taints"].clone(),
            Rank::Named,
            "it tainted the node",
        );
    }
    Ok(())
}

fn taints(node: &Value) -> Vec<String> {
    let taints = items(&node["spec"]["taints"])
        .iter()
        .filter(|taint| taint["effect"] != "PreferNoSchedule");
    taints
        .map(|taint| format!("{}:{}", text(&taint["key"]), text(&taint["effect"])))
        .collect()
}

/// Adds the event by which a node stopped being ready: the loss of its agent's session, or else the change of its status.
pub(super) fn examine_loss(case: &mut Case, node: &Decoded, rank: Rank) -> Checked<()> {
    let (scene, name, mut first) = (&case.scene, &node.key().name, None);
    scene.walk(node.key(), scene.at, &mut |step| {
        let is_down = holds(&step.object["status"], "Ready").is_none();
        first = is_down.then_some(step.event).or(first.take());
        is_down
    })?;
    let Some(mut event) = first else {
        return Ok(());
    };
    if scene.viewer.sees_everything()
        && let Some(lost) = scene
            .retained(lost_session(scene.store, name, event.first))?
            .flatten()
        && let Some(lost) = scene.retained(scene.store.recorded_at(lost))?.flatten()
    {
        event = lost.envelope;
    }
    case.add_event(
        &event,
        rank,
        &format!("the node {name} has not been ready since; look at the machine and its network"),
    );
    Ok(())
}
