//! A pod's total requests and its quality of service class. Both count sidecars (KEP-753) and pod-level resources (KEP-2837).

use serde::Deserialize;
use serde_json::Value;

use super::{Fields, PodSpec};
use crate::json::or_default;
use crate::quantity::Quantity;
use crate::resources::{ResourceList, Resources};

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct ResourceRequirements {
    #[serde(deserialize_with = "or_default")]
    pub requests: ResourceList,
    #[serde(deserialize_with = "or_default")]
    pub limits: ResourceList,
}

impl ResourceRequirements {
    /// The request for a resource. It defaults to the limit.
    pub fn request(&self, name: &str) -> Option<&Quantity> {
        self.requests.get(name).or_else(|| self.limits.get(name))
    }

    fn amounts(&self) -> Resources {
        let mut amounts = Resources::from(&self.limits);
        amounts.set(&self.requests);
        amounts
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QosClass {
    /// Every container has cpu and memory limits that equal its requests.
    Guaranteed,
    Burstable,
    /// No container has a request or a limit for cpu or memory.
    BestEffort,
}

impl QosClass {
    /// The class of a pod spec that was decoded by its schema, and so has no nulls and no malformed quantities.
    pub fn of_spec(spec: &Value) -> Self {
        let spec: PodSpec = Fields::SPEC_QOS.read(spec).unwrap_or_default();
        spec.qos_class()
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Guaranteed => "Guaranteed",
            Self::Burstable => "Burstable",
            Self::BestEffort => "BestEffort",
        }
    }
}

impl PodSpec {
    /// What the pod needs of a node: the larger of all containers together and each init container with the sidecars
    /// before it. Pod-level requests replace that, and the overhead is added.
    pub fn requests(&self) -> Resources {
        let mut total = Resources::default();
        for container in &self.containers {
            total.add(&container.resources.amounts());
        }
        let (mut sidecars, mut init_peak) = (Resources::default(), Resources::default());
        for init in &self.init_containers {
            let mut running = init.resources.amounts();
            running.add(&sidecars);
            init_peak.max(&running);
            if init.is_sidecar() {
                sidecars = running;
            }
        }
        total.add(&sidecars);
        total.max(&init_peak);
        total.0.extend(self.resources.amounts().0);
        total.add(&Resources::from(&self.overhead));
        total.without_zeros()
    }

    /// If the pod has pod-level resources, only these count. The agent places a running pod's cgroup by the result, so it must be the
    /// same in every release.
    pub fn qos_class(&self) -> QosClass {
        let counted = if self.resources == ResourceRequirements::default() {
            let containers = self.containers.iter().chain(&self.init_containers);
            containers.map(|container| &container.resources).collect()
        } else {
            vec![&self.resources]
        };
        let positive = |quantity: &&Quantity| quantity.sign() > 0;
        let (mut any_set, mut guaranteed) = (false, true);
        for resources in counted {
            for name in ["cpu", "memory"] {
                let request = resources.request(name).filter(positive);
                let limit = resources.limits.get(name).filter(positive);
                any_set |= request.is_some() || limit.is_some();
                guaranteed &= limit.is_some() && request == limit;
            }
        }
        match (any_set, guaranteed) {
            (false, _) => QosClass::BestEffort,
            (true, true) => QosClass::Guaranteed,
            (true, false) => QosClass::Burstable,
        }
    }
}

/// A pod's use of a ResourceClaim. In the status it names the claim that was made from the template, or none if none is needed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PodResourceClaim {
    pub name: crate::Text,
    pub resource_claim_name: Option<crate::Text>,
    pub resource_claim_template_name: Option<crate::Text>,
}

impl PodResourceClaim {
    /// Holds an allocated claim until its devices are given back.
    pub const FINALIZER: &str = "resource.kubernetes.io/delete-protection";

    /// The spec's entries, with the names that the status has for them so far.
    pub fn resolve(spec: &[Self], statuses: &[Self]) -> Box<[Self]> {
        spec.iter()
            .cloned()
            .filter_map(|mut entry| {
                if let Some(status) = statuses.iter().find(|it| {
                    it.name == entry.name && entry.resource_claim_template_name.is_some()
                }) {
                    entry.resource_claim_name = Some(status.resource_claim_name.clone()?);
                }
                Some(entry)
            })
            .collect()
    }
}
#[cfg(test)]
mod tests {
    use super::super::Pod;
    use super::*;
    use serde_json::json;

    #[test]
    fn requests_add_up() {
        let container = |cpu: &str| json!({"resources": {"requests": {"cpu": cpu}}});
        let sidecar =
            |cpu: &str| json!({"restartPolicy": "Always", "resources": {"requests": {"cpu": cpu}}});
        for (spec, cpu) in [
            (
                json!({"containers": [container("1"), container("500m")]}),
                1500,
            ),
            (
                json!({"containers": [container("1")], "initContainers": [container("3"), container("2")]}),
                3000,
            ),
            (
                json!({"containers": [container("1")], "initContainers": [sidecar("1"), container("3")]}),
                4000,
            ),
            (
                json!({"containers": [container("4")], "initContainers": [sidecar("1"), container("3")]}),
                5000,
            ),
            (
                json!({"containers": [container("1")], "overhead": {"cpu": "100m"}}),
                1100,
            ),
            (
                json!({"containers": [{"resources": {"limits": {"cpu": "2"}}}]}),
                2000,
            ),
            (
                json!({"containers": [container("1")], "resources": {"requests": {"cpu": "3"}}}),
                3000,
            ),
            (
                json!({"containers": [{"resources": {}}, {"resources": null}, {}]}),
                0,
            ),
        ] {
            let pod = Pod::parse(&json!({"spec": spec})).unwrap();
            assert_eq!(pod.spec.requests().get("cpu"), cpu, "{spec}");
        }
    }

    #[test]
    fn qos_classes() {
        let both = json!({"cpu": "1", "memory": "1Gi"});
        let limited = json!({"resources": {"limits": both}});
        let requesting = |cpu: &str, memory: &str| json!({"resources": {"limits": both, "requests": {"cpu": cpu, "memory": memory}}});
        let cpu_only = |cpu: &str| json!({"resources": {"requests": {"cpu": cpu}, "limits": null}});
        for (spec, expected) in [
            (json!({"containers": [{}]}), "BestEffort"),
            (json!({"containers": [cpu_only("0")]}), "BestEffort"),
            (json!({"containers": [cpu_only("1")]}), "Burstable"),
            (json!({"containers": [limited]}), "Guaranteed"),
            (
                json!({"containers": [requesting("1000m", "1024Mi")]}),
                "Guaranteed",
            ),
            (
                json!({"containers": [requesting("500m", "1Gi")]}),
                "Burstable",
            ),
            // An explicit request of 0 is not defaulted to the limit.
            (json!({"containers": [requesting("0", "1Gi")]}), "Burstable"),
            (json!({"containers": [limited, {}]}), "Burstable"),
            (
                json!({"containers": [limited], "initContainers": [cpu_only("1")]}),
                "Burstable",
            ),
            (
                json!({"containers": [{}], "resources": {"limits": both}}),
                "Guaranteed",
            ),
            (
                json!({"containers": [limited], "resources": {"requests": both}}),
                "Burstable",
            ),
            (
                json!({"containers": [limited], "resources": {}}),
                "Guaranteed",
            ),
        ] {
            assert_eq!(QosClass::of_spec(&spec).as_str(), expected, "{spec}");
        }
    }
}
