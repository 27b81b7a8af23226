//! Diagnoses a pod's container that cannot start, exits, or fails a probe.

use super::case::{Case, Rank, Template, existence, pod_spec};
use super::log::Run;
use super::onset::PodPast;
use super::scene::{Checked, Decoded};
use crate::health::rules::{container_statuses, number, report};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::json::{entries, items, text};
use types::pod::references::{self, CONFIG_MAPS, Place, SECRETS};
use types::quantity::Quantity;
use types::simulated_pod::is_stuck;

const MAX_EARLIER_EXITS: usize = 3;

pub(super) fn examine(
    case: &mut Case,
    pod: &Decoded,
    past: &PodPast,
    template: &Template,
) -> Checked<()> {
    let order = |status: &&Value| {
        (
            !is_stuck(status),
            status["ready"] == true,
            status["lastState"]["terminated"].is_null(),
        )
    };
    let status = container_statuses(&pod.value)
        .min_by_key(order)
        .unwrap_or(&Value::Null);
    let (name, state) = (text(&status["name"]), &status["state"]);
    let events = case.scene.events(pod)?;
    let since = past.onset.good.as_ref().map_or(0, |good| good.event.last);
    let mut warnings = events
        .iter()
        .filter(|event| event.value["type"] == "Warning" && event.stored.revision() > since)
        .map(|event| &event.value);
    if status.is_null()
        || state["waiting"]["reason"]
            .as_str()
            .is_some_and(|reason| reason != "CrashLoopBackOff")
    {
        let reported = warnings
            .find(|event| event["reason"] != "FailedScheduling" && !is_stuck(status))
            .unwrap_or(&state["waiting"]);
        return not_started(case, pod, name, reported, template);
    }
    let probe = warnings
        .find(|event| event["reason"] == "Unhealthy")
        .map(|event| text(&event["message"]).trim());
    let mut exits = past
        .exits
        .iter()
        .filter(|(own, _)| own == name)
        .map(|(_, exit)| exit);
    let exit = exits.next().filter(|_| {
        probe.is_none_or(|probe| !probe.starts_with("Readiness"))
            || state["running"].is_null()
            || status["ready"] == true
    });
    let mut reason = exit.map_or(format!("container {name} runs, and is not ready"), |exit| {
        format!("container {name} exited with {}", exit_text(exit))
    });
    let mut known = BTreeSet::from_iter(exit.map(exit_text));
    for earlier in exits
        .map(exit_text)
        .filter(|earlier| known.insert(earlier.clone()))
        .take(MAX_EARLIER_EXITS)
    {
        reason += &format!("; earlier with {earlier}");
    }
    reason.extend(probe.map(|probe| format!("; {probe}")));
    if exit.is_none() && status["ready"] == true {
        case.diagnosis.reason = types::conditions::find(&pod.value["status"], "Ready")
            .map(report)
            .filter(|report| !report.is_empty());
        case.scene.sees(
            &eventstore::Key::node_object(text(&pod.value["spec"]["nodeName"])),
            case.scene.at,
        );
        return Ok(());
    }
    case.diagnosis.reason = Some(reason);
    case.run = Some(Run {
        pod: pod.stored.clone(),
        container: name.to_owned(),
        is_previous: exit.is_some() && state["running"].is_object(),
    });
    if exit.is_some_and(|exit| report(exit).contains("OOM")) {
        memory_limit(case, name, template)?;
    } else if let Some((kind, _)) = probe.and_then(|probe| probe.split_once(" probe")) {
        let field = format!("{}Probe", kind.to_lowercase());
        template.follow(
            case,
            &|spec| of(spec, name)[&field].clone(),
            Rank::Fitting,
            "it set the probe that fails",
        )?;
    }
    template.follow(
        case,
        &Value::clone,
        Rank::Related,
        "no pod has worked with this spec",
    )?;
    // What came after the first failure did not cause it.
    let failed = past.first_exit.or(past
        .onset
        .good
        .as_ref()
        .and(past.onset.first.as_ref())
        .map(|first| first.event.last));
    configuration(case, pod, failed.unwrap_or(pod.stored.revision()))
}

fn exit_text(exit: &Value) -> String {
    format!("code {} ({})", number(&exit["exitCode"]), report(exit))
}

/// A container of a pod's spec.
fn of<'a>(spec: &'a Value, name: &str) -> &'a Value {
    containers(spec)
        .find(|container| container["name"] == name)
        .unwrap_or(&Value::Null)
}

fn containers(spec: &Value) -> impl Iterator<Item = &Value> {
    items(&spec["initContainers"])
        .iter()
        .chain(items(&spec["containers"]))
}

