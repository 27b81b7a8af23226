//! For a plan: the program that was not run, and may create what a new object lacks.

use std::collections::BTreeSet;

use admission::rbac::{Policy, role_key};
use eventstore::Key;
use types::access::{Access, Decision, User};

use crate::graph::{self, Relation, selectors};
use crate::object::Decoded;
use crate::resources::{CLAIMS, CLUSTER_ROLE_BINDINGS, ROLE_BINDINGS, WORKLOADS};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::status;

/// `written` has the objects of the change.
pub fn of(scene: Scene, missing: &Key, written: &BTreeSet<Key>) -> Option<String> {
    let customs = written
        .iter()
        .filter(|key| graph::is_custom(scene, &key.resource));
    let names_it = |custom: &Decoded| {
        let edges = graph::edges(scene, custom, &[Stage::Start]);
        edges
            .iter()
            .any(|it| it.to == *missing && it.relation != Relation::OwnedBy)
    };
    if let Some(custom) = customs.filter_map(|key| scene.get(key)).find(names_it) {
        return Some(format!("the operator of {}", custom.key()));
    }
    let workloads = written
        .iter()
        .filter(|key| WORKLOADS.contains(&&*key.resource));
    let mut running = workloads
        .filter_map(|key| scene.get(key))
        .filter(|it| it["spec"]["replicas"] != 0);
    let creator = running.find(|it| may_create(scene, &graph::account_of(it), missing))?;
    Some(creator.key().to_string())
}

/// The external provisioner for which one of a workload's claims waits.
pub fn provisioner(scene: Scene, pod: &Key) -> Option<String> {
    let edges = graph::needs(scene, &scene.get(pod)?, &[Stage::Scheduling]);
    let claims = edges
        .iter()
        .filter(|it| it.to.resource == CLAIMS)
        .filter_map(|it| scene.get(&it.to));
    claims
        .filter(|it| status::symptom(CLAIMS, it).is_some())
        .find_map(|claim| {
            let annotations = &claim["metadata"]["annotations"];
            let asked = annotations["volume.kubernetes.io/storage-provisioner"].as_str()?;
            let is_external = asked != types::local_volume::PROVISIONER;
            is_external.then(|| format!("the provisioner {asked}"))
        })
}

/// The autoscaler whose minimum would give a budget a pod to spare.
pub fn autoscaler(scene: Scene, budget: &Decoded) -> Option<String> {
    let needed = status::number(&budget["spec"]["minAvailable"]);
    let workloads = selectors::workloads(scene, budget);
    let edges = workloads
        .iter()
        .flat_map(|it| selectors::autoscalers(scene, it));
    let mut autoscalers = edges.filter_map(|edge| scene.get(&edge.to));
    let enough =
        autoscalers.find(|it| needed > 0 && status::number(&it["spec"]["minReplicas"]) > needed)?;
    Some(enough.key().to_string())
}

fn may_create(scene: Scene, account: &Key, target: &Key) -> bool {
    let mut policy = Policy::default();
    let cluster_wide = scene.starting_with(&Key::new(CLUSTER_ROLE_BINDINGS, "", ""), &account.name);
    let local = scene.starting_with(
        &Key::new(ROLE_BINDINGS, target.namespace.clone(), ""),
        &account.name,
    );
    for binding in cluster_wide.chain(local) {
        policy.update(binding.key(), Some(&binding));
        if let Some(role) =
            role_key(&binding, &binding.key().namespace).and_then(|key| scene.get(&key))
        {
            policy.update(role.key(), Some(&role));
        }
    }
    let user = User {
        name: format!(
            "system:serviceaccount:{}:{}",
            account.namespace, account.name
        ),
        ..User::default()
    };
    let (group, resource) = target
        .resource
        .split_once('/')
        .unwrap_or(("", &target.resource));
    let access = Access::to("create", group, resource, &target.namespace, "");
    matches!(policy.decide(&user, &access), Decision::Allow(_))
}
