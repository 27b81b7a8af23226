//! Edges to the objects that an object names, and between owners and what they own.

use eventstore::Key;
use serde_json::Value;
use types::definition::DEFINITIONS;
use types::json::{entries, items, text};
use types::pod::references::{self, Place, RUNTIME_CLASSES};

use super::edge::Relation::{self, OwnedBy, Owns, Reads, RunsAs, Scales, ServedBy, Uses};
use super::edge::{Edge, Need};
use crate::object::{Decoded, containers, values_at};
use crate::resources::{
    API_SERVICES, CLAIMS, CONFIG_MAPS, INGRESSES, PODS, SECRETS, SERVICE_ACCOUNTS, SERVICES,
    STATEFUL_SETS, STORAGE_CLASSES, VOLUMES,
};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::status;

const HTTP_ROUTES: &str = "gateway.networking.k8s.io/httproutes";
const GATEWAYS: &str = "gateway.networking.k8s.io/gateways";
const SNAPSHOTS: &str = "snapshot.storage.k8s.io/volumesnapshots";
const REQUIRED: bool = true;
const OPTIONAL: bool = false;

/// The holder; the path of a name, or of a reference that has one; the target, unless the reference has a `kind`.
#[rustfmt::skip]
const NAMES: &[(&str, &str, &str, Relation, bool)] = &[
    (CLAIMS, "spec.volumeName", VOLUMES, Uses, REQUIRED),
    (CLAIMS, "spec.dataSourceRef", "", Uses, OPTIONAL),
    (CLAIMS, "spec.volumeAttributesClassName", "storage.k8s.io/volumeattributesclasses", Uses, OPTIONAL),
    (VOLUMES, "spec.csi.driver", "storage.k8s.io/csidrivers", Uses, OPTIONAL),
    (VOLUMES, "spec.csi.nodeStageSecretRef", SECRETS, Reads, REQUIRED),
    (VOLUMES, "spec.csi.nodePublishSecretRef", SECRETS, Reads, REQUIRED),
    (SNAPSHOTS, "status.boundVolumeSnapshotContentName", "snapshot.storage.k8s.io/volumesnapshotcontents", Uses, REQUIRED),
    (INGRESSES, "spec.rules.http.paths.backend.service", SERVICES, ServedBy, REQUIRED),
    (INGRESSES, "spec.defaultBackend.service", SERVICES, ServedBy, REQUIRED),
    (INGRESSES, "spec.tls.secretName", SECRETS, Reads, OPTIONAL),
    (INGRESSES, "spec.ingressClassName", "networking.k8s.io/ingressclasses", Uses, OPTIONAL),
    (HTTP_ROUTES, "spec.rules.backendRefs", SERVICES, ServedBy, REQUIRED),
    (HTTP_ROUTES, "spec.parentRefs", GATEWAYS, Uses, REQUIRED),
    (GATEWAYS, "spec.gatewayClassName", "gateway.networking.k8s.io/gatewayclasses", Uses, REQUIRED),
    (API_SERVICES, "spec.service", SERVICES, ServedBy, REQUIRED),
    (DEFINITIONS, "spec.conversion.webhook.clientConfig.service", SERVICES, ServedBy, REQUIRED),
];

pub fn by_name(scene: Scene, object: &Decoded) -> Vec<Edge> {
    let mut edges = Vec::new();
    for (_, path, resource, relation, is_required) in
        NAMES.iter().filter(|row| row.0 == object.resource())
    {
        for reference in values_at(object, path) {
            let port = &reference["port"];
            let need = match (is_required, *resource) {
                (false, _) => Need::Nothing,
                (true, SERVICES) => Need::Port(
                    port.get("number")
                        .or(port.get("name"))
                        .unwrap_or(port)
                        .clone(),
                ),
                (true, _) => Need::Existence,
            };
            edges.extend(
                target(scene, object, reference, resource)
                    .map(|to| Edge::new(*relation, to).needing(need, Stage::Status)),
            );
        }
    }
    if object.resource() == CLAIMS && object["spec"]["volumeName"].is_null() {
        edges.push(storage_class(scene, object, Stage::Status));
    }
    edges
}

