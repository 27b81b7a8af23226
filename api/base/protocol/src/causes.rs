//! Causes and effects: why an object is as it is, and what an event led to.

use crate::open_enum::open_enum;
use crate::{Actor, Change, ChangeType, FieldChange, Key, LogEvent, Mutation};
use indexmap::IndexMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Not;

/// A chain of causes.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Chain {
    /// Why the controllers do not act on the object, if they have a fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub controllers: Option<String>,
    /// Each event is followed by its cause.
    pub chain: Vec<Link>,
    /// Whether the last event has no cause.
    pub complete: bool,
    /// The last event has a cause that the caller may not read.
    #[serde(skip_serializing_if = "Not::not")]
    pub forbidden: bool,
    /// With `state=true`, and only in the outermost chain: the object's present state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<Box<ObjectState>>,
    /// With `diagnose=true`, for a kind that has a health.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub diagnosis: Option<Box<crate::Diagnosis>>,
    /// The revision that the parameter `at` stands for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<u64>,
}

/// An event in a chain of causes, with the relevant change if it has one.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Link {
    /// The event.
    #[serde(flatten)]
    pub event: LogEvent,
    /// The changed object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Key>,
    /// The revision of the change within its event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub change_revision: Option<u64>,
    /// What happened to the object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub change: Option<ChangeType>,
    /// The fields that an update changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub diff: Option<Vec<FieldChange>>,
    /// The changes that admission made to the request's object.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub mutations: Vec<Mutation>,
    /// If Argo CD or Flux made the change, or the deletion that led to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub managed: Option<Box<crate::ManagedBy>>,
    /// In a diagnosis: the object is Helm's record of a release.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub helm_record: bool,
}

impl From<Change> for Link {
    fn from(change: Change) -> Self {
        Self {
            event: change.event,
            key: change.key,
            change_revision: Some(change.change_revision),
            change: change.change,
            diff: change.diff,
            mutations: change.mutations,
            managed: change.managed.map(Box::new),
            helm_record: false,
        }
    }
}

/// The present state of an object.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ObjectState {
    /// False once it has been removed.
    pub exists: bool,
    /// The causes of its deletion.
    pub deletion: Option<Chain>,
    /// With `diagnose=true`, if a manager deleted it: the undo that brings it back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repair: Option<crate::Repair>,
    /// In the same case: what to do in git.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub git: Option<crate::GitRepair>,
    /// What it waits for.
    pub waiting: Vec<WaitReason>,
    /// For a pod that is bound or is being scheduled.
    pub scheduling: Option<Scheduling>,
    /// The causes of its autoscaler's last rescale.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub autoscaling: Option<Chain>,
}

/// Something that an object waits for.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct WaitReason {
    /// The controller or agent that reports it.
    pub actor: Option<Actor>,
    /// A name such as `Finalizers`.
    pub reason: String,
    /// The details, for people.
    pub message: String,
}

open_enum! {
    /// Why the scheduler's filters and scores cannot be shown.
    NoTrace {
        Pruned = "pruned",
        OtherLogic = "otherLogic",
        NotReproduced = "notReproduced",
        TimedOut = "timedOut",
        NotScheduled = "notScheduled",
        Forbidden = "forbidden",
    }
}

/// How a pod got its node, or why it has none.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Scheduling {
    /// The pod's node.
    pub node: Option<String>,
    /// The event that bound it.
    pub bind: Option<Bind>,
    /// The scheduler's filters and scores.
    pub trace: Option<Trace>,
    /// Why there is no trace.
    pub no_trace: Option<NoTrace>,
}

/// The event that bound a pod.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Bind {
    /// The event.
    #[serde(flatten)]
    pub event: LogEvent,
    /// The scheduler's summary, if the caller may list nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// How the scheduler filtered and scored the nodes for a pod.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Trace {
    /// The number of nodes.
    pub nodes: usize,
    /// The number of nodes that passed all filters.
    pub feasible: usize,
    /// The other nodes, by reason.
    pub rejections: Vec<Rejection>,
    /// The number of further reasons.
    pub omitted_rejections: usize,
    /// The weight of each scoring plugin.
    #[schemars(with = "BTreeMap<String, i64>")]
    pub weights: IndexMap<String, i64>,
    /// The best nodes, best first.
    pub candidates: Vec<Candidate>,
}

/// The nodes that a filter rejected for one reason.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Rejection {
    /// The filter's name.
    pub plugin: String,
    /// Its message.
    pub reason: String,
    /// The number of nodes.
    pub count: usize,
    /// The names of some of them.
    pub nodes: Vec<String>,
}

/// A node that fits a pod.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Candidate {
    /// Its name.
    pub node: String,
    /// The weighted sum of its scores.
    pub total: i64,
    /// Its score from each plugin.
    #[schemars(with = "BTreeMap<String, i64>")]
    pub scores: IndexMap<String, i64>,
}

open_enum! {
    /// The bound that ended a search for effects.
    Cut {
        Limit = "limit",
        Search = "search",
    }
}

/// The tree of events that an event caused.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Effects {
    /// Depth first, starting with the event itself.
    pub items: Vec<Effect>,
    /// Null if all later history was searched.
    pub cut: Option<Cut>,
    /// The last revision that was searched.
    pub searched_to: u64,
    /// What the answer could not see.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unseen: Vec<crate::Unseen>,
    /// The cluster's revision.
    pub revision: u64,
}

/// An event in a tree of effects.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Effect {
    /// The event.
    #[serde(flatten)]
    pub event: LogEvent,
    /// Its first changes.
    pub changes: Vec<ChangedObject>,
    /// The number of all its changes that the caller may read.
    pub change_count: usize,
    /// Its distance from the root.
    pub depth: usize,
    /// The revision of its cause. Null for the root.
    pub parent: Option<u64>,
}

/// An object that an effect changed.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ChangedObject {
    /// The object.
    pub key: Key,
    /// The revision of the change within its event.
    pub change_revision: u64,
    /// What happened to the object.
    pub change: ChangeType,
}
