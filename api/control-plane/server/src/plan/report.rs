//! Compares the sandbox's end with its start, over the objects that the caller may read.

use super::nodes::{VOLUMES, is_ready};
use super::sandbox::{Sandbox, has_ready_address};
use eventstore::Key;
use history::Viewer;
use protocol::{Consequence, Plan, PlanItem};
use reconcilers::{CachedObject, World};
use std::collections::{BTreeMap, BTreeSet};
use types::error::shortened;
use types::json::text;
use types::local_volume::KEPT_UNTIL_ANNOTATION;
use types::pod::references::{self, CLAIMS, CONFIG_MAPS, SECRETS};

const MAX_ITEMS: usize = 5_000;
const MAX_OWNERS: usize = 4;

struct Report<'a> {
    viewer: &'a Viewer,
    before: &'a World,
    sandbox: &'a Sandbox,
    plan: Plan,
}

pub(super) fn item(consequence: Consequence, key: &Key, message: impl Into<String>) -> PlanItem {
    PlanItem {
        consequence,
        key: Some(key.into()),
        message: shortened(message.into()),
        ..PlanItem::default()
    }
}

pub(super) fn of(viewer: &Viewer, before: &World, sandbox: &Sandbox) -> Plan {
    let plan = Plan {
        items: sandbox.record.items.clone(),
        incomplete: sandbox.incomplete.clone(),
        not_run: super::not_run::of(viewer, before, sandbox),
        ..Plan::default()
    };
    let mut report = Report {
        viewer,
        before,
        sandbox,
        plan,
    };
    report.pods();
    report.refusals();
    report.services();
    report.volumes();
    report.references();
    let mut plan = report.plan;
    let count = |wanted| {
        plan.items
            .iter()
            .filter(|item| item.consequence == wanted)
            .count()
    };
    let counts = &mut plan.counts;
    (counts.restarted, counts.preempted, counts.pending) = (
        count(Consequence::Restarted),
        count(Consequence::Preempted),
        count(Consequence::Pending),
    );
    (counts.refused, counts.blocked) = (count(Consequence::Refused), count(Consequence::Blocked));
    (counts.no_endpoints, counts.volumes_deleted) = (
        count(Consequence::NoEndpoints),
        count(Consequence::VolumeDeleted),
    );
    counts.problems = plan
        .items
        .iter()
        .filter(|item| item.consequence.is_problem())
        .count();
    plan.items
        .sort_by_key(|item| !item.consequence.is_problem());
    plan.omitted = plan.items.len().saturating_sub(MAX_ITEMS);
    plan.items.truncate(MAX_ITEMS);
    plan
}

/// The outermost controller of an object, or the object itself.
pub(super) fn workload<'a>(world: &'a World, object: &'a CachedObject) -> &'a CachedObject {
    (0..MAX_OWNERS).fold(object, |object, _| {
        world.controller_of(object).map_or(object, AsRef::as_ref)
    })
}

impl<'a> Report<'a> {
    fn changed(&self, resource: &'static str) -> impl Iterator<Item = &'a Key> + use<'a> {
        self.sandbox
            .record
            .changed
            .keys()
            .filter(move |key| key.resource == resource)
    }

    fn sees(&mut self, key: &Key) -> bool {
        let sees = self.viewer.sees(key);
        self.plan.hidden |= !sees;
        sees
    }

    fn add_pod(&mut self, consequence: Consequence, key: &Key, owner: &Key, message: &str) {
        self.plan.items.push(PlanItem {
            owner: (owner != key).then(|| owner.into()),
            ..item(consequence, key, message)
        });
    }

    /// A workload's stopped pods count as restarted as far as it has started others.
    fn pods(&mut self) {
        let (before, after) = (self.before, &self.sandbox.world);
        let mut by_owner = BTreeMap::<&Key, [Vec<&Key>; 2]>::new();
        for key in self.changed("pods") {
            let [old, new] = [before, after].map(|world| {
                world
                    .pod(key)
                    .filter(|(cached, pod)| !cached.object.is_terminating() && !pod.finished())
            });
            let same = old
                .filter(|(old, _)| new.is_some_and(|(new, _)| new.object.uid() == old.object.uid()))
                .map(|(_, pod)| pod);
            if !self.sees(key) {
                continue;
            }
            if let (Some((cached, _)), None) = (old, same) {
                let owner = &workload(before, cached).object.key;
                self.plan.counts.stopped += 1;
                match self.sandbox.record.preempted.contains(key) {
                    true => self.add_pod(
                        Consequence::Preempted,
                        key,
                        owner,
                        "for a pod of higher priority",
                    ),
                    false => by_owner.entry(owner).or_default()[0].push(key),
                }
            }
            let Some((cached, pod)) = new else { continue };
            let owner = &workload(after, cached).object.key;
            match (&pod.node, same) {
                (None, None) => self.add_pod(
                    Consequence::Pending,
                    key,
                    owner,
                    pod.scheduled
                        .as_ref()
                        .map_or("the scheduler has not bound it", |(_, _, message)| message),
                ),
                (None, Some(_)) => {}
                (Some(_), _) if same.is_none_or(|old| old.node.is_none()) => {
                    by_owner.entry(owner).or_default()[1].push(key)
                }
                // A DaemonSet's pod is of no use without its node.
                (Some(node), _)
                    if is_ready(before, node)
                        && !is_ready(after, node)
                        && owner.resource != "apps/daemonsets" =>
                {
                    self.add_pod(
                        Consequence::Unreachable,
                        key,
                        owner,
                        "it stays on a lost node",
                    )
                }
                (Some(_), _) if same.is_some_and(|old| old.images != pod.images) => self.add_pod(
                    Consequence::Restarted,
                    key,
                    owner,
                    "in place, with another image",
                ),
                (Some(_), _) => {}
            }
        }
        for (owner, [stopped, started]) in by_owner {
            self.plan.counts.started += started.len();
            for (position, key) in stopped.iter().enumerate() {
                let is_stuck = after
                    .pod(key)
                    .and_then(|(_, pod)| pod.node.as_ref())
                    .is_some_and(|node| !is_ready(after, node));
                match position < started.len() {
                    true => self.add_pod(Consequence::Restarted, key, owner, ""),
                    false if is_stuck => self.add_pod(
                        Consequence::Unreachable,
                        key,
                        owner,
                        "it is evicted from a lost node, and no replacement runs",
                    ),
                    false => self.add_pod(Consequence::Deleted, key, owner, ""),
                }
            }
            started
                .iter()
                .skip(stopped.len())
                .for_each(|key| self.add_pod(Consequence::Created, key, owner, ""));
        }
    }

