//! What a pod uses: its total requests and limits, with sidecars (KEP-753), pod-level resources (KEP-2837) and resizes (KEP-1287).

use super::{PODS, Traits, Usage, amounts, is_extended};
use crate::Text;
use crate::json::{items, or_default};
use crate::pod::ResourceRequirements;
use crate::quantity::Quantity;
use crate::resources::ResourceList;
use serde::Deserialize;
use serde_json::Value;

const COMPUTE: [&str; 3] = ["cpu", "memory", "ephemeral-storage"];
const HUGE_PAGES: &str = "hugepages-";

/// The fields of a pod that quotas and limit ranges read.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct PodResources {
    #[serde(deserialize_with = "or_default")]
    spec: Spec,
    #[serde(deserialize_with = "or_default")]
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    #[serde(deserialize_with = "or_default")]
    containers: Vec<Container>,
    #[serde(deserialize_with = "or_default")]
    init_containers: Vec<Container>,
    #[serde(deserialize_with = "or_default")]
    resources: ResourceRequirements,
    #[serde(deserialize_with = "or_default")]
    overhead: ResourceList,
    active_deadline_seconds: Option<i64>,
    priority_class_name: Option<Text>,
    affinity: Value,
}

/// A container of the spec, or its status.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Container {
    name: Text,
    resources: Option<ResourceRequirements>,
    restart_policy: Option<Text>,
    #[serde(deserialize_with = "or_default")]
    allocated_resources: ResourceList,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    phase: Option<Text>,
    #[serde(deserialize_with = "or_default")]
    conditions: Vec<Condition>,
    #[serde(deserialize_with = "or_default")]
    container_statuses: Vec<Container>,
    #[serde(deserialize_with = "or_default")]
    init_container_statuses: Vec<Container>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Condition {
    r#type: Text,
    reason: Option<Text>,
}

pub(super) fn can_use(name: &str) -> bool {
    match name.split_once('.') {
        Some(("requests", resource)) => is_requestable(resource) || is_extended(resource),
        Some(("limits", resource)) => COMPUTE.contains(&resource),
        _ => name == PODS || is_requestable(name),
    }
}

/// Whether a quota may name the request for this resource without the prefix `requests.`.
fn is_requestable(resource: &str) -> bool {
    COMPUTE.contains(&resource) || resource.starts_with(HUGE_PAGES)
}

impl Container {
    fn declared(&self) -> ResourceRequirements {
        self.resources.clone().unwrap_or_default()
    }
}

impl PodResources {
    pub fn decode(json: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(json)
    }

    /// The name, requests and limits of each container, then of each init container.
    pub fn containers(&self) -> impl Iterator<Item = (&str, ResourceRequirements)> {
        let all = self
            .spec
            .containers
            .iter()
            .chain(&self.spec.init_containers);
        all.map(|container| (container.name.as_str(), container.declared()))
    }

    /// The totals that the spec declares, without the overhead.
    pub fn declared(&self) -> ResourceRequirements {
        self.totals(&Container::declared)
    }

    /// The totals of a spec's containers, without its pod-level resources and its overhead.
    pub fn container_totals(spec: &Value) -> ResourceRequirements {
        let spec = Spec {
            resources: ResourceRequirements::default(),
            ..Spec::deserialize(spec).unwrap_or_default()
        };
        let status = Status::default();
        Self { spec, status }.declared()
    }

    /// A quota on CPU or memory cannot count a container that omits them. Lists those of a quota's `names` that some containers
    /// omit, as in `limits.cpu for: a,b`.
    pub fn unspecified(&self, names: &[&Text]) -> Vec<String> {
        if self.spec.resources != ResourceRequirements::default() {
            return Vec::new();
        }
        let omitted = |name: &&Text| {
            let (list, resource) = name.split_once('.').unwrap_or(("requests", name));
            if !matches!(resource, "cpu" | "memory") {
                return None;
            }
            let omitting = self.containers().filter(|(_, own)| match list {
                "requests" => !own.requests.contains_key(resource),
                "limits" => !own.limits.contains_key(resource),
                _ => false,
            });
            let mut omitting = Vec::from_iter(omitting.map(|(container, _)| container));
            omitting.sort_unstable();
            (!omitting.is_empty()).then(|| format!("{name} for: {}", omitting.join(",")))
        };
        names.iter().filter_map(omitted).collect()
    }

