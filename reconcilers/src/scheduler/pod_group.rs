//! The group that a pod belongs to for gang scheduling. The labels are those of the coscheduling plugin of kubernetes-sigs/scheduler-plugins.

use crate::world::{CachedObject, Index, resource};
use eventstore::Text;

pub const NAME_LABEL: &str = "pod-group.scheduling.sigs.k8s.io/name";
pub const MINIMUM_LABEL: &str = "pod-group.scheduling.sigs.k8s.io/min-available";
/// Names a PodGroup, whose `spec.minMember` is the minimum.
const POD_GROUP_LABEL: &str = "scheduling.x-k8s.io/pod-group";
pub const POD_GROUPS: &str = "scheduling.x-k8s.io/podgroups";
pub const POD_GROUP_DEFINITION: &str = "podgroups.scheduling.x-k8s.io";

/// Pods by `namespace/group`.
pub const MEMBERS: Index = Index {
    resource: resource::PODS,
    name: "pod-group",
    keys: |cached| Vec::from_iter(group_of(cached).map(|name| group_key(cached, name))),
};

pub fn group_of(pod: &CachedObject) -> Option<&Text> {
    let labels = &pod.meta.labels;
    let name = labels
        .get(NAME_LABEL)
        .or_else(|| labels.get(POD_GROUP_LABEL));
    name.filter(|name| !name.is_empty())
}

pub fn group_key(pod: &CachedObject, name: &str) -> Text {
    format!("{}/{name}", pod.object.key.namespace).into()
}