fn not_started(
    case: &mut Case,
    pod: &Decoded,
    name: &str,
    reported: &Value,
    template: &Template,
) -> Checked<()> {
    let message = report(reported);
    case.diagnosis.reason = Some(match (name, message.as_str()) {
        (_, "") => "its node has not reported on it".to_owned(),
        ("", _) => message.clone(),
        _ => format!("container {name} has not started: {message}"),
    });
    let is_image = text(&reported["reason"]).contains("Image");
    if is_image {
        template.follow(
            case,
            &|spec| of(spec, name)["image"].clone(),
            Rank::Named,
            "it set the image that the node cannot get",
        )?;
    }
    for (reference, place) in references::all(&pod.value, &pod.key().name) {
        let key = eventstore::Key::new(
            reference.resource,
            reference.namespace(&pod.key().namespace),
            reference.name.clone(),
        );
        let is_named = message
            .to_lowercase()
            .contains(reference.resource.trim_end_matches('s'))
            && (message.contains(&format!("{:?} not found", key.name))
                || message.contains(&format!("{}/{}", key.namespace, key.name)));
        if is_image && matches!(place, Place::ImagePullSecret(_)) {
            case.follow(
                &key,
                &|secret| secret["data"].clone(),
                Rank::Related,
                "the image is pulled with this Secret",
            )?;
        } else if is_named && !is_image {
            let keys = |object: &Value| {
                json!([
                    existence(object),
                    Vec::from_iter(
                        entries(&object["data"])
                            .map(|(key, _)| key)
                            .filter(|key| message.contains(&format!("key {key} ")))
                    )
                ])
            };
            // After its return the pod only waits for its next attempt.
            let edit = case.find(&key, case.scene.at, &|before, after| {
                !before.is_null() && keys(before) != keys(after)
            })?;
            edit.into_iter().for_each(|edit| {
                case.add(edit, &keys, Rank::Named, "it removed what the pod needs")
            });
            let refers = |spec: &Value| {
                references::all(&json!({"spec": spec}), "")
                    .iter()
                    .any(|(own, _)| *own == reference)
                    .into()
            };
            let rank = if case.has_named_cause() {
                Rank::Related
            } else {
                Rank::Named
            };
            template.follow(
                case,
                &refers,
                rank,
                "it made the pod need the missing object",
            )?;
        }
    }
    template.follow(
        case,
        &Value::clone,
        Rank::Related,
        "no pod has worked with this spec",
    )
}

fn memory_limit(case: &mut Case, name: &str, template: &Template) -> Checked<()> {
    let limit = |spec: &Value| of(spec, name)["resources"]["limits"]["memory"].clone();
    let bytes = |object: &Value| {
        Quantity::from_json(&limit(pod_spec(object))).map_or(i64::MAX, |quantity| quantity.value())
    };
    if let Some(edit) = template
        .find(case, &limit)?
        .filter(|edit| bytes(&edit.after) < bytes(&edit.before))
    {
        case.add(
            edit,
            &|object| limit(pod_spec(object)),
            Rank::Fitting,
            "it set the memory limit at which the container was killed",
        );
    }
    Ok(())
}

/// The changes up to revision `to` of what the pod reads from ConfigMaps and Secrets.
fn configuration(case: &mut Case, pod: &Decoded, to: u64) -> Checked<()> {
    let all = references::all(&pod.value, &pod.key().name);
    let read = Vec::from_iter(all.iter().filter(|(it, place)| {
        [CONFIG_MAPS, SECRETS].contains(&it.resource) && !matches!(place, Place::ImagePullSecret(_))
    }));
    for key in BTreeSet::from_iter(
        read.iter()
            .map(|(it, _)| pod.sibling(it.resource, &it.name)),
    ) {
        let places = read
            .iter()
            .filter(|(it, _)| it.resource == key.resource && it.name == key.name);
        let used: Option<Vec<&str>> = places
            .map(|(_, place)| single_key(&pod.value["spec"], place))
            .collect();
        let data = |object: &Value| match &used {
            Some(used) => used.iter().map(|key| object["data"][key].clone()).collect(),
            None => json!([object["data"], object["binaryData"]]),
        };
        let edit = case.find(&key, to, &|before, after| data(before) != data(after))?;
        if let Some(edit) = edit.filter(|edit| !edit.before.is_null() || case.tested.is_some()) {
            case.add(
                edit,
                &data,
                Rank::Related,
                "the pod reads it, and no pod has started and worked since",
            );
        }
    }
    Ok(())
}

/// The one key that a variable takes from its ConfigMap or Secret.
fn single_key<'a>(spec: &'a Value, place: &Place) -> Option<&'a str> {
    let Place::Environment {
        container,
        variable: Some(variable),
        ..
    } = place
    else {
        return None;
    };
    let source = &items(&of(spec, container)["env"])
        .iter()
        .find(|entry| entry["name"] == *variable)?["valueFrom"];
    source["configMapKeyRef"]["key"]
        .as_str()
        .or(source["secretKeyRef"]["key"].as_str())
}
