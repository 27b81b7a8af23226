//! The cluster's retention policy, and the size of its history.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Not;

/// Changes to the policy. A retention is a duration (`90d`, `6mo`), a number of revisions (`1000revisions`), or `forever`. What is left out stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct RetentionRequest {
    /// Starts from a new cluster's policy instead of the present one.
    #[serde(skip_serializing_if = "Not::not")]
    pub defaults: bool,
    /// The retention of all history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub all: Option<String>,
    /// The retention of resources, by plural, kind or short name. `forever` removes a resource's own retention.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub resources: BTreeMap<String, String>,
    /// The retention of the plain renewals of Leases.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub renewals: Option<String>,
    /// The size bound; 0 for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
    /// Each namespace's budget; 0 for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace_bytes_per_hour: Option<u64>,
    /// Changes nothing, and only reports the effect.
    #[serde(skip_serializing_if = "Not::not")]
    pub dry_run: bool,
}

/// The retention policy.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RetentionReport {
    /// False if the cluster has no policy, and so keeps everything.
    pub recorded: bool,
    /// The retention of all history.
    pub all: String,
    /// The resources that have a retention of their own.
    pub resources: BTreeMap<String, String>,
    /// The retention of the plain renewals of Leases.
    pub renewals: String,
    /// The size bound.
    pub max_bytes: Option<u64>,
    /// Each namespace's budget.
    pub namespace_bytes_per_hour: Option<u64>,
    /// The history on the server that answers, before any change.
    pub history: Option<HistorySize>,
    /// The flags that replace parts of the policy, and settings that have no effect.
    pub warnings: Vec<String>,
    /// Present in the answer to a change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub change: Option<RetentionChange>,
}

/// The effect of a change to the policy.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RetentionChange {
    /// The event that records it. Null in a dry run.
    pub revision: Option<u64>,
    /// An estimate of the space that each server frees. Null if history could not be read.
    pub freed_bytes: Option<u64>,
    /// The oldest revision that stays; 0 if nothing is pruned.
    pub horizon: u64,
    /// The same for the resources whose own horizon moves.
    pub horizons: BTreeMap<String, u64>,
}

/// Estimates of one server's history.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct HistorySize {
    /// Its size, without what is pruned and not yet freed.
    pub bytes: u64,
    /// The size bound.
    pub max_bytes: Option<u64>,
    /// The average over the last day.
    pub growth_bytes_per_day: u64,
    /// The age in seconds of the oldest retained event.
    pub age_s: u64,
    /// How many seconds back it will reach at this growth. Null if nothing limits it.
    pub reach_s: Option<u64>,
}

/// What takes the space of retained history. Each list has the largest shares first.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct UsageReport {
    /// The oldest retained revision.
    pub from: u64,
    /// The newest revision.
    pub to: u64,
    /// Whether the figures are extrapolated from a sample of the events.
    pub sampled: bool,
    /// The total, including the shares that are not listed.
    pub bytes: u64,
    /// By resource. Events that change no object have an empty name.
    pub resources: Vec<UsageShare>,
    /// By namespace. All that is in none has an empty name.
    pub namespaces: Vec<UsageShare>,
    /// By writer, named `user/NAME`, `controller/NAME`, `node/NAME` or `server/NAME`.
    pub writers: Vec<UsageShare>,
}

/// A part of history.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct UsageShare {
    /// The resource, namespace or writer.
    pub name: String,
    /// The space that its changes take.
    pub bytes: u64,
    /// The number of its changes.
    pub changes: u64,
}
