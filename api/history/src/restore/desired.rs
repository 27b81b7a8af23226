//! What somebody wants of an object, apart from what is observed of it or given to it: taken over into the object as it is now, or made anew.

use apiserver::registry::admission::TOKEN_VOLUME;
use kinds::kind::Kind;
use serde_json::{Value, json};

/// The controller's count of rollouts, of which a restore is one more.
const ROLLOUT: &str = "deployment.kubernetes.io/revision";
/// The `clusterIP` of a service whose name stands for its pods' own addresses.
const HEADLESS: &str = "None";
/// Of metadata, what people say of an object.
const DESIRED_METADATA: &[&str] = &["annotations", "finalizers", "labels"];

/// All that was desired then, in the object as it is now.
pub(super) fn take_desired(kind: &Kind, then: &Value, now: &Value, new: &mut Value) {
    let kept = ["apiVersion", "kind", "metadata", "status"];
    let (Some(past), Some(fields)) = (then.as_object(), new.as_object_mut()) else {
        return;
    };
    fields.retain(|field, _| kept.contains(&field.as_str()) || past.contains_key(field));
    for (field, value) in past {
        if !kept.contains(&field.as_str()) {
            fields.insert(field.clone(), value.clone());
        }
    }
    for field in DESIRED_METADATA {
        new["metadata"][*field] = then["metadata"][*field].clone();
    }
    if &*kind.resource() == "apps/deployments" {
        let counted = &now["metadata"]["annotations"][ROLLOUT];
        match new["metadata"]["annotations"].as_object_mut() {
            Some(annotations) if counted.is_null() => drop(annotations.shift_remove(ROLLOUT)),
            Some(annotations) => drop(annotations.insert(ROLLOUT.to_owned(), counted.clone())),
            None if counted.is_null() => {}
            None => new["metadata"]["annotations"] = json!({ROLLOUT: counted}),
        }
    }
    match &*kind.resource() {
        // It runs where it runs.
        "pods" => {
            new["spec"]["nodeName"] = now["spec"]["nodeName"].clone();
            keep_token_volume(&now["spec"], &mut new["spec"]);
        }
        // It is reached where it is reached, if it was to be reached at an address of its own then as it is now.
        "services" if is_headless(then) == is_headless(now) => {
            for field in ["clusterIP", "clusterIPs"] {
                new["spec"][field] = now["spec"][field].clone();
            }
        }
        _ => {}
    }
    if let Some(spec) = new.get_mut("spec") {
        drop_empty(spec);
    }
}

fn is_headless(service: &Value) -> bool {
    service["spec"]["clusterIP"] == HEADLESS
}

/// A pod that was made again of the same manifest differs in that name alone, which nobody asked for.
fn keep_token_volume(now: &Value, new: &mut Value) {
    let (Some(had), Some(has)) = (token_volume(new), token_volume(now)) else {
        return;
    };
    let rename = |named: &mut Value| {
        if named["name"] == had {
            named["name"] = json!(has);
        }
    };
    let volumes = new.get_mut("volumes").and_then(Value::as_array_mut);
    volumes.into_iter().flatten().for_each(&rename);
    for list in ["initContainers", "containers"] {
        let containers = new.get_mut(list).and_then(Value::as_array_mut);
        for container in containers.into_iter().flatten() {
            let mounts = container
                .get_mut("volumeMounts")
                .and_then(Value::as_array_mut);
            mounts.into_iter().flatten().for_each(&rename);
        }
    }
}

fn token_volume(spec: &Value) -> Option<String> {
    let volumes = spec["volumes"].as_array()?.iter();
    let mut names = volumes.filter_map(|volume| volume["name"].as_str());
    let name = names.find(|name| name.starts_with(TOKEN_VOLUME))?;
    Some(name.to_owned())
}

/// As somebody would make it anew.
pub(super) fn as_new(kind: &Kind, new: &mut Value) {
    if let Some(fields) = new.as_object_mut() {
        fields.shift_remove("status");
    }
    if let Some(metadata) = new["metadata"].as_object_mut() {
        for field in [
            "uid",
            "resourceVersion",
            "generation",
            "creationTimestamp",
            "deletionTimestamp",
            "deletionGracePeriodSeconds",
        ] {
            metadata.shift_remove(field);
        }
    }
    if &*kind.resource() == "pods"
        && let Some(spec) = new["spec"].as_object_mut()
    {
        spec.shift_remove("nodeName");
    }
}

pub(super) fn forget_claims(new: &mut Value) {
    if let Some(spec) = new["spec"].as_object_mut() {
        for field in ["clusterIP", "clusterIPs", "healthCheckNodePort"] {
            spec.shift_remove(field);
        }
    }
    for port in new["spec"]["ports"].as_array_mut().into_iter().flatten() {
        if let Some(port) = port.as_object_mut() {
            port.shift_remove("nodePort");
        }
    }
}

pub(super) fn drop_empty(part: &mut Value) {
    if let Some(fields) = part.as_object_mut() {
        let empty = |value: &Value| match value {
            Value::Null => true,
            Value::Object(map) => map.is_empty(),
            Value::Array(list) => list.is_empty(),
            _ => false,
        };
        let gone: Vec<String> = [
            "annotations",
            "finalizers",
            "labels",
            "managedFields",
            "nodeName",
            "ownerReferences",
            "clusterIP",
            "clusterIPs",
        ]
        .into_iter()
        .filter(|field| fields.get(*field).is_some_and(empty))
        .map(str::to_owned)
        .collect();
        for field in gone {
            fields.shift_remove(&field);
        }
    }
}
