//! The objects that a search by name finds, and one object as YAML.

use crate::{Key, Point, Unseen};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Objects of any kind whose names contain a text.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct FoundObjects {
    /// Those that exist, and then the deleted ones, the latest deletion first.
    pub items: Vec<FoundObject>,
    /// More objects may match than were listed.
    pub truncated: bool,
    /// What the answer could not see.
    pub unseen: Vec<Unseen>,
    /// How the text was read, if it names a kind or a namespace. A part that it does not name is empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_as: Option<Key>,
}

/// An object that exists, or that was deleted within retained history.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct FoundObject {
    /// The object.
    pub key: Key,
    /// Its last deletion. Null if it exists.
    pub deleted: Option<Point>,
    /// For a deleted object: the last revision at which it existed.
    pub last_revision: Option<u64>,
}

/// An object at a moment, in the version that kubectl would have chosen then.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ObjectYaml {
    /// The revision at which it was read.
    pub revision: u64,
    /// Its text.
    pub yaml: String,
}
