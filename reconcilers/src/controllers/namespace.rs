//! Namespace deletion: deletes every object in a terminating namespace, respecting finalizers and grace periods, then removes its finalizer.
//!
//! Pods go first (KEP-5080), so that none runs without its NetworkPolicies and Secrets. No object can be added meanwhile, because every
//! creation expects its namespace to be active. The namespace's conditions report what remains.
//! Follows Kubernetes' pkg/controller/namespace.

use super::aggregated;
use super::served_kinds::{ESTABLISHED, ServedKinds, serving_changed};
use crate::runtime::change::{delete, finalize, unchanged, update_status};
use crate::runtime::{Decision, Draft, Reconciler, Refusal, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Delta, Index, World, resource};
use eventstore::{Intent, Key, Time};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::conditions::{self, Condition};
use types::decode;
use types::definition::DEFINITIONS;
use types::json::text;
use types::k8s_openapi::api::core::v1::Namespace;

pub const NAME: &str = "namespace-controller";

/// Of `spec.finalizers`: ours.
const FINALIZER: &str = "kubernetes";

const CONTENT_FAILURE: &str = "NamespaceDeletionContentFailure";

/// How many objects one decision deletes; more follow once these are folded.
const MAX_DELETIONS: usize = 1000;

#[derive(Debug)]
pub struct Namespaces {
    pub kinds: ServedKinds,
}

impl Reconciler for Namespaces {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::NAMESPACES)
            .only(|namespace, _| namespace.object.is_terminating())
            .watches(resource::ANY, |delta, _| {
                vec![Key::namespace_object(delta.key.namespace.clone())]
            })
            .when(|delta, world| {
                let namespace = &delta.key.namespace;
                !namespace.is_empty() && !world.namespace_is_active(namespace)
            })
            .watches(DEFINITIONS, |_, world| {
                let namespaces = world
                    .list(resource::NAMESPACES, None)
                    .map(|cached| &cached.object);
                let terminating = namespaces.filter(|namespace| namespace.is_terminating());
                terminating.map(|namespace| namespace.key.clone()).collect()
            })
            .when(serving_changed)
            .watches(aggregated::API_SERVICES, affected_namespaces)
            .watches(resource::NAMESPACES, affected_namespaces)
    }

    fn indexes(&self) -> Vec<Index> {
        vec![ESTABLISHED]
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key) else {
            return Decision::nothing();
        };
        if !cached.object.is_terminating() {
            return Decision::nothing();
        }
        let namespace = match cached.decode(decode::namespace) {
            Ok(namespace) => namespace,
            Err(why) => return Decision::wait(Waiting::Unreadable { why }),
        };
        let contents = self.contents(world, &key.name);
        if contents.is_empty() {
            return match aggregated::awaited(world, cached) {
                Some(services) => await_sweep(cached, Waiting::AggregatedObjects { services }, now),
                None => finish(cached, &namespace, now),
            };
        }
        let mut drafts = Vec::new();
        for cached in contents
            .iter()
            .filter(|cached| !cached.object.is_terminating())
            .take(MAX_DELETIONS)
        {
            let intent = Intent::Collect {
                owner: key.to_string().into(),
            };
            drafts.push(Draft {
                intent,
                expectations: vec![unchanged(cached)],
                writes: vec![delete(cached)],
            });
        }
        // Its conditions tell of what does not go at once; while something still has to be deleted they would only flicker.
        if drafts.is_empty() {
            let described = describe(cached, &contents, None, now);
            drafts.extend(described.map(|object| write_status(cached, object)));
        }
        Decision {
            drafts,
            waiting: Some(Waiting::Content {
                left: contents.len(),
            }),
            requeue_at: None,
        }
    }

    fn refused(&self, world: &World, key: &Key, refusal: &Refusal, now: Time) -> Vec<Draft> {
        let mut drafts = refusal.warning(NAME, world, key, now);
        let Some(cached) = world.get(key).filter(|_| refusal.key != *key) else {
            return drafts;
        };
        // A message that differs at each attempt must not wake the namespace each time, so the first one stays.
        let object = cached.object.to_value();
        let known = conditions::find(&object["status"], CONTENT_FAILURE);
        let failure = match known.filter(|known| known["status"] == "True") {
            Some(known) => text(&known["message"]).to_owned(),
            None => format!(
                "Failed to delete all resource types, 1 remaining: {}",
                refusal.message
            ),
        };
        let described = describe(cached, &self.contents(world, &key.name), Some(failure), now);
        drafts.extend(described.map(|object| write_status(cached, object)));
        drafts
    }
}

impl Namespaces {
    /// What is to be deleted now: the namespace's pods or, if it has none, everything else.
    fn contents<'a>(&self, world: &'a World, namespace: &'a str) -> Vec<&'a Arc<CachedObject>> {
        let mut contents = Vec::from_iter(world.list(resource::PODS, Some(namespace)));
        if contents.is_empty() {
            let all = world.in_namespace(namespace);
            contents.extend(all.filter(|cached| self.kinds.serves(world, cached)));
        }
        contents
    }
}

fn affected_namespaces(delta: &Delta, world: &World) -> Vec<Key> {
    aggregated::affected(delta, world)
        .into_iter()
        .filter(|key| key.resource == resource::NAMESPACES)
        .collect()
}

