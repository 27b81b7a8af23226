//! Holds, which keep history from being pruned, and the JSON answers of the backup routes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A hold to set or to move.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HoldRequest {
    /// Up to 253 letters, digits, `-`, `.` or `_`.
    pub name: String,
    /// A revision, an RFC 3339 time, `oldest` for all retained history, or `now`. A request without it is refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
}

/// A hold.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Hold {
    /// Its name.
    pub name: String,
    /// History is kept from this revision on.
    pub revision: u64,
}

/// All holds.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct HoldList {
    /// In the order of their names.
    pub items: Vec<Hold>,
    /// The oldest retained revision; 0 if nothing was pruned.
    pub horizon: u64,
}

/// A hold that was set.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct NewHold {
    /// Its name.
    pub name: String,
    /// History is kept from this revision on.
    pub revision: u64,
    /// The resources whose history starts later, each with its oldest revision.
    pub horizons: BTreeMap<String, u64>,
}

/// A hold that was released.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ReleasedHold {
    /// Its name.
    pub name: String,
}

/// Says that a backup needs no base or keyring.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct NoFile {
    /// Always false.
    pub needed: bool,
}

/// Says that a backup has all events.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct NoEvents {
    /// The revision that was asked for.
    pub after: u64,
    /// Always 0.
    pub events: u64,
}
