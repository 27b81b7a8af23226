//! Edges from a DeviceClass to its ResourceSlices.

use types::json::{text, values_at};

use super::edge::{Edge, Relation};
use crate::object::Decoded;
use crate::scene::Scene;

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
