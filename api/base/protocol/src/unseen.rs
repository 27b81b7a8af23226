//! What an answer of history could not see.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::open_enum::open_enum;

open_enum! {
    /// Why something was not seen.
    UnseenReason {
        Rights = "rights",
        Limit = "limit",
        Gap = "gap",
        Scope = "scope",
        Pruned = "pruned",
        Unrecorded = "unrecorded",
        Unknown = "unknown",
        Outside = "outside",
    }
}

/// Something that an answer leaves out, or may.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Unseen {
    /// Why.
    pub reason: UnseenReason,
    /// For people, such as `secrets`.
    pub what: String,
}
