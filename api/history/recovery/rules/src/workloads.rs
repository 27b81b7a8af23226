//! What `reckon recover --without-nodes` leaves out: Nodes with the objects that describe them, and the pods of controllers.
//! Other running pods are scheduled again, because the pod garbage collector would delete them if their node did not return.

use super::{NODES, Note, PODS, Plan, contains, controller, is_running, owners};
use kinds::catalog::Catalog;
use restore_rules::volumes::{VOLUMES, claim_of};
use serde_json::json;
use std::collections::BTreeSet;
use types::error::StatusError;
use types::json::take_from;
use types::local_volume::LocalVolume;

/// A returning agent must not find these dependents of its former Node. The garbage collector removes all other dependents.
const OF_NODES: [&str; 3] = [
    "storage.k8s.io/csinodes",
    "coordination.k8s.io/leases",
    "resource.k8s.io/resourceslices",
];

pub(super) fn remove(plan: &mut Plan) -> Result<(), StatusError> {
    let catalog = Catalog::builtin();
    let pods = catalog.by_resource(PODS).expect("pods are built in");
    let mut removed = BTreeSet::from_iter(plan.list(NODES).iter().map(|node| node.uid()));
    for pod in plan.list(PODS) {
        let was = pod.to_value();
        if controller(&was).is_some() {
            removed.insert(pod.uid());
        } else if is_running(&was) && !pod.is_terminating() {
            plan.edit(&pod.key, |pod| {
                pods.strategy.restore().prepare_recreate(pod);
                pod["status"] = json!({"phase": "Pending"});
                take_from(&was["status"], &mut pod["status"], "qosClass");
            })?;
        }
    }
    plan.objects.retain(|key, object| {
        let is_nodes = OF_NODES.contains(&key.resource.as_str())
            && contains(object, r#""kind":"Node""#)
            && owners(&object.to_value())
                .iter()
                .any(|owner| removed.contains(owner));
        !is_nodes && !removed.contains(&object.uid())
    });

    note_local_volumes(plan);
    Ok(())
}

fn note_local_volumes(plan: &mut Plan) {
    for volume in plan.list(VOLUMES) {
        let value = volume.to_value();
        let Some(local) = LocalVolume::read(&value).filter(LocalVolume::has_data) else {
            continue;
        };

        let claim =
            claim_of(&value).map(|it| format!(", for the claim {}/{}", it.namespace, it.name));
        plan.notes.on_lost_nodes.push(Note {
            object: volume.key.to_string(),
            what: format!("on the node {}{}", local.node, claim.unwrap_or_default()),
        });
    }
}
