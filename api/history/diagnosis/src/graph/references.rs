//! Edges to the objects that an object names, and between owners and what they own.

use eventstore::Key;
use serde_json::{Value, json};
use types::json::{entries, items, text, values_at};
use types::pod::references::{self, Place, RESOURCE_CLAIMS, RUNTIME_CLASSES};
use types::references::{CLAIM_TEMPLATES, DEVICE_CLASSES, Named, PRIORITY_CLASSES, TRUST_BUNDLES};

use super::edge::Relation::{OwnedBy, Owns, Reads, RunsAs, Scales, ServedBy, Uses};
use super::edge::{Edge, Need};
use crate::object::Decoded;
use crate::resources::{
    CLAIMS, CONFIG_MAPS, PODS, SECRETS, SERVICE_ACCOUNTS, SERVICES, STATEFUL_SETS, STORAGE_CLASSES,
    VOLUMES, has_pod_spec,
};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::status;

/// The declared references of an object without pods.
pub fn by_name(scene: Scene, object: &Decoded) -> Vec<Edge> {
    let resource = object.resource();
    if has_pod_spec(resource) {
        return Vec::new();
    }
    // Only a new volume needs its class.
    let has_volume = resource == VOLUMES || object["spec"]["volumeName"].is_string();
    let named = types::references::of(resource, object).into_iter();
    named
        .filter(|it| it.field.target != STORAGE_CLASSES || !has_volume)
        .filter_map(|it| edge_of(scene, object, it))
        .collect()
}

/// Those of a workload's or a pod's declared references that lead to these resources.
fn of_pods(scene: Scene, object: &Decoded, targets: &[&str]) -> Vec<Edge> {
    let mut named = types::references::of(PODS, object.template());
    if object.resource() != PODS {
        named.extend(types::references::of(object.resource(), object));
    }
    named.retain(|it| targets.contains(&it.field.target));
    named
        .into_iter()
        .filter_map(|it| edge_of(scene, object, it))
        .collect()
}

fn edge_of(scene: Scene, holder: &Decoded, named: Named) -> Option<Edge> {
    let resource = named.field.target;
    let reference = json!({"name": named.name(), "namespace": named.namespace()});
    let has_kind = named.value["kind"].is_string();
    let to = target(
        scene,
        holder,
        if has_kind { named.value } else { &reference },
        resource,
    )?;
    let edge = match resource {
        SERVICES => Edge::new(ServedBy, to),
        SECRETS | TRUST_BUNDLES => Edge::new(Reads, to),
        _ => Edge::new(Uses, to),
    };
    let stage = match resource {
        PRIORITY_CLASSES | RUNTIME_CLASSES => Stage::Admission,
        RESOURCE_CLAIMS | CLAIM_TEMPLATES | DEVICE_CLASSES => Stage::Scheduling,
        TRUST_BUNDLES => Stage::Start,
        _ => Stage::Status,
    };
    Some(match resource {
        // A volume outlives its source.
        _ if named.field.path == "spec.dataSourceRef" => edge,
        _ if named.is_optional() => edge.optional(),
        STORAGE_CLASSES if is_only_a_name(scene, &edge.to) => edge,
        SERVICES => {
            let port = &named.value["port"];
            let port = port.get("number").or(port.get("name")).unwrap_or(port);
            edge.needing(Need::Port(port.clone()), stage)
        }
        _ => edge.needing(Need::Existence, stage),
    })
}

fn target(scene: Scene, from: &Decoded, reference: &Value, resource: &str) -> Option<Key> {
    if reference["kind"].is_string() {
        return scene.resolve(from, reference);
    }
    let namespace = if scene
        .reader
        .records
        .catalog()
        .by_resource(resource)?
        .namespaced
    {
        reference["namespace"]
            .as_str()
            .unwrap_or(&from.key().namespace)
    } else {
        ""
    };
    Some(Key::new(
        resource,
        namespace,
        reference.as_str().or(reference["name"].as_str())?,
    ))
}

/// Volumes that were made by hand can have a class that is only a name.
fn is_only_a_name(scene: Scene, class: &Key) -> bool {
    let is_static = |volume: Decoded| {
        volume["spec"]["storageClassName"] == *class.name
            && volume["metadata"]["annotations"][super::facts::PROVISIONED_BY].is_null()
    };
    scene.lacks(class)
        && scene
            .starting_with(&Key::new(VOLUMES, "", ""), &class.name)
            .any(is_static)
}

pub fn configuration(scene: Scene, object: &Decoded) -> Vec<Edge> {
    let mut edges = of_pods(scene, object, &[TRUST_BUNDLES]);
    for source in references::sources(object.template(), "") {
        let to = object.sibling(source.reference.resource, &source.reference.name);
        let edge = Edge {
            keys: source.keys().into_iter().map(str::to_owned).collect(),
            ..Edge::new(Reads, to)
        };
        if source.is_data() && !source.is_optional() {
            edges.push(edge.needing(Need::Existence, Stage::Start));
        } else if source.is_data() || source.place == Place::VolumeCredentials {
            edges.push(edge.optional());
        }
    }
    edges
}

pub fn account_of(object: &Decoded) -> Key {
    object.sibling(
        SERVICE_ACCOUNTS,
        object.template()["spec"]["serviceAccountName"]
            .as_str()
            .unwrap_or("default"),
    )
}