    fn refusals(&mut self) {
        let (after, mut reported) = (&self.sandbox.world, BTreeSet::new());
        for ((key, _), message) in &self.sandbox.record.refusals {
            let Some(cached) = after.get(key) else {
                continue;
            };
            let old = self
                .before
                .get(key)
                .filter(|old| old.meta.generation == cached.meta.generation);
            let was_refused = old.is_some_and(|old| {
                types::conditions::find(&old.object.to_value()["status"], "ReplicaFailure")
                    .is_some()
            });
            let owner = &workload(after, cached).object.key;
            if !was_refused && self.sees(owner) && reported.insert(owner) {
                self.plan
                    .items
                    .push(item(Consequence::Refused, owner, message));
            }
        }
    }

    fn services(&mut self) {
        for key in &self.sandbox.record.emptied {
            let service = Key::new("services", key.namespace.clone(), key.name.clone());
            let [had, has] = [self.before, &self.sandbox.world].map(|world| {
                world
                    .get(key)
                    .is_some_and(|it| has_ready_address(&it.object))
            });
            if had && self.sandbox.world.get(&service).is_some() && self.sees(&service) {
                self.plan.items.push(match has {
                    true => item(
                        Consequence::Interrupted,
                        &service,
                        "it has no ready endpoint until a new pod is ready",
                    ),
                    false => item(
                        Consequence::NoEndpoints,
                        &service,
                        "it is left without a ready endpoint",
                    ),
                });
            }
        }
    }

    /// A volume is named by its claim, which a namespace's users may read.
    fn volumes(&mut self) {
        for key in self.changed(VOLUMES) {
            let [old, new] = [self.before, &self.sandbox.world]
                .map(|world| world.get(key).map(|it| it.object.to_value()));
            let is_doomed = |volume: &serde_json::Value| {
                volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete"
                    && matches!(text(&volume["status"]["phase"]), "Released" | "Failed")
            };
            let Some(old) =
                old.filter(|old| !is_doomed(old) && old["spec"]["claimRef"].is_object())
            else {
                continue;
            };
            let claim = Key::new(
                CLAIMS,
                text(&old["spec"]["claimRef"]["namespace"]),
                text(&old["spec"]["claimRef"]["name"]),
            );
            if new.as_ref().map_or(
                old["spec"]["persistentVolumeReclaimPolicy"] == "Delete",
                is_doomed,
            ) && self.sees(&claim)
            {
                let is_kept = new.is_some_and(|new| {
                    new["metadata"]["annotations"][KEPT_UNTIL_ANNOTATION].is_string()
                });
                let when = if is_kept {
                    ", once its class no longer keeps it"
                } else {
                    ""
                };
                self.plan.items.push(item(
                    Consequence::VolumeDeleted,
                    &claim,
                    format!("the data of its volume {} is deleted{when}", key.name),
                ));
            }
        }
    }

    /// The sandbox's nodes start any pod, so a missing ConfigMap or Secret is looked for here: once for each ReplicaSet or other controller.
    fn references(&mut self) {
        let after = &self.sandbox.world;
        let removed = self
            .changed(CONFIG_MAPS)
            .chain(self.changed(SECRETS))
            .filter(|key| after.get(key).is_none());
        let namespaces = BTreeSet::from_iter(removed.map(|key| key.namespace.as_str()));
        let pods = self.changed("pods").filter_map(|key| after.get(key)).chain(
            namespaces
                .iter()
                .flat_map(|name| after.list("pods", Some(name))),
        );
        let mut seen = BTreeSet::new();
        for pod in
            pods.filter(|pod| seen.insert(pod.meta.controller_uid().unwrap_or(pod.object.uid())))
        {
            let key = &pod.object.key;
            for reference in references::sent_to_agent(&pod.object.to_value(), &key.name)
                .iter()
                .filter(|it| [CONFIG_MAPS, SECRETS].contains(&it.resource))
            {
                let needed = Key::new(
                    reference.resource,
                    key.namespace.clone(),
                    reference.name.clone(),
                );
                let is_news = self.before.get(&needed).is_some()
                    || self.before.of_uid(pod.object.uid()).is_none();
                if is_news
                    && after.get(&needed).is_none()
                    && self.viewer.sees(key)
                    && self.viewer.sees(&needed)
                {
                    let message = format!(
                        "it refers to {needed}, which would not exist; unless that is optional, a container cannot start"
                    );
                    self.plan.items.push(item(
                        Consequence::Warning,
                        &workload(after, pod).object.key,
                        message,
                    ));
                }
            }
        }
    }
}
