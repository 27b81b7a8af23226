//! Namespace deletion: deletes every object in a terminating namespace, respecting finalizers and grace periods, then removes its finalizer.
//!
//! No object can be added meanwhile, because every creation expects its namespace to be active. The namespace's conditions report what
//! remains. Follows Kubernetes' pkg/controller/namespace.

use super::served_kinds::{ESTABLISHED, ServedKinds, serving_changed};
use crate::runtime::change::{delete, finalize, unchanged, update_status};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Index, World, resource};
use eventstore::{Intent, Key, Time};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::conditions::{self, Condition};
use types::decode;
use types::definition::DEFINITIONS;
use types::k8s_openapi::api::core::v1::Namespace;

pub const NAME: &str = "namespace-controller";

/// Of `spec.finalizers`: ours.
const FINALIZER: &str = "kubernetes";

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
        let contents = world.in_namespace(&key.name);
        let contents = Vec::from_iter(contents.filter(|cached| self.kinds.serves(world, cached)));
        if contents.is_empty() {
            return finish(cached, &namespace);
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
            drafts.extend(describe(cached, &contents, now));
        }
        Decision {
            drafts,
            waiting: Some(Waiting::Content {
                left: contents.len(),
            }),
            requeue_at: None,
        }
    }
}

/// Nothing is left: our finalizer goes, and with the last finalizer the namespace.
fn finish(cached: &Arc<CachedObject>, namespace: &Namespace) -> Decision {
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
    Decision::propose(Draft {
        intent,
        expectations: vec![unchanged(cached)],
        writes: vec![finalize(cached, without_finalizer(cached))],
    })
    .waiting(waiting)
}

fn without_finalizer(namespace: &CachedObject) -> Value {
    let mut object = namespace.object.to_value();
    for path in ["/spec/finalizers", "/metadata/finalizers"] {
        if let Some(Value::Array(finalizers)) = object.pointer_mut(path) {
            finalizers.retain(|finalizer| finalizer != FINALIZER);
        }
    }
    object
}

fn describe(
    cached: &Arc<CachedObject>,
    contents: &[&Arc<CachedObject>],
    now: Time,
) -> Option<Draft> {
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
        Condition::new(
            "NamespaceDeletionContentFailure",
            "False",
            "ContentDeleted",
            "All content successfully deleted, may be waiting on finalization",
        ),
        Condition::new(
            "NamespaceContentRemaining",
            "True",
            "SomeResourcesRemain",
            format!("Some resources are remaining: {}", remaining.join(", ")),
        ),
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
    let write = update_status(cached, object);
    changed.then(|| Draft {
        intent: Intent::Status,
        expectations: vec![unchanged(cached)],
        writes: vec![write],
    })
}

/// `apps/deployments` as Kubernetes says it here: `deployments.apps`; the core group's end with the dot.
fn dotted(resource: &str) -> String {
    match resource.split_once('/') {
        Some((group, plural)) => format!("{plural}.{group}"),
        None => format!("{resource}."),
    }
}
