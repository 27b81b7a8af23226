//! Edges from a pod to its ResourceClaims and templates, from those to their DeviceClasses, and on to the ResourceSlices.

use eventstore::Key;
use types::json::text;
use types::quota::RESOURCE_CLAIMS;

use super::edge::{Edge, Need, Relation};
use crate::object::{Decoded, values_at};
use crate::scene::Scene;
use crate::stage::Stage;

const TEMPLATES: &str = "resource.k8s.io/resourceclaimtemplates";
pub const CLASSES: &str = "resource.k8s.io/deviceclasses";
pub const REQUESTS: [&str; 2] = [RESOURCE_CLAIMS, TEMPLATES];

fn needs(to: Key) -> Edge {
    Edge::new(Relation::Uses, to).needing(Need::Existence, Stage::Scheduling)
}

pub fn claims(_: Scene, object: &Decoded) -> Vec<Edge> {
    let paths = [
        (RESOURCE_CLAIMS, "spec.resourceClaims.resourceClaimName"),
        (TEMPLATES, "spec.resourceClaims.resourceClaimTemplateName"),
    ];
    paths
        .into_iter()
        .flat_map(|(resource, path)| {
            values_at(object.template(), path)
                .into_iter()
                .map(|it| needs(object.sibling(resource, text(it))))
        })
        .collect()
}

pub fn classes(_: Scene, object: &Decoded) -> Vec<Edge> {
    let spec = object["spec"].get("spec").unwrap_or(&object["spec"]);
    let names = [
        "devices.requests.exactly.deviceClassName",
        "devices.requests.firstAvailable.deviceClassName",
    ]
    .into_iter()
    .flat_map(|it| values_at(spec, it));
    names
        .map(|it| needs(Key::new(CLASSES, "", text(it))))
        .collect()
}

/// Those of the drivers that its selectors mention, or all if it has none.
pub fn slices(scene: Scene, class: &Decoded) -> Vec<Edge> {
    let selectors = values_at(&class["spec"], "selectors.cel.expression");
    let slices = scene
        .list("resource.k8s.io/resourceslices", "")
        .filter(|slice| {
            selectors.is_empty()
                || selectors
                    .iter()
                    .any(|it| text(it).contains(text(&slice["spec"]["driver"])))
        });
    slices
        .map(|it| Edge::new(Relation::ServedBy, it.key().clone()))
        .collect()
}
