//! A plan: what a change would do, and which past changes a policy would have refused.

use crate::open_enum::open_enum;
use crate::{Key, LogEvent, Manifest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The changes to plan, which are made in this order.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct PlanRequest {
    /// Manifests to apply.
    pub files: Vec<Manifest>,
    /// Objects to delete.
    pub delete: Vec<PlanTarget>,
    /// The label selector of nodes that fail.
    pub lose: Option<String>,
    /// Nodes to drain.
    pub drain: Vec<String>,
    /// Checks the changes after this revision or time against the policies in `files`, instead.
    pub since: Option<String>,
    /// Starts from this revision or time instead of the present.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    /// Missing objects that something else will create. What needs one gets a warning.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub assume: Vec<PlanTarget>,
}

/// An object to delete, or to assume.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct PlanTarget {
    /// Such as `apps/deployments`.
    pub resource: String,
    /// Empty for a cluster-scoped object.
    pub namespace: String,
    /// The object's name.
    pub name: String,
}

open_enum! {
    /// What would happen to an object.
    Consequence {
        Restarted = "restarted",
        Deleted = "deleted",
        Created = "created",
        Preempted = "preempted",
        Pending = "pending",
        Unreachable = "unreachable",
        Refused = "refused",
        Blocked = "blocked",
        NoEndpoints = "noEndpoints",
        Interrupted = "interrupted",
        VolumeDeleted = "volumeDeleted",
        Warning = "warning",
        Broken = "broken",
        Unknown = "unknown",
    }
}

impl Consequence {
    /// Whether it should stop a pipeline.
    pub fn is_problem(&self) -> bool {
        !matches!(
            self,
            Self::Restarted
                | Self::Deleted
                | Self::Created
                | Self::Interrupted
                | Self::Warning
                | Self::Unknown
        )
    }
}

/// One consequence of a change.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct PlanItem {
    /// What would happen.
    pub consequence: Consequence,
    /// The object. Null for a manifest that was refused. A new pod's name is only an example.
    pub key: Option<Key>,
    /// A pod's workload.
    pub owner: Option<Key>,
    /// The details, for people.
    pub message: String,
    /// With `since`: the past change.
    pub event: Option<LogEvent>,
}

/// The totals of a plan, over the objects that the caller may read.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct PlanCounts {
    /// Pods that would be deleted, including the restarted and the preempted ones.
    pub stopped: usize,
    /// Pods that would get a node, including replacements.
    pub started: usize,
    /// Pods that would be replaced, or whose containers would.
    pub restarted: usize,
    /// Pods that the scheduler would evict.
    pub preempted: usize,
    /// New pods that would get no node.
    pub pending: usize,
    /// Refused writes: one for each manifest, workload or past change.
    pub refused: usize,
    /// Pods that a disruption budget would keep on a drained node.
    pub blocked: usize,
    /// Services that would be left without a ready endpoint.
    pub no_endpoints: usize,
    /// Volumes whose data would be deleted.
    pub volumes_deleted: usize,
    /// Items that should stop a pipeline.
    pub problems: usize,
    /// New objects' needs that a program which was not run may supply.
    pub unknown: usize,
    /// With `since`: the past changes that were checked.
    pub checked: usize,
}

/// What a change would do.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Plan {
    /// The revision that the plan started from.
    pub revision: u64,
    /// Also of omitted items.
    pub counts: PlanCounts,
    /// Problems first.
    pub items: Vec<PlanItem>,
    /// The number of further items.
    pub omitted: usize,
    /// Objects that the caller may not read are left out.
    pub hidden: bool,
    /// The webhooks, operators and controllers that could change the result.
    pub not_run: Vec<String>,
    /// The bound that ended the plan early.
    pub incomplete: Option<String>,
    /// With `since`: the value of `since` that continues the check.
    pub next: Option<u64>,
    /// What the answer could not see.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unseen: Vec<crate::Unseen>,
}
