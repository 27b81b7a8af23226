//! The APIService that every cluster has for each built-in group version.

use crate::restore::RestoreHooks;
use serde_json::{Value, json};

/// The name, and Kubernetes' priorities of the group and the version. `apiregistration.k8s.io` has no APIService.
const SERVICES: [(&str, u32, u32); 22] = [
    ("v1.", 18000, 1),
    ("v1.admissionregistration.k8s.io", 16700, 15),
    ("v1.apiextensions.k8s.io", 16700, 15),
    ("v1.apps", 17800, 15),
    ("v1.authentication.k8s.io", 17700, 15),
    ("v1.authorization.k8s.io", 17600, 15),
    ("v1.autoscaling", 17500, 15),
    ("v1.batch", 17400, 15),
    ("v1.certificates.k8s.io", 17300, 15),
    ("v1.coordination.k8s.io", 16500, 15),
    ("v1.discovery.k8s.io", 16200, 15),
    ("v1.events.k8s.io", 17750, 15),
    ("v1.flowcontrol.apiserver.k8s.io", 16100, 21),
    ("v1.networking.k8s.io", 17200, 15),
    ("v1.node.k8s.io", 16300, 15),
    ("v1.policy", 17100, 15),
    ("v1.rbac.authorization.k8s.io", 17000, 15),
    ("v1.resource.k8s.io", 16200, 21),
    ("v1.scheduling.k8s.io", 16600, 15),
    ("v1.storage.k8s.io", 16800, 15),
    ("v1.storagemigration.k8s.io", 15800, 15),
    ("v2.autoscaling", 17500, 30),
];

pub fn objects() -> Vec<Value> {
    let object = |(name, group_priority, version_priority): (&str, u32, u32)| {
        let (version, group) = name.split_once('.').unwrap_or_default();
        let mut spec = json!({"version": version, "groupPriorityMinimum": group_priority, "versionPriority": version_priority});
        if !group.is_empty() {
            spec["group"] = json!(group);
        }
        json!({
            "kind": "APIService", "apiVersion": "apiregistration.k8s.io/v1",
            "metadata": {"name": name, "labels": {"kube-aggregator.kubernetes.io/automanaged": "onstart"}},
            "spec": spec,
        })
    };
    SERVICES.map(object).into()
}

#[derive(Debug)]
pub(super) struct Restore;

impl RestoreHooks for Restore {
    fn is_permanent(&self, name: &str) -> bool {
        SERVICES.iter().any(|(local, ..)| *local == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Catalog;
    use crate::resources::recorded::{context, decoded, reference};
    use crate::resources::strategy;
    use types::json::items;

    #[test]
    fn every_served_group_version_has_the_service_that_kubernetes_has() {
        let catalog = Catalog::builtin();
        let kind = catalog
            .by_resource("apiregistration.k8s.io/apiservices")
            .unwrap();
        for served in catalog
            .served()
            .iter()
            .filter(|served| served.group != kind.group)
        {
            let api_version = served.api_version();
            let (group, version) = api_version.split_once('/').unwrap_or(("", &api_version));
            assert!(
                Restore.is_permanent(&format!("{version}.{group}")),
                "{api_version}"
            );
        }
        let Some(expected) = reference("initial-objects/apiservices.json") else {
            return;
        };
        let known = objects();
        assert_eq!(known.len(), items(&expected["items"]).len());
        for (object, expected) in known.into_iter().zip(items(&expected["items"])) {
            let mut object = decoded(kind, object);
            strategy::create(kind, &mut object, &context()).unwrap();
            for field in [
                "/metadata/name",
                "/metadata/labels",
                "/spec",
                "/status/conditions/0/message",
            ] {
                assert_eq!(object.pointer(field), expected.pointer(field));
            }
        }
    }
}
