//! Follows admission's refusal of a workload's pods to the object that its message names.

use super::case::{Case, Rank, existence, pod_spec};
use super::scene::{Checked, Decoded};
use crate::health::rules::{REPLICA_SETS, holds, number};
use admission::dynamic::{VALIDATING_BINDINGS, VALIDATING_POLICIES};
use eventstore::Key;
use serde_json::{Value, json};
use types::json::{items, text};

const WEBHOOK_CONFIGURATIONS: [&str; 2] = [
    "admissionregistration.k8s.io/mutatingwebhookconfigurations",
    "admissionregistration.k8s.io/validatingwebhookconfigurations",
];

/// The refusal that stands. Only a ReplicaSet has a condition for it; an Event counts unless a pod was created afterwards.
pub(super) fn reported(
    case: &Case,
    creators: &[Decoded],
    pods: &[Decoded],
) -> Checked<Option<String>> {
    for creator in creators {
        let (spec, status) = (&creator.value["spec"], &creator.value["status"]);
        if let Some(failure) =
            holds(status, "ReplicaFailure").filter(|_| number(&spec["replicas"]) > 0)
        {
            return Ok(Some(text(&failure["message"]).to_owned()));
        }
        if creator.key().resource == REPLICA_SETS {
            continue;
        }
        let events = case.scene.events(creator)?;
        let Some(event) = events
            .iter()
            .find(|event| event.value["reason"] == "FailedCreate")
        else {
            continue;
        };
        let newest = pods.iter().max_by_key(|pod| pod.stored.stamps.created);
        let Some(at) = case
            .scene
            .retained(case.scene.store.event_end(event.stored.revision()))?
        else {
            continue;
        };
        let then = newest
            .map(|pod| case.scene.get(pod.key(), at))
            .transpose()?
            .flatten();
        if newest.map(|pod| pod.stored.uid()) == then.map(|pod| pod.stored.uid()) {
            return Ok(Some(text(&event.value["message"]).to_owned()));
        }
    }
    Ok(None)
}

pub(super) fn examine(case: &mut Case, workload: &Decoded, message: &str) -> Checked<()> {
    case.diagnosis.reason = Some(message.to_owned());
    let (spec, evidence) = (
        |object: &Value| object["spec"].clone(),
        "the refusal comes from this object",
    );
    let mut guards = Vec::from_iter(
        name_after(message, " quota: ").map(|name| workload.sibling("resourcequotas", name)),
    );
    guards.extend(
        name_after(message, "ValidatingAdmissionPolicy '")
            .map(|name| Key::new(VALIDATING_POLICIES, "", name)),
    );
    guards.extend(
        name_after(message, "with binding '").map(|name| Key::new(VALIDATING_BINDINGS, "", name)),
    );
    for key in guards {
        case.follow(&key, &spec, Rank::Named, evidence)?;
    }
    if message.contains("violates PodSecurity") {
        let enforced = |namespace: &Value| {
            json!(["", "-version"].map(|end| &namespace["metadata"]["labels"]
                [format!("pod-security.kubernetes.io/enforce{end}")]))
        };
        case.follow(
            &Key::namespace_object(workload.key().namespace.clone()),
            &enforced,
            Rank::Named,
            "it set the Pod Security level that refuses the pods",
        )?;
    }
    if message.contains(" per Container") || message.contains(" per Pod") {
        for range in case
            .scene
            .list(&workload.sibling("limitranges", ""), case.scene.at)?
        {
            case.follow(
                range.key(),
                &spec,
                Rank::Fitting,
                "a LimitRange refuses the pods",
            )?;
        }
    }
    if let Some(name) = name_after(message, "webhook \"") {
        let webhook = |object: &Value| {
            json!(
                items(&object["webhooks"])
                    .iter()
                    .find(|webhook| webhook["name"] == name)
            )
        };
        for resource in WEBHOOK_CONFIGURATIONS {
            for configuration in case
                .scene
                .list(&Key::new(resource, "", ""), case.scene.at)?
                .iter()
                .filter(|it| !webhook(&it.value).is_null())
            {
                case.follow(
                    configuration.key(),
                    &webhook,
                    Rank::Related,
                    "it configured the webhook that refuses the pods",
                )?;
            }
        }
    }
    let missing = [
        name_after(message, "serviceaccount \"")
            .map(|name| workload.sibling("serviceaccounts", name)),
        name_after(message, "no PriorityClass with name ")
            .map(|name| Key::new("scheduling.k8s.io/priorityclasses", "", name)),
        name_after(message, "RuntimeClass \"")
            .map(|name| Key::new("node.k8s.io/runtimeclasses", "", name)),
    ];
    for key in missing.into_iter().flatten() {
        case.follow(&key, &existence, Rank::Named, "the pods need this object")?;
    }
    let asked = |object: &Value| json!([pod_spec(object), object["spec"]["replicas"]]);
    case.follow(
        workload.key(),
        &asked,
        Rank::Related,
        "it asked for the pods that are refused",
    )
    .map(drop)
}

fn name_after<'a>(message: &'a str, marker: &str) -> Option<&'a str> {
    message
        .split_once(marker)?
        .1
        .split([',', ':', '\'', '"', ' '])
        .next()
}
