//! The dependency graph, as a table of the ways in which one object depends on others. An edge's target need not exist.

mod addresses;
mod devices;
mod edge;
pub mod facts;
pub mod governors;
mod references;
pub mod selectors;
pub mod volumes;

pub use edge::{Edge, Need, Relation, Spread};
pub use references::account_of;

use std::collections::BTreeSet;

use eventstore::Key;
use protocol::UnseenReason;
use types::references::DEVICE_CLASSES;

use crate::object::Decoded;
use crate::resources::{
    AUTOSCALERS, BUDGETS, CLAIMS, CLUSTER_ROLE_BINDINGS, ROLE_BINDINGS, SERVICE_ACCOUNTS, SERVICES,
    STORAGE_CLASSES, VOLUMES, WEBHOOKS, has_pod_spec,
};
use crate::scene::Scene;
use crate::stage::Stage::{
    self, Admission, Connection, Image, Node, Runtime, Scheduling, Start, Status,
};
use crate::stage::{Stages, overlap};
use Holder::{Any, Custom, Of, Pods};

/// Of one row for one object.
const MAX_EDGES: usize = 500;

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
    (Of(&[SERVICES, BUDGETS]), Stage::ALL, selectors::selected),
    (Of(&[AUTOSCALERS]), Stage::ALL, references::scale_target),
    (Of(&WEBHOOKS), Stage::ALL, governors::backends),
    (Custom, Stage::ALL, references::of_custom),
];

/// Those of them that come from addresses in a pod's configuration.
const CALLS: &[Row] = &[(Pods, &[Runtime, Connection], addresses::services)];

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
    (Of(&[CLAIMS]), Stage::ALL, volumes::node),
    (Of(&[STORAGE_CLASSES, VOLUMES]), Stage::ALL, facts::driver),
    (Custom, &[Status], references::owned),
    (Custom, &[Status], facts::operator),
];

/// The edges to what selects a workload. The workload does not depend on these.
const SELECTORS: &[Row] = &[(Pods, &[Status], selectors::selectors)];

pub fn edges(scene: Scene, object: &Decoded, stages: Stages) -> Vec<Edge> {
    [NEEDS, CALLS, INFLUENCES, SELECTORS]
        .iter()
        .flat_map(|rows| of_rows(rows, scene, object, stages))
        .collect()
}

pub fn needs(scene: Scene, object: &Decoded, stages: Stages) -> Vec<Edge> {
    let mut edges = of_rows(NEEDS, scene, object, stages);
    edges.extend(of_rows(CALLS, scene, object, stages));
    edges.retain(|edge| edge.need != Need::Nothing);
    edges
}

/// All that an object may depend on, without a bound. It has each Service that an address could mean, whether that exists or not.
pub fn targets(scene: Scene, object: &Decoded) -> BTreeSet<Key> {
    let rows = NEEDS.iter().chain(INFLUENCES);
    let rows = rows.filter(|(holder, _, _)| holder.includes(scene, object.resource()));
    let edges = rows.flat_map(|(_, _, find)| find(scene, object));

    let mut targets = BTreeSet::from_iter(edges.map(|it| it.to));
    if has_pod_spec(object.resource()) {
        targets.extend(addresses::possible_services(scene, object));
    }
    targets.retain(Key::well_formed);
    targets
}

pub fn is_custom(scene: Scene, resource: &str) -> bool {
    scene
        .reader
        .records
        .catalog()
        .by_resource(resource)
        .is_some_and(|kind| kind.definition.is_some())
}

impl Holder {
    fn includes(&self, scene: Scene, resource: &str) -> bool {
        match self {
            Any => true,
            Pods => has_pod_spec(resource),
            Custom => is_custom(scene, resource),
            Of(resources) => resources.contains(&resource),
        }
    }
}

fn of_rows(rows: &[Row], scene: Scene, object: &Decoded, stages: Stages) -> Vec<Edge> {
    let mut all = Vec::new();
    let mut targets = BTreeSet::new();
    for (holder, when, find) in rows {
        if !holder.includes(scene, object.resource()) || !overlap(when, stages) {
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
            let is_new_target = targets.insert(edge.to.clone());
            if edge.to.well_formed() && (is_new_target || !all.contains(&edge)) {
                all.push(edge);
            }
        }
    }
    all
}