fn await_sweep(cached: &CachedObject, why: Waiting, now: Time) -> Decision {
    let (mut object, condition) = (
        cached.object.to_value(),
        Condition::new(
            "NamespaceContentRemaining",
            "True",
            "SomeResourcesRemain",
            why.to_string(),
        ),
    );
    if conditions::set(&mut object["status"], &condition, &Value::Null, now) {
        Decision::propose(write_status(cached, object)).waiting(why)
    } else {
        Decision::wait(why)
    }
}

/// Nothing is left: our finalizer goes, and with the last finalizer the namespace.
fn finish(cached: &Arc<CachedObject>, namespace: &Namespace, now: Time) -> Decision {
    let others: Vec<String> = cached
        .finalizers()
        .map(String::from)
        .filter(|name| name != FINALIZER)
        .collect();
    if others.is_empty() {
        let intent = Intent::Remove {
            reason: "nothing is left in it".into(),
        };
        return Decision::propose(Draft {
            intent,
            expectations: vec![unchanged(cached)],
            writes: vec![finalize(cached, without_finalizer(cached))],
        });
    }
    let waiting = Waiting::Finalizers { finalizers: others };
    let mut in_spec = namespace
        .spec
        .iter()
        .flat_map(|spec| &spec.finalizers)
        .flatten();
    if !in_spec.any(|finalizer| finalizer == FINALIZER) {
        return Decision::wait(waiting);
    }
    let intent = Intent::Reconcile {
        what: "take off the finalizer kubernetes".into(),
    };
    let described = describe(cached, &[], None, now);
    let mut writes = vec![finalize(cached, without_finalizer(cached))];
    writes.extend(described.map(|mut object| {
        remove_finalizer(&mut object);
        update_status(cached, object)
    }));
    Decision::propose(Draft {
        intent,
        expectations: vec![unchanged(cached)],
        writes,
    })
    .waiting(waiting)
}

fn without_finalizer(namespace: &CachedObject) -> Value {
    let mut object = namespace.object.to_value();
    remove_finalizer(&mut object);
    object
}

fn remove_finalizer(object: &mut Value) {
    for path in ["/spec/finalizers", "/metadata/finalizers"] {
        if let Some(Value::Array(finalizers)) = object.pointer_mut(path) {
            finalizers.retain(|finalizer| finalizer != FINALIZER);
        }
    }
}

/// The namespace with conditions that describe these contents. None if it has them already.
fn describe(
    cached: &Arc<CachedObject>,
    contents: &[&Arc<CachedObject>],
    failure: Option<String>,
    now: Time,
) -> Option<Value> {
    let mut by_resource: BTreeMap<String, usize> = BTreeMap::new();
    let mut by_finalizer: BTreeMap<String, usize> = BTreeMap::new();
    for cached in contents {
        *by_resource
            .entry(dotted(&cached.object.key.resource))
            .or_insert(0) += 1;
        for finalizer in &cached.meta.finalizers {
            *by_finalizer.entry(finalizer.to_string()).or_insert(0) += 1;
        }
    }
    let remaining: Vec<String> = by_resource
        .iter()
        .map(|(name, count)| format!("{name} has {count} resource instances"))
        .collect();
    let holding: Vec<String> = by_finalizer
        .iter()
        .map(|(name, count)| format!("{name} in {count} resource instances"))
        .collect();
    let mut object = cached.object.to_value();
    let wanted = [
        Condition::new(
            "NamespaceDeletionDiscoveryFailure",
            "False",
            "ResourcesDiscovered",
            "All resources successfully discovered",
        ),
        Condition::new(
            "NamespaceDeletionGroupVersionParsingFailure",
            "False",
            "ParsedGroupVersions",
            "All legacy kube types successfully parsed",
        ),
        match failure {
            Some(why) => Condition::new(CONTENT_FAILURE, "True", "ContentDeletionFailed", why),
            None => Condition::new(
                CONTENT_FAILURE,
                "False",
                "ContentDeleted",
                "All content successfully deleted, may be waiting on finalization",
            ),
        },
        if remaining.is_empty() {
            Condition::new(
                "NamespaceContentRemaining",
                "False",
                "ContentRemoved",
                "All content successfully removed",
            )
        } else {
            Condition::new(
                "NamespaceContentRemaining",
                "True",
                "SomeResourcesRemain",
                format!("Some resources are remaining: {}", remaining.join(", ")),
            )
        },
        if holding.is_empty() {
            Condition::new(
                "NamespaceFinalizersRemaining",
                "False",
                "ContentHasNoFinalizers",
                "All content-preserving finalizers finished",
            )
        } else {
            let message = format!(
                "Some content in the namespace has finalizers remaining: {}",
                holding.join(", ")
            );
            Condition::new(
                "NamespaceFinalizersRemaining",
                "True",
                "SomeFinalizersRemain",
                message,
            )
        },
    ];
    let mut changed = false;
    for condition in &wanted {
        changed |= conditions::set(&mut object["status"], condition, &Value::Null, now);
    }
    if object["status"]["phase"] != "Terminating" {
        object["status"]["phase"] = json!("Terminating");
        changed = true;
    }
    changed.then_some(object)
}

fn write_status(cached: &CachedObject, object: Value) -> Draft {
    Draft {
        intent: Intent::Status,
        expectations: vec![unchanged(cached)],
        writes: vec![update_status(cached, object)],
    }
}

/// `apps/deployments` as Kubernetes says it here: `deployments.apps`; the core group's end with the dot.
fn dotted(resource: &str) -> String {
    match resource.split_once('/') {
        Some((group, plural)) => format!("{plural}.{group}"),
        None => format!("{resource}."),
    }
}
