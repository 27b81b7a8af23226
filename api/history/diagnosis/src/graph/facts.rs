//! Edges that only history shows: who mutated or preempted a pod or took its room, and which workload serves a driver or a custom resource.

use std::collections::BTreeSet;

use admission::write::mutations;
use eventstore::{Actor, Intent, Key, Time};
use past::Version;
use protocol::{AccessRecord, Refusal, RefusedBy};
use serde::Deserialize;
use types::json::{items, text};

use super::edge::{Edge, Relation};
use super::references::account_of;
use crate::object::Decoded;
use crate::resources::{MUTATING_WEBHOOKS, PODS, VOLUMES};
use crate::scene::Scene;
use crate::status;

pub const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
/// The versions of an object, and the objects of its kind, that are searched for their operator.
const MAX_VERSIONS: usize = 32;
const MAX_SIBLINGS: usize = 4;
const MAX_CONSUMERS: usize = 8;

/// Of the pods that are not ready.
pub fn node(scene: Scene, workload: &Decoded) -> Vec<Edge> {
    let failing = scene
        .pods(workload)
        .into_iter()
        .filter(|it| status::symptom(PODS, it).is_some());
    failing
        .map(|pod| {
            Edge::new(
                Relation::RunsOn,
                Key::node_object(text(&pod["spec"]["nodeName"])),
            )
        })
        .collect()
}

pub fn mutators(scene: Scene, workload: &Decoded) -> Vec<Edge> {
    let recorded = || {
        let pod = scene.pods(workload).pop()?;
        let (event, key) = (
            scene.reader.creation(&pod, scene.at)?.event,
            mutations::key(pod.key()),
        );
        let record = event
            .happened
            .changes()
            .iter()
            .find(|it| it.key == key)?
            .clone();
        scene.reader.after(&Version { event, record })
    };
    let record = recorded();
    let mutators = record
        .iter()
        .flat_map(|it| items(&it["mutations"]))
        .map(|it| match it["configuration"].as_str() {
            Some(name) => Key::new(MUTATING_WEBHOOKS, "", name),
            None => Key::new(
                admission::dynamic::MUTATING_BINDINGS,
                "",
                text(&it["binding"]),
            ),
        });
    mutators
        .map(|to| Edge::new(Relation::MutatedBy, to))
        .collect()
}

/// The workload for whose pod the scheduler has evicted one of those that a workload had in the scene `then`.
pub fn preemptor(scene: Scene, then: Scene, workload: &Decoded) -> Option<Edge> {
    let is_preemption = |it: &Version| matches!((&it.event.actor, &it.event.intent), (Actor::Reconciler { name, .. }, Intent::Evict { .. }) if name == "default-scheduler");
    let pods = then.pods(workload);
    let mut gone = pods
        .iter()
        .filter(|pod| {
            scene
                .get(pod.key())
                .is_none_or(|it| it.stored.is_terminating() || it.stored.uid() != pod.stored.uid())
        })
        .take(MAX_VERSIONS);
    let eviction = gone.find_map(|pod| {
        scene
            .reader
            .changes(pod.key(), then.at, scene.at)
            .find(is_preemption)
    })?;
    let scene = scene.earlier(eviction.event.last);
    let mut changed = eviction
        .event
        .happened
        .changes()
        .iter()
        .filter(|it| it.key.resource == PODS)
        .filter_map(|it| scene.get(&it.key));
    let nominated = changed.find(|it| {
        it["spec"]["nodeName"].is_null() && it["status"]["nominatedNodeName"].is_string()
    })?;
    Some(Edge::new(
        Relation::PreemptedBy,
        scene.top(&nominated).key().clone(),
    ))
}

