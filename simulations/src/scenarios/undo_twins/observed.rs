//! What the twins are compared by: their objects, what their pods run with, and the volume of each. It shares no code with undo.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use types::json::{drop_nulls, ensure_map, items, text, values_at};

use super::application;
use super::world::World;

/// What the cluster, or a restart, writes among the fields of a user.
const ASSIGNED: [(&str, &str); 7] = [
    ("/metadata/annotations", "deployment.kubernetes.io/revision"),
    (
        "/metadata/annotations",
        "deprecated.daemonset.template.generation",
    ),
    (
        "/spec/template/metadata/annotations",
        "kubectl.kubernetes.io/restartedAt",
    ),
    ("/spec", "clusterIP"),
    ("/spec", "clusterIPs"),
    ("/spec/ports/0", "nodePort"),
    ("", "status"),
];

/// The fields that a user sets.
pub fn content(object: &Value) -> Value {
    if object.is_null() {
        return Value::Null;
    }
    let mut content = object.clone();
    content["metadata"] = json!({"labels": object["metadata"]["labels"], "annotations": object["metadata"]["annotations"]});
    for (pointer, field) in ASSIGNED {
        content
            .pointer_mut(pointer)
            .map(|parent| ensure_map(parent).shift_remove(field));
    }
    for pointer in [
        "/metadata/annotations",
        "/spec/template/metadata/annotations",
    ] {
        content
            .pointer_mut(pointer)
            .filter(|it| **it == json!({}))
            .map(Value::take);
    }
    drop_nulls(&mut content);
    content
}

/// `unsettled` has the values that were changed after the mistake. A pod has those or not, depending on when it last started.
pub async fn of(world: &World, unsettled: &BTreeSet<String>) -> Value {
    let mut objects = BTreeMap::new();
    for manifest in application::manifests() {
        objects.insert(manifest.path(), content(&world.get(&manifest.path()).await));
    }
    let claims = world.list("persistentvolumeclaims");
    let volume = |source: &Value| {
        let claim = claims
            .iter()
            .find(|it| it["metadata"]["name"] == source["persistentVolumeClaim"]["claimName"]);
        claim.map(|it| it["spec"]["volumeName"].clone())
    };
    let mut pods = BTreeMap::<String, Vec<Value>>::new();
    for pod in world.list("pods") {
        let mut values = world
            .started_with
            .get(text(&pod["metadata"]["uid"]))
            .cloned()
            .unwrap_or_default();
        ensure_map(&mut values).retain(|name, _| !unsettled.contains(name));
        let volumes = Vec::from_iter(items(&pod["spec"]["volumes"]).iter().filter_map(volume));
        let mut spec = pod["spec"].clone();
        ensure_map(&mut spec).retain(|name, _| !unsettled.contains(name));
        // These have generated names, or name the node.
        for (pointer, field) in [
            ("", "volumes"),
            ("", "affinity"),
            ("/containers/0", "volumeMounts"),
        ] {
            spec.pointer_mut(pointer)
                .map(|parent| ensure_map(parent).shift_remove(field));
        }
        let same_app = pods
            .entry(text(&pod["metadata"]["labels"]["app"]).to_owned())
            .or_default();
        same_app.push(json!({"spec": spec, "values": values, "volumes": volumes, "phase": pod["status"]["phase"]}));
        same_app.sort_by_key(|it| it["volumes"].to_string());
    }
    json!({"objects": objects, "pods": pods})
}

/// By the pods' label `app`, and for the Service.
pub fn ready_pods(world: &World) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for pod in world.list("pods").iter().filter(|it| is_ready(it)) {
        let app = text(&pod["metadata"]["labels"]["app"]);
        *counts.entry(app.to_owned()).or_default() += 1;
    }

    for endpoints in world.list("endpoints") {
        let name = format!("Service {}", text(&endpoints["metadata"]["name"]));
        counts.insert(name, values_at(&endpoints, "subsets.addresses.ip").len());
    }
    counts
}

pub fn is_ready(pod: &Value) -> bool {
    let status = &pod["status"];
    pod["metadata"]["deletionTimestamp"].is_null()
        && types::conditions::find(status, "Ready").is_some_and(|it| it["status"] == "True")
}
