//! Makes a pod's ResourceClaims from its templates, and names them in the pod's status in the same event.

use eventstore::{Intent, Key, Time};
use serde_json::{Value, json};
use types::events::{EventSpec, Severity};
use types::json::{ensure_list, take_from};
use types::pod::PodResourceClaim;

use super::{ENTRY_ANNOTATION, is_done};
use crate::devices::{self, CLAIMS, TEMPLATES, USERS};
use crate::runtime::budget::{self, Budget};
use crate::runtime::change::{
    Write, absent, active_namespace, controller_reference, create, unchanged, update_status,
};
use crate::runtime::events::{record_event, record_event_once};
use crate::runtime::{
    Decision, Draft, Reconciler, Refusal, RoundState, Triggers, Waiting, truncated,
};
use crate::world::{CachedObject, Delta, Index, World, resource};

#[derive(Debug)]
pub struct ClaimTemplates;

impl Reconciler for ClaimTemplates {
    fn name(&self) -> &'static str {
        "resource-claim-template-controller"
    }

    fn triggers(&self) -> Triggers {
        let users = |delta: &Delta, world: &World| {
            devices::users(world, &delta.key)
                .map(|it| it.object.key.clone())
                .collect()
        };
        Triggers::for_resource(resource::PODS)
            .only(|pod, world| missing(world, pod).next().is_some())
            .watches(TEMPLATES, users)
            .watches(CLAIMS, users)
            .when(|delta, _| delta.before.is_some())
    }

    fn indexes(&self) -> Vec<Index> {
        vec![USERS]
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(pod) = world.get(key).filter(|it| {
            missing(world, it).next().is_some() && world.namespace_is_active(&key.namespace)
        }) else {
            return Decision::nothing();
        };
        let (mut object, mut budget) = (pod.object.to_value(), Budget(budget::DRAFT));
        let mut draft = Draft {
            intent: Intent::Reconcile {
                what: "create the pod's ResourceClaims".into(),
            },
            expectations: vec![unchanged(pod), active_namespace(&key.namespace)],
            writes: Vec::new(),
        };
        for (entry, template) in missing(world, pod) {
            // A recovery resets a pod's status, and keeps its claims.
            let made = world.dependents(pod.object.uid()).find(|it| {
                it.object.key.resource == CLAIMS
                    && pod.may_own(it)
                    && devices::is_made_for(it, pod)
                    && it.object.to_value()["metadata"]["annotations"][ENTRY_ANNOTATION]
                        == *entry.name
            });
            let claim = match (made, world.get(&template)) {
                (Some(made), _) => made.object.key.clone(),
                (None, None) => {
                    let why = format!("the ResourceClaimTemplate {} does not exist", template.name);
                    let event = record_event_once(world, pod, &failure(why.clone()), now);
                    let mut decision = Decision::wait(Waiting::ResourceClaim { why });
                    decision.drafts.extend(event.map(report));
                    return decision;
                }
                (None, Some(template)) if !budget.admits(template.weight()) => break,
                (None, Some(template)) => {
                    let claim = devices::free_claim_key(world, pod, &entry.name);
                    draft.expectations.push(absent(&claim));
                    draft.writes.push(create(
                        &claim,
                        new_claim(
                            &claim,
                            pod,
                            &entry.name,
                            &template.object.to_value()["spec"],
                        ),
                    ));
                    claim
                }
            };
            let statuses = ensure_list(&mut object["status"]["resourceClaimStatuses"]);
            statuses.retain(|it| it["name"] != *entry.name);
            statuses.push(json!({"name": entry.name, "resourceClaimName": claim.name}));
        }
        draft.writes.push(update_status(pod, object));
        Decision::propose(draft)
    }

    fn refused(&self, world: &World, key: &Key, refusal: &Refusal, now: Time) -> Vec<Draft> {
        let event = failure(refusal.message.to_string());
        let write = world
            .get(key)
            .and_then(|pod| record_event(world, pod, &event, now));
        Vec::from_iter(write.map(report))
    }
}

fn failure(message: String) -> EventSpec<'static> {
    EventSpec {
        component: "resource_claim",
        severity: Severity::Warning,
        reason: "FailedResourceClaimCreation",
        message: truncated(message),
    }
}

fn report(event: Write) -> Draft {
    Draft {
        intent: Intent::Reconcile {
            what: "report FailedResourceClaimCreation".into(),
        },
        expectations: Vec::new(),
        writes: vec![event],
    }
}

/// Each entry that lacks its claim, with its template. Only the scheduler allocates, so a bound pod gets no second one.
fn missing<'a>(
    world: &'a World,
    pod: &'a CachedObject,
) -> impl Iterator<Item = (&'a PodResourceClaim, Key)> {
    let is_lost = move |key: Key| {
        pod.pod().is_some_and(|it| it.node.is_none())
            && world
                .get(&key)
                .is_none_or(|it| !devices::is_made_for(it, pod))
    };
    let entries = devices::entries(pod).iter().filter(move |it| {
        !is_done(pod)
            && !pod.object.is_terminating()
            && devices::claim_key(pod, it).is_none_or(is_lost)
    });
    entries.filter_map(|it| Some((it, devices::template_key(pod, it)?)))
}

fn new_claim(key: &Key, pod: &CachedObject, entry: &str, template: &Value) -> Value {
    let mut metadata = json!({"name": key.name, "namespace": key.namespace, "ownerReferences": [controller_reference(pod)]});
    for field in ["labels", "annotations"] {
        take_from(&template["metadata"], &mut metadata, field);
    }
    metadata["annotations"][ENTRY_ANNOTATION] = entry.into();
    json!({"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", "metadata": metadata, "spec": template["spec"]})
}
