//! The dependency graph, as a table of the ways in which one object depends on others. An edge's target need not exist.

mod addresses;
mod devices;
mod edge;
pub mod facts;
mod governors;
mod references;
pub mod selectors;

pub use edge::{Edge, Need, Relation, Spread};
pub use references::account_of;

use protocol::UnseenReason;
use types::references::DEVICE_CLASSES;

use crate::object::Decoded;
use crate::resources::{
    AUTOSCALERS, BUDGETS, CLUSTER_ROLE_BINDINGS, ROLE_BINDINGS, SERVICE_ACCOUNTS, SERVICES,
    STORAGE_CLASSES, VOLUMES, WEBHOOKS, has_pod_spec,
};
use crate::scene::Scene;
use crate::stage::Stage::{
    self, Admission, Connection, Image, Node, Runtime, Scheduling, Start, Status,
};
use crate::stage::{Stages, overlap};
use Holder::{Any, Custom, Of, Pods};

/// Of one row for one object.
const MAX_EDGES: usize = 100;

enum Holder {
    Any,
    /// Workloads and pods.
    Pods,
    Custom,
    Of(&'static [&'static str]),
}

/// The objects that have such edges, the stages at which they matter, and their source.
type Row = (Holder, Stages, fn(Scene, &Decoded) -> Vec<Edge>);

/// The edges that can fail to resolve.
const NEEDS: &[Row] = &[
    (Any, Stage::ALL, references::by_name),
    (
        Pods,
        &[Start, Runtime, Connection],
        references::configuration,
    ),
    (Pods, &[Admission, Start, Runtime], references::account),
    (Pods, &[Admission, Scheduling], references::classes),
    (Pods, &[Image], references::pull_secrets),
    (Pods, &[Scheduling, Start], references::claims),
    (Pods, &[Scheduling], references::device_claims),
    (Pods, &[Admission], governors::webhooks),
    (Pods, &[Runtime, Connection], addresses::services),
    (Of(&[SERVICES, BUDGETS]), Stage::ALL, selectors::selected),
    (Of(&[AUTOSCALERS]), Stage::ALL, references::scale_target),
    (Of(&WEBHOOKS), Stage::ALL, governors::backends),
    (Custom, Stage::ALL, references::of_custom),
];

const INFLUENCES: &[Row] = &[
    (Any, Stage::ALL, references::owners),
    (
        Pods,
        &[Admission, Scheduling, Runtime, Connection],
        governors::namespace,
    ),
    (Pods, &[Admission], governors::quotas_and_policies),
    (Pods, &[Runtime, Connection], selectors::network_policies),
    (
        Pods,
        &[Admission, Scheduling, Status],
        selectors::autoscalers,
    ),
    (Pods, &[Runtime], addresses::name_server),
    (Pods, &[Status], selectors::selectors),
    (Pods, &[Node], facts::node),
    (Pods, &[Scheduling], selectors::nodes),
    (Of(&[DEVICE_CLASSES]), &[Scheduling], devices::slices),
    (Pods, &[Scheduling, Image, Start, Runtime], facts::mutators),
    (Of(&[SERVICE_ACCOUNTS]), &[Runtime], governors::bindings),
    (
        Of(&[ROLE_BINDINGS, CLUSTER_ROLE_BINDINGS]),
        Stage::ALL,
        governors::role,
    ),
    (
        Of(&governors::POLICY_BINDINGS),
        Stage::ALL,
        governors::policy,
    ),
    (Of(&[STORAGE_CLASSES, VOLUMES]), Stage::ALL, facts::driver),
    (Custom, &[Status], references::owned),
    (Custom, &[Status], facts::operator),
];

pub fn edges(scene: Scene, object: &Decoded, stages: Stages) -> Vec<Edge> {
    [NEEDS, INFLUENCES]
        .iter()
        .flat_map(|rows| of_rows(rows, scene, object, stages))
        .collect()
}

pub fn needs(scene: Scene, object: &Decoded, stages: Stages) -> Vec<Edge> {
    let mut edges = of_rows(NEEDS, scene, object, stages);
    edges.retain(|edge| edge.need != Need::Nothing);
    edges
}

pub fn is_custom(scene: Scene, resource: &str) -> bool {
    scene
        .reader
        .records
        .catalog()
        .by_resource(resource)
        .is_some_and(|kind| kind.definition.is_some())
}

fn of_rows(rows: &[Row], scene: Scene, object: &Decoded, stages: Stages) -> Vec<Edge> {
    let (resource, mut all) = (object.resource(), Vec::new());
    for (holder, when, find) in rows {
        let applies = match holder {
            Any => true,
            Pods => has_pod_spec(resource),
            Custom => is_custom(scene, resource),
            Of(resources) => resources.contains(&resource),
        };
        if !applies || !overlap(when, stages) {
            continue;
        }
        let limit = all.len() + MAX_EDGES;
        for edge in find(scene, object) {
            if all.len() == limit {
                scene.reader.miss(
                    &UnseenReason::Limit,
                    format!("more dependencies of {}", object.key()),
                );
                break;
            }
            if edge.to.well_formed() && !all.contains(&edge) {
                all.push(edge);
            }
        }
    }
    all
}
