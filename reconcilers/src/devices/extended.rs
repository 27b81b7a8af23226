//! Extended resources that DeviceClasses provide (KEP-5004). On a node that lacks such a resource, a pod gets it through a claim that
//! the scheduler makes. The names of its requests are Kubernetes', because drivers and kubelets see them.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use eventstore::{Key, Text};
use serde::Deserialize;
use serde_json::{Value, json};
use types::pod::{ExtendedClaimStatus, PodResourceClaim, RequestMapping, ResourceRequirements};
use types::quota::is_extended;

use super::claim::{Alternative, Request, Wanted};
use super::{CLAIMS, EXTENDED, free_claim_key, has_all_features};
use crate::runtime::change::controller_reference;
use crate::world::{CachedObject, Pod, World};

/// The requests of a pod's claim, and the containers that use each.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// Sorted by name.
    pub requests: Vec<PlannedRequest>,
    pub mappings: Vec<RequestMapping>,
}

#[derive(Clone, Debug)]
pub struct PlannedRequest {
    pub resource: Text,
    name: Text,
    class: Text,
    count: usize,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredPod {
    spec: Spec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    init_containers: Vec<Container>,
    containers: Vec<Container>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Container {
    name: Text,
    restart_policy: Text,
    resources: ResourceRequirements,
}

/// What one container asks of one resource.
struct Demand<'a> {
    container: &'a Text,
    /// False for an init container that ends before the next starts.
    keeps_running: bool,
    request: PlannedRequest,
}

/// The extended resources that the pod requests, whoever provides them.
pub fn requested(pod: &Pod) -> impl Iterator<Item = &Text> {
    pod.requests.0.keys().filter(|it| is_extended(it))
}

/// Whether the node has the resource itself, as from a device plugin. That takes precedence over a class.
pub fn is_on_node(resource: &str, node: &CachedObject) -> bool {
    node.node()
        .is_some_and(|it| it.allocatable.get(resource) > 0)
}

/// The class that provides a resource. Of several it is the newest, and then the first by name.
pub fn class_of<'a>(world: &'a World, resource: &str) -> Option<&'a Text> {
    let classes = world.lookup(&EXTENDED, resource);
    let newest = classes
        .filter(|_| has_all_features(world))
        .min_by_key(|it| Reverse(it.object.stamps.created.s()));
    Some(&newest?.object.key.name)
}

pub fn is_extended_claim(claim: &CachedObject) -> bool {
    claim.meta.annotation(ExtendedClaimStatus::ANNOTATION) == Some("true")
}

/// The claims that a scheduler has made for the pod's extended resources.
pub fn claims_of<'a>(
    world: &'a World,
    pod: &'a CachedObject,
) -> impl Iterator<Item = &'a Arc<CachedObject>> {
    let claims = world.controlled(pod.object.uid(), CLAIMS);
    claims.filter(|it| pod.may_own(it) && is_extended_claim(it))
}

pub fn new_key(world: &World, pod: &CachedObject) -> Key {
    free_claim_key(world, pod, "extended-resources")
}

impl Plan {
    /// For a node that has none of the resources itself. Empty if no class provides one.
    pub fn of(world: &World, cached: &CachedObject) -> Result<Self, String> {
        let resources = cached.pod().into_iter().flat_map(requested);
        let provided = Vec::from_iter(resources.filter_map(|it| Some((it, class_of(world, it)?))));
        let mut plan = Self::default();
        if provided.is_empty() {
            return Ok(plan);
        }

        let StoredPod { spec } = cached.decode(|json| serde_json::from_slice(json))?;
        for (resource, class) in provided {
            plan.add(&spec.demands(resource, class));
        }
        plan.requests.sort_by(|one, next| one.name.cmp(&next.name));
        Ok(plan)
    }

