//! The lines of a replay of the controllers' rounds.

use crate::open_enum::open_enum;
use crate::{FieldChange, Key, LogEvent, Received, json};
use indexmap::IndexMap;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::Not;

/// A line of a replay. The last one is a summary or an error.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(tag = "type", rename_all = "camelCase")]
pub enum ReplayLine {
    /// Sent every second.
    Progress(ReplayProgress),
    /// Precedes the round's decisions.
    Round(Round),
    /// A decision that differs or was asked for.
    Decision(Box<Decision>),
    /// The replay has finished.
    Summary(ReplaySummary),
    /// The replay has failed.
    Error(ReplayFailure),
    /// A line of a later release.
    #[serde(skip)]
    Other,
}

impl<'de> Deserialize<'de> for ReplayLine {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct Tag {
            r#type: String,
        }
        let line = Received::<Tag>::deserialize(from)?;
        match line.r#type.as_str() {
            "progress" => line.parse().map(Self::Progress),
            "round" => line.parse().map(Self::Round),
            "decision" => line.parse().map(Self::Decision),
            "summary" => line.parse().map(Self::Summary),
            "error" => line.parse().map(Self::Error),
            _ => Ok(Self::Other),
        }
    }
}

/// How far a replay has come.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ReplayProgress {
    /// The last round that was replayed.
    pub revision: u64,
    /// The end of the range.
    pub to: u64,
}

/// Why a replay stopped.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ReplayFailure {
    /// The cause, for people.
    pub message: String,
}

open_enum! {
    /// How a replayed round or decision compares with the recorded one.
    Comparison {
        Equal = "equal",
        Different = "different",
        NotComparable = "notComparable",
    }
}

open_enum! {
    /// Why a round cannot be compared.
    NotComparable {
        Pruned = "pruned",
        OtherLogic = "otherLogic",
        NoConfiguration = "noConfiguration",
        NoDigest = "noDigest",
    }
}

/// A replayed round.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Round {
    /// The event that opened it.
    pub revision: u64,
    /// The revision of the state that it read.
    pub world: u64,
    /// The time that its decisions saw, in RFC 3339.
    pub clock: String,
    /// The number of its decisions that the caller may read.
    pub decisions: usize,
    /// How it compares with the record.
    pub result: Comparison,
    /// Why it cannot be compared.
    pub reason: Option<NotComparable>,
    /// The digest of the recorded decisions.
    pub recorded_digest: Option<String>,
    /// The digest of the replayed decisions.
    pub replayed_digest: Option<String>,
}

/// What a controller decided about one object.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Decision {
    /// The revision of its round.
    pub round: u64,
    /// The controller's name.
    pub controller: String,
    /// The object.
    pub key: Key,
    /// How it compares with the record.
    pub result: Comparison,
    /// The time that it saw, in RFC 3339.
    pub clock: String,
    /// The change that woke the controller.
    pub woken_by: Option<Trigger>,
    /// The version of the object that it read.
    pub object_revision: Option<u64>,
    /// That version.
    #[serde(deserialize_with = "json::optional")]
    pub object: Option<Value>,
    /// The events that it proposed.
    pub drafts: Vec<Draft>,
    /// What it waits for.
    pub waiting: Option<String>,
    /// When it wants to run again, in RFC 3339.
    pub requeue_at: Option<String>,
}

/// The change that woke a controller.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Trigger {
    /// Its event, unless that is pruned or forbidden.
    #[serde(flatten)]
    pub event: Option<LogEvent>,
    /// The revision of the change.
    pub change_revision: u64,
    /// The changed object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Key>,
    /// The caller may not read the event.
    #[serde(skip_serializing_if = "Not::not")]
    pub forbidden: bool,
}

/// An event that a decision proposed.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Draft {
    /// The operation.
    pub intent: String,
    /// The operation with its details, for people.
    pub intent_text: String,
    /// The conditions under which it applies.
    pub expectations: Vec<Expectation>,
    /// Its changes.
    pub writes: Vec<Write>,
}

/// A condition of a proposed event.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Expectation {
    /// The object.
    pub key: Key,
    /// The state that the object must be in, for people.
    pub is: String,
}

open_enum! {
    /// The kind of a controller's write. `record` writes a Kubernetes Event.
    WriteOperation {
        Create = "create",
        Update = "update",
        Status = "status",
        Scale = "scale",
        Bind = "bind",
        Finalize = "finalize",
        Delete = "delete",
        Record = "record",
    }
}

/// A change that a decision proposed. Only a decision's first writes have their content.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Write {
    /// The object.
    pub key: Key,
    /// The kind of write.
    pub operation: WriteOperation,
    /// A new object.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "json::optional")]
    pub object: Option<Value>,
    /// The changes to an existing object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub diff: Option<Vec<FieldChange>>,
}

/// The result of a replay.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ReplaySummary {
    /// The first revision.
    pub from: u64,
    /// The last revision.
    pub to: u64,
    /// The number of rounds.
    pub rounds: u64,
    /// The number of replayed decisions.
    pub decisions: usize,
    /// The number of rounds that equal their record.
    pub equal: u64,
    /// Of those, the rounds without a digest, which were compared by their events.
    pub equal_by_events: u64,
    /// The number of rounds that differ.
    pub different: u64,
    /// The number of rounds that cannot be compared.
    pub not_comparable: u64,
    /// Those rounds, by reason.
    #[schemars(with = "BTreeMap<String, u64>")]
    pub reasons: IndexMap<NotComparable, u64>,
    /// The horizon, if the range starts before it.
    pub pruned_before: Option<u64>,
    /// The breakpoint, if one was set.
    pub breakpoint: Option<Breakpoint>,
    /// The replay's duration.
    pub seconds: f64,
    /// Its speed.
    pub rounds_per_second: u64,
}

/// The object at which a replay was to stop.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Breakpoint {
    /// The object.
    pub key: Key,
    /// The round in which the replay stopped. Null if it did not.
    pub round: Option<u64>,
}
