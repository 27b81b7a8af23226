//! The order of groups and versions in discovery. Clients resolve an ambiguous name to the first group, and prefer the first version.

use std::cmp::Reverse;

/// Kubernetes' own groups besides the core group, in its order.
const GROUPS: &[&str] = &[
    "apiregistration.k8s.io",
    "apps",
    "events.k8s.io",
    "authentication.k8s.io",
    "authorization.k8s.io",
    "autoscaling",
    "batch",
    "certificates.k8s.io",
    "networking.k8s.io",
    "policy",
    "rbac.authorization.k8s.io",
    "storage.k8s.io",
    "admissionregistration.k8s.io",
    "apiextensions.k8s.io",
    "scheduling.k8s.io",
    "coordination.k8s.io",
    "node.k8s.io",
    "discovery.k8s.io",
    "resource.k8s.io",
    "flowcontrol.apiserver.k8s.io",
    "storagemigration.k8s.io",
];

/// Kubernetes' own groups sort first, then the others by name.
pub(super) fn group_key(group: &str) -> (usize, &str) {
    let position = GROUPS.iter().position(|known| *known == group);
    (position.unwrap_or(GROUPS.len()), group)
}

/// (stability, major, minor)
pub(crate) type Priority = (u8, u32, u32);

/// Kubernetes' version priority: GA, then beta, then alpha, each with the highest number first, then all other names by name.
pub(crate) fn version_key(version: &str) -> (Reverse<Option<Priority>>, &str) {
    (Reverse(priority(version)), version)
}

/// None unless the name is like `v2` or `v1beta3`.
fn priority(version: &str) -> Option<Priority> {
    let numbers = version.strip_prefix('v')?;
    for (stability, word) in [(0, "alpha"), (1, "beta")] {
        if let Some((major, minor)) = numbers.split_once(word) {
            return Some((stability, major.parse().ok()?, minor.parse().ok()?));
        }
    }
    Some((2, numbers.parse().ok()?, 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_sort_by_kubernetes_priority() {
        let expected = [
            "v10",
            "v2",
            "v1",
            "v11beta2",
            "v10beta3",
            "v3beta1",
            "v12alpha1",
            "v11alpha2",
            "foo1",
            "foo10",
        ];
        let mut versions = expected;
        versions.sort_unstable();
        versions.sort_by_key(|version| version_key(version));
        assert_eq!(versions, expected);
    }
}