    /// Each container that keeps running gets its own devices. An init container borrows those of the containers after it, and all
    /// init containers share one further request for what they still lack.
    fn add(&mut self, demands: &[Demand]) {
        for demand in demands.iter().filter(|it| it.keeps_running) {
            self.requests.push(demand.request.clone());
            self.mappings.push(demand.mapping(&demand.request));
        }

        let inits = demands.iter().enumerate();
        let inits = inits.filter(|(_, it)| !it.keeps_running);
        let loans = Vec::from_iter(inits.map(|(at, it)| (it, it.borrow_from(&demands[at..]))));
        let neediest = loans.iter().min_by_key(|(_, (_, rest))| Reverse(*rest));
        let Some((neediest, (_, count))) = neediest else {
            return;
        };
        let further = PlannedRequest {
            count: *count,
            ..neediest.request.clone()
        };

        for (demand, (borrowed, rest)) in &loans {
            let used = (borrowed.iter().copied()).chain((*rest > 0).then_some(&further));
            self.mappings.extend(used.map(|it| demand.mapping(it)));
        }
        self.requests.extend((further.count > 0).then_some(further));
    }

    /// Without the resources that the node has itself.
    pub fn on(&self, node: &CachedObject) -> Self {
        let mut plan = self.clone();
        plan.requests.retain(|it| !is_on_node(&it.resource, node));
        plan.mappings
            .retain(|it| !is_on_node(&it.resource_name, node));
        plan
    }

    pub fn needs_claim_on(&self, node: &CachedObject) -> bool {
        (self.requests.iter()).any(|it| !is_on_node(&it.resource, node))
    }

    pub fn wanted(&self) -> Wanted {
        let requests = self.requests.iter().map(|it| Request {
            name: it.name.clone(),
            exactly: Some(Alternative {
                device_class_name: it.class.clone(),
                count: it.count,
                ..Alternative::default()
            }),
            first_available: Vec::new(),
        });
        Wanted {
            requests: requests.collect(),
            ..Wanted::default()
        }
    }

    /// The claim, without its status.
    pub fn claim(&self, key: &Key, pod: &CachedObject) -> Value {
        let requests = Vec::from_iter(self.requests.iter().map(|it| {
            let exactly = json!({"deviceClassName": it.class, "allocationMode": "ExactCount", "count": it.count});
            json!({"name": it.name, "exactly": exactly})
        }));
        json!({
            "apiVersion": "resource.k8s.io/v1",
            "kind": "ResourceClaim",
            "metadata": {
                "name": key.name,
                "namespace": key.namespace,
                "annotations": {(ExtendedClaimStatus::ANNOTATION): "true"},
                "ownerReferences": [controller_reference(pod)],
                "finalizers": [PodResourceClaim::FINALIZER],
            },
            "spec": {"devices": {"requests": requests}},
        })
    }

    /// The pod's `status.extendedResourceClaimStatus`.
    pub fn pod_status(&self, claim: &Key) -> Value {
        json!({"requestMappings": self.mappings, "resourceClaimName": claim.name})
    }
}

impl Spec {
    /// In the order in which the containers start.
    fn demands(&self, resource: &Text, class: &Text) -> Vec<Demand<'_>> {
        let containers = self.init_containers.iter().chain(&self.containers);
        let demands = containers.enumerate().filter_map(|(position, container)| {
            let resources = &container.resources;
            let count = usize::try_from(resources.request(resource)?.value()).ok();
            let names =
                BTreeSet::from_iter(resources.requests.keys().chain(resources.limits.keys()));
            let index = names.iter().position(|it| *it == resource)?;
            Some(Demand {
                container: &container.name,
                keeps_running: position >= self.init_containers.len()
                    || container.restart_policy == "Always",
                request: PlannedRequest {
                    resource: resource.clone(),
                    name: format!("container-{position}-request-{index}").into(),
                    class: class.clone(),
                    count: count.filter(|it| *it > 0)?,
                },
            })
        });
        demands.collect()
    }
}

impl Demand<'_> {
    /// The requests of later containers that it uses, and how many devices it needs beyond them.
    fn borrow_from<'a>(&self, later: &'a [Demand]) -> (Vec<&'a PlannedRequest>, usize) {
        let (mut borrowed, mut rest) = (Vec::new(), self.request.count);
        for lender in later.iter().filter(|it| it.keeps_running) {
            if rest == 0 {
                break;
            }
            borrowed.push(&lender.request);
            rest = rest.saturating_sub(lender.request.count);
        }
        (borrowed, rest)
    }

    fn mapping(&self, request: &PlannedRequest) -> RequestMapping {
        RequestMapping {
            container_name: self.container.clone(),
            resource_name: request.resource.clone(),
            request_name: request.name.clone(),
        }
    }
}