    pub(super) fn usage(&self) -> Usage {
        let mut usage = Usage {
            traits: self.traits(),
            ..Usage::default()
        };
        if matches!(self.status.phase.as_deref(), Some("Succeeded" | "Failed")) {
            return usage;
        }
        let ResourceRequirements {
            mut requests,
            limits,
        } = self.totals(&|container| self.held(container));
        amounts::add(&mut requests, &self.spec.overhead);
        usage.set(PODS, Quantity::units(1));
        for (resource, amount) in requests {
            if is_requestable(&resource) {
                usage.set(&resource, amount.clone());
            }
            if is_requestable(&resource) || is_extended(&resource) {
                usage.set(&format!("requests.{resource}"), amount);
            }
        }
        for resource in COMPUTE {
            let Some(limit) = limits.get(resource) else {
                continue;
            };
            // A limit of zero is no limit, and stays so.
            let overhead = self
                .spec
                .overhead
                .get(resource)
                .filter(|_| !limit.is_zero());
            let limit = overhead.map_or_else(|| limit.clone(), |overhead| limit.add(overhead));
            usage.set(&format!("limits.{resource}"), limit);
        }
        usage
    }

    /// The larger of all containers together and each init container with the sidecars before it. Pod-level amounts replace that.
    fn totals(&self, of: &dyn Fn(&Container) -> ResourceRequirements) -> ResourceRequirements {
        let total = |list: fn(ResourceRequirements) -> ResourceList| {
            let [mut total, mut sidecars, mut init_peak] = [(); 3].map(|()| ResourceList::new());
            for container in &self.spec.containers {
                amounts::add(&mut total, &list(of(container)));
            }
            for init in &self.spec.init_containers {
                let mut running = list(of(init));
                amounts::add(&mut running, &sidecars);
                amounts::max(&mut init_peak, &running);
                if init.restart_policy.as_deref() == Some("Always") {
                    sidecars = running;
                }
            }
            amounts::add(&mut total, &sidecars);
            amounts::max(&mut total, &init_peak);
            total.extend(list(self.spec.resources.clone()));
            total
        };
        ResourceRequirements {
            requests: total(|both| both.requests),
            limits: total(|both| both.limits),
        }
    }

    /// During a resize a container holds the larger of its old and new amounts. It never gets those of an infeasible resize.
    fn held(&self, container: &Container) -> ResourceRequirements {
        let status = &self.status;
        let mut statuses =
            (status.container_statuses.iter()).chain(&status.init_container_statuses);
        let Some(Container {
            resources: Some(actual),
            allocated_resources,
            ..
        }) = statuses.find(|status| status.name == container.name)
        else {
            return container.declared();
        };
        let is_infeasible = status.conditions.iter().any(|condition| {
            condition.r#type == "PodResizePending"
                && condition.reason.as_deref() == Some("Infeasible")
        });
        let mut held = if is_infeasible {
            ResourceRequirements::default()
        } else {
            container.declared()
        };
        amounts::max(&mut held.requests, &actual.requests);
        amounts::max(&mut held.requests, allocated_resources);
        amounts::max(&mut held.limits, &actual.limits);
        held
    }

    fn traits(&self) -> Traits {
        let ResourceRequirements { requests, limits } = self.declared();
        let is_best_effort = !requests.iter().chain(&limits).any(|(resource, amount)| {
            matches!(resource.as_str(), "cpu" | "memory") && amount.sign() > 0
        });
        let crosses = |term: &Value| {
            let term = term.get("podAffinityTerm").unwrap_or(term);
            !items(&term["namespaces"]).is_empty() || !term["namespaceSelector"].is_null()
        };
        let has_cross_namespace_affinity = ["podAffinity", "podAntiAffinity"].iter().any(|kind| {
            let terms = &self.spec.affinity[*kind];
            let required = items(&terms["requiredDuringSchedulingIgnoredDuringExecution"]);
            let preferred = items(&terms["preferredDuringSchedulingIgnoredDuringExecution"]);
            required.iter().chain(preferred).any(crosses)
        });
        let priority_class = self.spec.priority_class_name.clone();
        Traits::Pod {
            has_deadline: self.spec.active_deadline_seconds.is_some(),
            is_best_effort,
            has_cross_namespace_affinity,
            priority_class: priority_class.filter(|name| !name.is_empty()),
        }
    }
}
