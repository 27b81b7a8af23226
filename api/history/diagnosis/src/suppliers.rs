//! For a plan: the program that was not run, and may create what a new object lacks.

use std::collections::BTreeSet;

use admission::rbac::{Policy, role_key};
use eventstore::Key;
use types::access::{Access, Decision, User};
use types::json::{text, values_at};

use crate::graph::{self, Edge, Need, Relation, selectors};
use crate::object::{Decoded, containers};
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
    let creator = running.find(|it| supplies(scene, it, missing))?;
    Some(creator.key().to_string())
}

/// A right to create the kind is not enough, because it would excuse every misspelt name. The workload must also name the object.
fn supplies(scene: Scene, workload: &Decoded, missing: &Key) -> bool {
    let needs = graph::needs(scene, workload, Stage::ALL);
    let needs_it = |it: &Edge| {
        it.to == *missing && it.need != Need::Continuity && it.relation != Relation::Calls
    };
    if needs.iter().any(needs_it) {
        return false;
    }

    let rights = Rights::of(scene, &graph::account_of(workload), &missing.namespace);
    rights.allow_creation(missing) && (has_literal(workload, &missing.name) || rights.name(missing))
}

/// Whether a command, an argument or a literal variable has the name as a whole word, as in `--secret-name=webhook-cert`.
fn has_literal(workload: &Decoded, name: &str) -> bool {
    let is_separator = |it: char| !it.is_ascii_alphanumeric() && !"-.".contains(it);
    let paths = ["command", "args", "env.value"];
    let literals =
        containers(workload.template()).flat_map(|it| paths.map(|path| values_at(it, path)));
    let mut words = literals
        .flatten()
        .flat_map(|it| text(it).split(is_separator));
    words.any(|it| it == name)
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

/// What a service account may do in one namespace.
struct Rights {
    user: User,
    policy: Policy,
}

impl Rights {
    fn of(scene: Scene, account: &Key, namespace: &str) -> Self {
        let mut policy = Policy::default();
        let places = [
            Key::new(CLUSTER_ROLE_BINDINGS, "", ""),
            Key::new(ROLE_BINDINGS, namespace, ""),
        ];
        for binding in places
            .iter()
            .flat_map(|it| scene.starting_with(it, &account.name))
        {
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
        Self { user, policy }
    }

    fn allow_creation(&self, target: &Key) -> bool {
        self.allow("create", target, "")
    }

    /// Whether a rule has the object in its `resourceNames`. That shows as a right for this name which another name lacks.
    fn name(&self, target: &Key) -> bool {
        let mut verbs = ["get", "list", "watch", "update", "patch", "delete"].into_iter();
        verbs.any(|verb| self.allow(verb, target, &target.name) && !self.allow(verb, target, ""))
    }

    fn allow(&self, verb: &str, target: &Key, name: &str) -> bool {
        let (group, resource) = target
            .resource
            .split_once('/')
            .unwrap_or(("", &target.resource));
        let access = Access::to(verb, group, resource, &target.namespace, name);
        matches!(self.policy.decide(&self.user, &access), Decision::Allow(_))
    }
}
