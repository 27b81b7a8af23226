//! Names what would also act on the changed objects, and has no part in a plan.

use super::report::workload;
use super::sandbox::Sandbox;
use audit::Viewer;
use eventstore::Key;
use kinds::catalog::Catalog;
use reconcilers::{World, autoscaler, scheduler};
use std::collections::BTreeSet;

const MAX_NAMES: usize = 100;
const PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";

pub(super) fn of(viewer: &Viewer, before: &World, sandbox: &Sandbox, revision: u64) -> Vec<String> {
    let (mut names, mut resources, builtin) =
        (BTreeSet::new(), BTreeSet::new(), Catalog::builtin());
    for key in sandbox
        .record
        .changed
        .keys()
        .filter(|key| key.resource != "events" && viewer.sees_at(key, revision))
    {
        resources.insert(&key.resource);
        let Some((world, cached)) = [&sandbox.world, before]
            .into_iter()
            .find_map(|world| Some((world, world.get(key)?)))
        else {
            continue;
        };
        let owner = &workload(world, cached).object.key.resource;
        if builtin.by_resource(owner).is_none() {
            names.insert(format!("the operator of {owner}"));
        }
        if !autoscaler::autoscalers_of(world, cached).is_empty() {
            names.insert(format!("the autoscaler of {key}"));
        }
        if let Some(pod) = cached.pod().filter(|pod| pod.node.is_none()) {
            names.insert(if scheduler::handles(world, &pod.scheduler) {
                "any node autoscaler".to_owned()
            } else {
                format!("the scheduler {}", pod.scheduler)
            });
        }
        if cached.object.is_terminating() && sandbox.world.get(key).is_some() {
            names.extend(
                cached
                    .meta
                    .finalizers
                    .iter()
                    .filter(|name| !name.starts_with("kubernetes.io/"))
                    .map(|name| format!("the finalizer {name}")),
            );
        }
        match &*key.resource {
            "batch/cronjobs" => drop(names.insert("the schedules of CronJobs".to_owned())),
            "persistentvolumeclaims" if !stays_bound(before, sandbox, key) => {
                let claim = cached.object.to_value();
                let provisioner = claim["metadata"]["annotations"][PROVISIONER]
                    .as_str()
                    .filter(|name| *name != types::local_volume::PROVISIONER);
                names.extend(provisioner.map(|name| format!("the provisioner {name}")));
            }
            _ => {}
        }
    }
    let catalog = sandbox.registry.catalogs().current();
    let webhooks = resources
        .iter()
        .filter_map(|resource| catalog.by_resource(resource))
        .flat_map(|kind| sandbox.registry.webhooks_for(kind));
    let webhooks = BTreeSet::from_iter(webhooks.map(|name| format!("the webhook {name}")));
    webhooks.into_iter().chain(names).take(MAX_NAMES).collect()
}

/// Whether only controllers write a bound claim, as when its pods come and go. Its provisioner then has nothing to do.
fn stays_bound(before: &World, sandbox: &Sandbox, claim: &Key) -> bool {
    let (Some(old), Some(new)) = (before.get(claim), sandbox.world.get(claim)) else {
        return false;
    };
    let is_kept = old.object.uid() == new.object.uid() && !new.object.is_terminating();
    let was_bound = old.object.to_value()["status"]["phase"] == "Bound";
    was_bound && is_kept && !sandbox.record.written.contains(claim)
}
