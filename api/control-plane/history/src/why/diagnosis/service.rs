//! Diagnoses a Service with a selector: by the pods that it selects, or else by what became of those that it had.

use super::case::{Case, Rank, existence};
use super::scene::{Checked, Decoded};
use super::{pod, workload};
use crate::health::rules::{self, ENDPOINTS, PODS, addresses};
use serde_json::{Value, json};
use types::json::{entries, text};
use types::selector::LabelSelector;

pub(super) fn diagnose(case: &mut Case, service: &Decoded) -> Checked<()> {
    let at = case.scene.at;
    let Some(endpoints) = case
        .scene
        .get(&service.sibling(ENDPOINTS, &service.key().name), at)?
    else {
        case.diagnosis.symptom =
            Some("the Service's Endpoints are missing, or you may not read them".to_owned());
        return Ok(());
    };
    let Some(onset) = case.open(&endpoints)? else {
        return Ok(());
    };
    let pod_of = |endpoints: &Value, list| {
        addresses(endpoints, list)
            .next()
            .map(|address| service.sibling(PODS, text(&address["targetRef"]["name"])))
    };
    let selector = LabelSelector::from_labels(
        entries(&service.value["spec"]["selector"]).map(|(label, value)| (label, text(value))),
    );
    let selected = match pod_of(&endpoints.value, "notReadyAddresses") {
        Some(key) => case.scene.get(&key, at)?,
        None => {
            let pods = case.scene.list(&service.sibling(PODS, ""), at)?.into_iter();
            pods.filter(|pod| {
                !pod.stored.is_terminating() && selector.matches(&pod.value["metadata"]["labels"])
            })
            .max_by_key(|pod| pod.stored.stamps.created)
        }
    };
    if let Some(pod) = selected
        .as_ref()
        .filter(|pod| rules::symptom(PODS, &pod.value).is_some())
    {
        return pod::examine(case, pod).map(drop);
    }
    case.tested = onset.good.as_ref().map(|good| good.event.last);
    if selected.is_some() {
        case.diagnosis.reason =
            Some("the pods that it selects do not serve its target port".to_owned());
        return case
            .follow(
                service.key(),
                &|service| service["spec"]["ports"].clone(),
                Rank::Fitting,
                "it set the ports",
            )
            .map(drop);
    }
    case.diagnosis.reason = Some(format!("no pod was found with the labels {selector}"));
    let former = onset
        .good
        .as_ref()
        .and_then(|good| Some((pod_of(&good.object, "addresses")?, good.event.last)));
    let former = former
        .map(|(key, at)| Checked::Ok(case.scene.get(&key, at)?.zip(Some(at))))
        .transpose()?
        .flatten();
    match former {
        Some((pod, then)) if selector.matches(&pod.value["metadata"]["labels"]) => {
            lost_pods(case, &pod, then, &selector)
        }
        _ => {
            let rank = if former.is_some() {
                Rank::Named
            } else {
                Rank::Related
            };
            case.follow(
                service.key(),
                &|service| service["spec"]["selector"].clone(),
                rank,
                "it set the selector that matches no pod",
            )
            .map(drop)
        }
    }
}

/// `pod` was an endpoint at the revision `then`, and the selector still matches the labels that it had.
fn lost_pods(case: &mut Case, pod: &Decoded, then: u64, selector: &LabelSelector) -> Checked<()> {
    let owners = case.scene.owners(pod, then)?;
    let source = owners.last().unwrap_or(pod).key();
    let provides = |object: &Value| {
        let labels = object
            .pointer("/spec/template/metadata/labels")
            .unwrap_or(&object["metadata"]["labels"]);
        json!(
            existence(object) == true
                && object["spec"]["replicas"] != 0
                && selector.matches(labels)
        )
    };
    match case.scene.get(source, case.scene.at)? {
        Some(workload) if !owners.is_empty() && provides(&workload.value) == true => {
            workload::examine(case, &workload, true).map(drop)
        }
        _ => {
            // The pods went one by one, so the Service has worked for a while since.
            case.tested = None;
            case.follow(
                source,
                &provides,
                Rank::Named,
                "it took away the Service's pods",
            )
            .map(drop)
        }
    }
}
