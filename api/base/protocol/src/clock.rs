//! The correction of the cluster's calendar time.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Asks to set the cluster's time to the wall clocks of a majority of its servers.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct ClockRequest {
    /// Only reports the step.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// A step of the cluster's time.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ClockCorrection {
    /// The cluster's time before the step, in RFC 3339.
    pub from: String,
    /// The cluster's time after it.
    pub to: String,
    /// Negative for a step back; 0 if the time is within a second of the wall clocks.
    pub step_ms: i64,
    /// The event that records the step. Absent if nothing was changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
}
