//! Comparisons of versions: the differences between two moments, and the origin of each field.

use crate::{ChangeType, Key, LogEvent, json};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A page of the objects that differ between two moments.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DiffPage<T = Difference> {
    /// The revision of the first moment.
    pub from: u64,
    /// The revision of the second moment.
    pub to: u64,
    /// In the order of their keys.
    pub items: Vec<T>,
    /// The `continue` parameter of the next page. Null on the last one.
    #[serde(rename = "continue")]
    pub token: Option<String>,
    /// What the answer could not see.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unseen: Vec<crate::Unseen>,
}

/// An object that differs between two moments.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Difference {
    /// The object.
    pub key: Key,
    /// How it differs.
    pub change: ChangeType,
    /// The object at the first moment.
    #[serde(deserialize_with = "json::optional")]
    pub before: Option<Value>,
    /// The object at the second moment.
    #[serde(deserialize_with = "json::optional")]
    pub after: Option<Value>,
    /// With `form=yaml`, in place of `before`. Its keys are sorted, and it has no `metadata.generation`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before_yaml: Option<String>,
    /// The same in place of `after`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after_yaml: Option<String>,
}

/// For each field of an object, the event that gave it its value.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Blame {
    /// The object.
    pub key: Key,
    /// The revision at which it was read.
    pub revision: u64,
    /// Whether every field has a revision.
    pub complete: bool,
    /// The object's leaves.
    pub fields: Vec<BlamedField>,
    /// The events that the fields refer to, oldest first.
    pub events: Vec<BlamedEvent>,
}

/// An event that set a field.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct BlamedEvent {
    /// The event.
    #[serde(flatten)]
    pub event: LogEvent,
    /// Present if Argo CD or Flux made the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub managed: Option<crate::ManagedBy>,
}

/// A field and its origin.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct BlamedField {
    /// Such as `spec.replicas`.
    pub path: String,
    /// Its value.
    #[serde(deserialize_with = "json::embedded")]
    pub value: Value,
    /// The event that set it. Null if that was pruned, or is too many versions back.
    pub revision: Option<u64>,
}