pub fn account(_: Scene, object: &Decoded) -> Vec<Edge> {
    vec![Edge::new(RunsAs, account_of(object)).needing(Need::Existence, Stage::Admission)]
}

pub fn pull_secrets(scene: Scene, object: &Decoded) -> Vec<Edge> {
    let account = scene.get(&account_of(object));
    let holders = account
        .as_deref()
        .into_iter()
        .chain([&object.template()["spec"]]);
    let names = holders.flat_map(|it| values_at(it, "imagePullSecrets.name"));
    names
        .map(|name| Edge::new(Reads, object.sibling(SECRETS, text(name))).optional())
        .chain([Edge::new(RunsAs, account_of(object))])
        .collect()
}

pub fn classes(scene: Scene, object: &Decoded) -> Vec<Edge> {
    of_pods(scene, object, &[PRIORITY_CLASSES, RUNTIME_CLASSES])
}

pub fn device_claims(scene: Scene, object: &Decoded) -> Vec<Edge> {
    of_pods(scene, object, &[RESOURCE_CLAIMS, CLAIM_TEMPLATES])
}

/// Those of the template, and those that were made for a pod that is not ready.
pub fn claims(scene: Scene, object: &Decoded) -> Vec<Edge> {
    let pod = object.template();
    let mut templates = values_at(pod, "spec.volumes.ephemeral.volumeClaimTemplate");
    let mut names = Vec::new();
    let made = if object.resource() == STATEFUL_SETS {
        items(&object["spec"]["volumeClaimTemplates"])
    } else {
        &[]
    };
    for volume in items(&pod["spec"]["volumes"]).iter().filter(|it| {
        made.iter()
            .all(|made| made["metadata"]["name"] != it["name"])
    }) {
        names.push(text(&volume["persistentVolumeClaim"]["claimName"]).into());
    }
    templates.extend(made);
    if !templates.is_empty()
        && let Some(pod) = scene
            .pods(object)
            .iter()
            .find(|it| status::symptom(PODS, it).is_some())
    {
        names.extend(
            references::all(pod, &pod.key().name)
                .into_iter()
                .filter(|(it, _)| it.resource == CLAIMS)
                .map(|(it, _)| it.name),
        );
    }
    let claims = names.iter().map(|name| {
        Edge::new(Uses, object.sibling(CLAIMS, name)).needing(Need::Existence, Stage::Scheduling)
    });
    // Only a later claim needs the class, so its absence explains no pod's fault by itself.
    claims
        .chain(of_pods(scene, object, &[STORAGE_CLASSES]))
        .collect()
}

pub fn scale_target(scene: Scene, object: &Decoded) -> Vec<Edge> {
    Vec::from_iter(
        scene
            .resolve(object, &object["spec"]["scaleTargetRef"])
            .map(|to| Edge::new(Scales, to).needing(Need::Requests, Stage::Status)),
    )
}

pub fn owners(scene: Scene, object: &Decoded) -> Vec<Edge> {
    let owners = if scene.is_part(object) {
        vec![scene.top(object).key().clone()]
    } else {
        items(&object["metadata"]["ownerReferences"])
            .iter()
            .filter_map(|it| scene.resolve(object, it))
            .collect()
    };
    owners
        .into_iter()
        .map(|to| Edge::new(OwnedBy, to))
        .collect()
}

pub fn owned(scene: Scene, object: &Decoded) -> Vec<Edge> {
    let owned = scene.workloads(
        &object.key().namespace,
        &object.stored.uid().to_string(),
        &|_| true,
    );
    owned
        .iter()
        .map(|it| Edge::new(Owns, it.key().clone()))
        .collect()
}

/// By Kubernetes' API conventions: a `kind` with a `name`, or a field such as `secretName` or `configMapRef`.
pub fn of_custom(scene: Scene, object: &Decoded) -> Vec<Edge> {
    let (mut edges, mut unvisited) = (Vec::new(), vec![(String::new(), &object["spec"])]);
    while let Some((field, value)) = unvisited.pop() {
        let stem = field
            .trim_end_matches("name")
            .trim_end_matches("ref")
            .trim_end_matches("key");
        if let Some(kind) = value["kind"].as_str().filter(|_| value["name"].is_string()) {
            let by_kind = || {
                let resource = scene
                    .reader
                    .records
                    .catalog()
                    .stored()
                    .find(|it| it.kind == kind)?
                    .resource();
                target(
                    scene,
                    object,
                    &json!({"name": value["name"], "namespace": value["namespace"]}),
                    &resource,
                )
            };
            edges.extend(
                scene
                    .resolve(object, value)
                    .or_else(by_kind)
                    .map(|to| Edge::new(Uses, to).optional()),
            );
        } else if let Some(resource) = [SECRETS, CONFIG_MAPS]
            .into_iter()
            .find(|it| stem.ends_with(it.trim_end_matches('s')))
        {
            edges.extend(
                target(scene, object, value, resource).map(|to| Edge::new(Reads, to).optional()),
            );
        }
        unvisited.extend(items(value).iter().map(|item| (field.clone(), item)));
        unvisited.extend(entries(value).map(|(field, value)| (field.to_lowercase(), value)));
    }
    edges
}
