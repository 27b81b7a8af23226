//! Compares the sandbox's end with its start, over the objects that the caller may read.

use super::nodes::{VOLUMES, is_ready};
use super::sandbox::{Sandbox, has_ready_address};
use audit::Viewer;
use eventstore::Key;
use protocol::{Consequence, Plan, PlanItem};
use reconcilers::{CachedObject, World, scheduler};
use std::collections::{BTreeMap, BTreeSet};
use types::error::shortened;
use types::json::text;
use types::local_volume::KEPT_UNTIL_ANNOTATION;
use types::pod::references::CLAIMS;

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

/// `health` has the new faults. One is left out if the plan has another problem of the same object. `excuse` turns the
/// problems that a program may solve into unknowns.
pub(super) fn of(
    viewer: &Viewer,
    before: &World,
    sandbox: &Sandbox,
    health: Plan,
    excuse: &dyn Fn(&mut [PlanItem]),
) -> Plan {
    let plan = Plan {
        items: sandbox.record.items.clone(),
        incomplete: sandbox.incomplete.clone().or(health.incomplete),
        revision: health.revision,
        unseen: health.unseen,
        not_run: super::not_run::of(viewer, before, sandbox, health.revision),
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
    let mut plan = report.plan;
    excuse(&mut plan.items);
    let name = |it: &PlanItem| {
        it.owner
            .as_ref()
            .or(it.key.as_ref())
            .map(|it| Key::new(&it.resource, &it.namespace, &it.name))
    };
    let known = BTreeSet::from_iter(
        plan.items
            .iter()
            .filter(|it| it.consequence.is_problem())
            .map(name),
    );
    plan.items.extend(
        health
            .items
            .into_iter()
            .filter(|it| !known.contains(&name(it))),
    );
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
    counts.unknown = count(Consequence::Unknown);
    counts.problems = plan
        .items
        .iter()
        .filter(|item| item.consequence.is_problem())
        .count();
    plan.items.sort_by_key(|item| {
        (
            !item.consequence.is_problem(),
            item.consequence != Consequence::Unknown,
        )
    });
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
        let sees = self.viewer.sees_at(key, self.plan.revision);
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
        // A pending pod in the place of another is no new problem.
        let mut was_pending = BTreeMap::<&Key, Vec<&Key>>::new();
        for (cached, _) in self
            .changed("pods")
            .filter_map(|key| before.pod(key))
            .filter(|(it, pod)| pod.node.is_none() && after.of_uid(it.object.uid()).is_none())
        {
            was_pending
                .entry(&workload(before, cached).object.key)
                .or_default()
                .push(&cached.object.key);
        }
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
                if self.sandbox.record.preempted.contains(key) {
                    self.add_pod(
                        Consequence::Preempted,
                        key,
                        owner,
                        "for a pod of higher priority",
                    )
                } else {
                    by_owner.entry(owner).or_default()[0].push(key)
                }
            }
            let Some((cached, pod)) = new else { continue };
            let owner = &workload(after, cached).object.key;
            match (&pod.node, same) {
                // No driver runs in a plan.
                (None, None)
                    if let Some(waiting) = scheduler::awaited_conditions(after, cached) =>
                {
                    let message = format!("it is {waiting}");
                    self.add_pod(Consequence::Unknown, key, owner, &message)
                }
                (None, None) => self.add_pod(
                    if was_pending.get_mut(owner).and_then(Vec::pop).is_some() {
                        Consequence::Warning
                    } else {
                        Consequence::Pending
                    },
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
                if position < started.len() {
                    self.add_pod(Consequence::Restarted, key, owner, "")
                } else if is_stuck {
                    self.add_pod(
                        Consequence::Unreachable,
                        key,
                        owner,
                        "it is evicted from a lost node, and no replacement runs",
                    )
                } else {
                    self.add_pod(Consequence::Deleted, key, owner, "")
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
        for ((key, _), (message, _)) in &self.sandbox.record.refusals {
            let Some(cached) = after.get(key) else {
                continue;
            };
            let old = self
                .before
                .get(key)
                .filter(|old| old.meta.generation == cached.meta.generation);
            let was_refused = old.is_some() && self.was_refused(key);
            let owner = &workload(after, cached).object.key;
            if !was_refused && self.sees(owner) && reported.insert(owner) {
                let consequence = if self.was_refused(owner) {
                    Consequence::Warning
                } else {
                    Consequence::Refused
                };
                self.plan.items.push(item(consequence, owner, message));
            }
        }
    }

    fn was_refused(&self, key: &Key) -> bool {
        self.before.get(key).is_some_and(|it| {
            types::conditions::find(&it.object.to_value()["status"], "ReplicaFailure").is_some()
        })
    }

    fn services(&mut self) {
        for key in &self.sandbox.record.emptied {
            let service = Key::new("services", key.namespace.clone(), key.name.clone());
            let [had, has] = [self.before, &self.sandbox.world].map(|world| {
                world
                    .get(key)
                    .is_some_and(|it| has_ready_address(&it.object))
            });
            if self.sandbox.world.get(&service).is_none() {
                if self.keeps_a_pod(key) && self.sees(&service) {
                    self.plan.items.push(item(
                        Consequence::NoEndpoints,
                        &service,
                        "it is deleted while its pods still serve",
                    ));
                }
            } else if had && self.sees(&service) {
                self.plan.items.push(if has {
                    item(
                        Consequence::Interrupted,
                        &service,
                        "it has no ready endpoint until a new pod is ready",
                    )
                } else {
                    item(
                        Consequence::NoEndpoints,
                        &service,
                        "it is left without a ready endpoint",
                    )
                });
            }
        }
    }

    fn keeps_a_pod(&self, endpoints: &Key) -> bool {
        let before = self
            .before
            .get(endpoints)
            .map_or_default(|it| it.object.to_value());
        let mut pods = diagnosis::status::addresses(&before, "addresses").map(|it| {
            Key::new(
                "pods",
                endpoints.namespace.clone(),
                text(&it["targetRef"]["name"]),
            )
        });
        pods.any(|key| {
            self.sandbox
                .world
                .get(&key)
                .is_some_and(|it| !it.object.is_terminating())
        })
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
}