/// The workloads that have created pods since a time, in a namespace or with an empty one in the cluster. The newest come first.
pub fn consumers(scene: Scene, namespace: &str, since: Time) -> Vec<Edge> {
    let may_list = scene
        .reader
        .may_see(&Key::new(PODS, namespace, ""), scene.at);
    let pods = may_list
        .then(|| scene.list(PODS, namespace))
        .into_iter()
        .flatten();
    let mut new = Vec::from_iter(pods.filter(|pod| pod.stored.stamps.created.s() >= since.s()));
    new.sort_by_key(|pod| std::cmp::Reverse(pod.stored.stamps.created));
    let mut seen = BTreeSet::new();
    let workloads = new.iter().map(|pod| scene.top(pod).key().clone());
    let workloads = workloads
        .filter(|key| seen.insert(key.clone()))
        .take(MAX_CONSUMERS);
    workloads
        .map(|to| Edge::new(Relation::SharesRoomWith, to))
        .collect()
}

/// The workloads that ran under the service account which made a change, at that time.
pub fn writers(scene: Scene, version: &Version) -> Vec<Decoded> {
    let user = version.user().unwrap_or_default();
    let Some((namespace, name)) = user
        .strip_prefix("system:serviceaccount:")
        .and_then(|it| it.split_once(':'))
    else {
        return Vec::new();
    };
    scene
        .earlier(version.event.last)
        .workloads(namespace, "", &|it| account_of(it).name == name)
}

fn operated_by(scene: Scene, version: Option<Version>) -> Vec<Edge> {
    version
        .iter()
        .flat_map(|it| writers(scene, it))
        .map(|it| Edge::new(Relation::OperatedBy, it.key().clone()))
        .collect()
}

/// By the last report of its status, or of that of another object of its kind.
pub fn operator(scene: Scene, object: &Decoded) -> Vec<Edge> {
    let report = |object: &Decoded| {
        scene
            .reader
            .changes(object.key(), 0, scene.at)
            .take(MAX_VERSIONS)
            .find(|it| it.event.intent == Intent::Status && it.is_by_service_account())
    };
    let of_others = || {
        scene
            .starting_with(&Key::new(object.resource(), "", ""), "\"status\"")
            .take(MAX_SIBLINGS)
            .find_map(|it| report(&it))
    };
    operated_by(scene, report(object).or_else(of_others))
}

/// By the creation of the driver's newest volume.
pub fn driver(scene: Scene, object: &Decoded) -> Vec<Edge> {
    let name = object["provisioner"]
        .as_str()
        .or(object["spec"]["csi"]["driver"].as_str());
    let newest = name
        .filter(|it| *it != types::local_volume::PROVISIONER)
        .and_then(|name| {
            scene
                .starting_with(
                    &Key::new(VOLUMES, "", ""),
                    &format!("\"{PROVISIONED_BY}\":\"{name}\""),
                )
                .max_by_key(|it| it.stored.stamps.created)
        });
    operated_by(
        scene,
        newest.and_then(|it| scene.reader.creation(&it, scene.at)),
    )
}

/// The newest refusal of an account's request that began after a revision.
pub fn denial(scene: Scene, account: &Key, after: u64) -> Option<String> {
    let reader = scene.reader;
    let Some(key) = reader.records.denials(account) else {
        reader.miss(
            &protocol::UnseenReason::Rights,
            "the refused requests of service accounts",
        );
        return None;
    };
    let details = |after, to| {
        Vec::from_iter(
            reader
                .changes(&key, after, to)
                .take(MAX_VERSIONS)
                .filter_map(|it| AccessRecord::deserialize(&reader.after(&it)?["spec"]).ok())
                .filter(|record| record.refusal.as_ref().is_none_or(is_lack_of_rights))
                .map(|record| record.detail),
        )
    };
    let known = details(0, after);
    details(after, scene.at)
        .into_iter()
        .find(|it| !known.contains(it))
}

/// Admission refuses a sound controller's requests too, as for a quota, and an authorizer can fail.
fn is_lack_of_rights(refusal: &Refusal) -> bool {
    let is_by_access_control = matches!(
        refusal.by,
        RefusedBy::Authentication | RefusedBy::Authorization
    );
    is_by_access_control && matches!(refusal.code, 401 | 403)
}
