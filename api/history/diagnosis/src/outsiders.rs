//! Objects that other programs act on, and to which no edge of a workload leads: a policy engine's rules, and an autoscaler's resource.
//!
//! These searches list whole kinds, so what the caller may not list is no gap in the answer.

use std::cmp::Reverse;

use eventstore::Key;
use protocol::UnseenReason;
use types::json::text;

use crate::graph::governors::POLICY_BINDINGS;
use crate::object::Decoded;
use crate::reader::Reader;
use crate::resources::{NAMESPACES, NODES, VOLUMES, WEBHOOKS, has_pod_spec};
use crate::scene::Scene;
use crate::walk::Hop;

/// Of each search.
const MAX_OBJECTS: usize = 64;
/// The fields in which a custom resource names its workload, as those of KEDA, the vertical autoscaler and Flagger do.
const TARGET_FIELDS: [&str; 3] = ["scaleTargetRef", "targetRef", "workloadRef"];
/// Cluster-scoped objects that grow with the cluster, and are no rules.
const NUMEROUS: [&str; 8] = [
    NAMESPACES,
    NODES,
    VOLUMES,
    "certificates.k8s.io/certificatesigningrequests",
    "networking.k8s.io/ipaddresses",
    "resource.k8s.io/resourceslices",
    "storage.k8s.io/csinodes",
    "storage.k8s.io/volumeattachments",
];

/// If a webhook or a policy refuses the hop's pods: the cluster-scoped objects that were written after a revision, custom ones first.
pub fn possible_rules(scene: Scene, hop: &Hop, after: u64) -> Vec<Key> {
    let refuser = hop.fault.as_ref().and_then(|it| it.refused_by.as_ref());
    let is_programmable =
        |key: &Key| WEBHOOKS.contains(&&*key.resource) || POLICY_BINDINGS.contains(&&*key.resource);
    if !refuser.is_some_and(is_programmable) {
        return Vec::new();
    }

    let reader = Reader::new(scene.reader.records);
    let mut written = Vec::new();
    for kind in scene.reader.records.catalog().stored() {
        let resource = kind.resource();
        if kind.namespaced || NUMEROUS.contains(&&*resource) || !scene.reader.has_time() {
            continue;
        }

        let listed = scene.read_by(&reader).list(&resource, "");
        let newer = listed.filter(|it| it.stored.revision() > after);
        written.extend(newer.map(|it| (kind.is_custom(), it)));
    }

    written.sort_by_key(|(is_custom, it)| Reverse((*is_custom, it.stored.revision())));
    let has_more_custom = written
        .get(MAX_OBJECTS)
        .is_some_and(|(is_custom, _)| *is_custom);
    if has_more_custom {
        scene
            .reader
            .miss(&UnseenReason::Limit, "more cluster-scoped objects");
    }
    let newest = written.iter().take(MAX_OBJECTS);
    newest.map(|(_, it)| it.key().clone()).collect()
}

/// The custom resources that name a failing workload as their target.
pub fn targeting(scene: Scene, hop: &Hop) -> Vec<Key> {
    let object = hop.object.as_ref().filter(|_| hop.fault.is_some());
    let Some(object) = object.filter(|it| has_pod_spec(it.resource())) else {
        return Vec::new();
    };
    let workload = scene.top(object);
    let name = &workload.key().name;
    let names_it = |custom: &Decoded| {
        TARGET_FIELDS.iter().any(|field| {
            let target = &custom["spec"][field];
            text(&target["name"]) == &**name
                && (target["kind"].is_null() || target["kind"] == workload["kind"])
        })
    };

    let reader = Reader::new(scene.reader.records);
    let mut found = Vec::new();
    for kind in scene.reader.records.catalog().stored() {
        if !kind.namespaced || !kind.is_custom() || !scene.reader.has_time() {
            continue;
        }

        let place = workload.sibling(&kind.resource(), "");
        let mentioning = scene.read_by(&reader).starting_with(&place, name);
        found.extend(mentioning.filter(names_it).map(|it| it.key().clone()));
    }
    found.truncate(MAX_OBJECTS);
    found
}