fn target(scene: Scene, from: &Decoded, reference: &Value, resource: &str) -> Option<Key> {
    if reference["kind"].is_string() {
        return scene.resolve(from, reference);
    }
    let namespace = match scene
        .reader
        .records
        .catalog()
        .by_resource(resource)?
        .namespaced
    {
        true => reference["namespace"]
            .as_str()
            .unwrap_or(&from.key().namespace),
        false => "",
    };
    Some(Key::new(
        resource,
        namespace,
        reference.as_str().or(reference["name"].as_str())?,
    ))
}

/// Volumes that were made by hand can have a class that is only a name.
fn storage_class(scene: Scene, claim: &Value, stage: Stage) -> Edge {
    let name = &claim["spec"]["storageClassName"];
    let edge = Edge::new(Uses, Key::new(STORAGE_CLASSES, "", text(name)));
    let is_static = scene.lacks(&edge.to)
        && scene
            .starting_with(&Key::new(VOLUMES, "", ""), text(name))
            .any(|it| {
                it["spec"]["storageClassName"] == *name
                    && it["metadata"]["annotations"][super::facts::PROVISIONED_BY].is_null()
            });
    if is_static {
        edge
    } else {
        edge.needing(Need::Existence, stage)
    }
}

pub fn configuration(_: Scene, object: &Decoded) -> Vec<Edge> {
    let (pod, mut edges) = (object.template(), Vec::new());
    for (resource, field) in [(CONFIG_MAPS, "configMap"), (SECRETS, "secret")] {
        let mut sources = values_at(pod, &format!("spec.volumes.{field}"));
        sources.extend(values_at(
            pod,
            &format!("spec.volumes.projected.sources.{field}"),
        ));
        for container in containers(pod) {
            sources.extend(values_at(
                container,
                &format!("env.valueFrom.{field}KeyRef"),
            ));
            sources.extend(values_at(container, &format!("envFrom.{field}Ref")));
        }
        for source in sources {
            let name = text(source.get("secretName").unwrap_or(&source["name"]));
            let keys = ["key", "items.key"]
                .into_iter()
                .flat_map(|path| values_at(source, path))
                .map(|it| text(it).to_owned())
                .collect();
            let need = if source["optional"] == true {
                Need::Nothing
            } else {
                Need::Existence
            };
            edges.push(Edge {
                keys,
                ..Edge::new(Reads, object.sibling(resource, name)).needing(need, Stage::Start)
            });
        }
    }
    let credentials = references::all(pod, "")
        .into_iter()
        .filter(|(_, place)| *place == Place::VolumeCredentials);
    edges.extend(credentials.map(|(it, _)| Edge::new(Reads, object.sibling(SECRETS, &it.name))));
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
        .map(|name| Edge::new(Reads, object.sibling(SECRETS, text(name))))
        .chain([Edge::new(RunsAs, account_of(object))])
        .collect()
}

pub fn classes(_: Scene, object: &Decoded) -> Vec<Edge> {
    let class = |(resource, field): (&str, &str)| {
        Edge::new(
            Uses,
            Key::new(resource, "", text(&object.template()["spec"][field])),
        )
        .needing(Need::Existence, Stage::Admission)
    };
    [
        ("scheduling.k8s.io/priorityclasses", "priorityClassName"),
        (RUNTIME_CLASSES, "runtimeClassName"),
    ]
    .map(class)
    .into()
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
        .chain(
            templates
                .into_iter()
                .map(|it| storage_class(scene, it, Stage::Status)),
        )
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
    let owners = match scene.is_part(object) {
        true => vec![scene.top(object).key().clone()],
        false => items(&object["metadata"]["ownerReferences"])
            .iter()
            .filter_map(|it| scene.resolve(object, it))
            .collect(),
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
                    &serde_json::json!({"name": value["name"], "namespace": value["namespace"]}),
                    &resource,
                )
            };
            edges.extend(
                scene
                    .resolve(object, value)
                    .or_else(by_kind)
                    .map(|to| Edge::new(Uses, to)),
            );
        } else if let Some(resource) = [SECRETS, CONFIG_MAPS]
            .into_iter()
            .find(|it| stem.ends_with(it.trim_end_matches('s')))
        {
            edges.extend(target(scene, object, value, resource).map(|to| Edge::new(Reads, to)));
        }
        unvisited.extend(items(value).iter().map(|item| (field.clone(), item)));
        unvisited.extend(entries(value).map(|(field, value)| (field.to_lowercase(), value)));
    }
    edges
}
