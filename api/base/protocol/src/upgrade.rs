//! The progress of an upgrade, and its last step.

use crate::Build;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The format level, and what each member supports. A server answers without a leader too.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct UpgradeStatus {
    /// The format level.
    pub level: u32,
    /// Whether `--manual-upgrade` on a member that answered keeps the level from rising by itself.
    pub held: bool,
    /// The members, learners included.
    pub servers: Vec<UpgradeServer>,
}

/// A member's part in an upgrade.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct UpgradeServer {
    /// Its name.
    pub name: String,
    /// The highest format level that it reads. Null if it did not answer.
    pub supported_level: Option<u32>,
    /// Whether it runs with `--manual-upgrade`.
    pub manual_upgrade: bool,
    /// The program that it runs.
    #[serde(flatten)]
    pub build: Build,
}

/// The result of finishing an upgrade.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct FinishedUpgrade {
    /// The format level before the request.
    pub previous_level: u32,
    /// The format level now.
    pub level: u32,
    /// The event that raised it. Absent if nothing was changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
}
