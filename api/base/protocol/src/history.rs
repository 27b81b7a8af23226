//! Lists of changes and events, and the outcome of a request.

use crate::open_enum::open_enum;
use crate::{Actor, ChangeType, FieldChange, Key, LogEvent, Mutation, Received, json};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// An event's change of one object. A search also lists events that changed no object, which have no `key`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Change {
    /// The event.
    #[serde(flatten)]
    pub event: LogEvent,
    /// The revision of this change within its event.
    pub change_revision: u64,
    /// In a search: `create`, `update`, `patch` or `delete`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verb: Option<String>,
    /// The changed object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Key>,
    /// In a search: the object's API version. Null if its resource is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api_version: Option<Option<String>>,
    /// In a search: the object's kind. Null if its resource is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<Option<String>>,
    /// In a search: the object's uid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uid: Option<String>,
    /// What happened to the object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub change: Option<ChangeType>,
    /// In a search: a mirror or an import found the object when it began. Nobody changed it then.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub baseline: bool,
    /// In a search: the versions before and after the change have been pruned, so it has no diff and no object.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub pruned: bool,
    /// The fields that an update changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub diff: Option<Vec<FieldChange>>,
    /// In a search: the user's deletion that led to this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted_by: Option<Deletion>,
    /// With `objects=true`: the object after the change, or before its removal.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "json::optional")]
    pub object: Option<Value>,
    /// The changes that admission made to the request's object.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub mutations: Vec<Mutation>,
    /// Present if the item is an access to the object. An empty name then stands for many objects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access: Option<crate::AccessRecord>,
    /// With `summarize=true`: the Helm operation that made the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<HelmOperation>,
    /// Present if Argo CD or Flux made the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub managed: Option<crate::ManagedBy>,
    /// In a search, for a RoleBinding or a ClusterRoleBinding: what it grants after the change, or granted before its removal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub binding: Option<BindingSummary>,
}

/// The role and the subjects of a binding.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct BindingSummary {
    /// Such as `ClusterRole/edit`.
    pub role: String,
    /// Such as `User/ann` and `ServiceAccount/shop/operator`.
    pub subjects: Vec<String>,
}

/// An install, upgrade, rollback or uninstall.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "camelCase", default)]
pub struct HelmOperation {
    /// The release's namespace.
    pub namespace: String,
    /// Its name.
    pub release: String,
    /// The version that was written or uninstalled.
    pub version: u64,
    /// `install`, `upgrade`, `rollback` or `uninstall`.
    pub action: String,
    /// An undo with this `id` takes back the whole operation. Absent for a caller who may undo changes, but not Helm's record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Whether the changed object is Helm's own record of the release.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub record: bool,
}

/// A user's deletion of an object, its owner or its namespace.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Deletion {
    /// The event's revision.
    pub revision: u64,
    /// In RFC 3339.
    pub time: String,
    /// The user.
    pub actor: Actor,
    /// The object that the user deleted.
    pub key: Key,
}

/// One object's changes.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HistoryPage<T = Change> {
    /// Newest first.
    pub items: Vec<T>,
}

/// A page of a search. It may be empty and still be followed by others.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ChangePage<T = Change> {
    /// The newest revision of the searched range.
    pub revision: u64,
    /// The oldest retained revision; 0 if nothing was pruned.
    pub horizon: u64,
    /// The `continue` parameter of the next page. Null on the last one.
    #[serde(rename = "continue")]
    pub token: Option<String>,
    /// The matches that are counted instead of listed.
    pub folded: Folded,
    /// In the requested order.
    pub items: Vec<T>,
    /// What the answer could not see.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unseen: Vec<crate::Unseen>,
    /// On the first page: what all pages together search.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coverage: Option<crate::Coverage>,
}

/// Counts of controllers' routine changes.
#[derive(Clone, Debug, Default, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Folded {
    /// Changes of a status.
    pub status_updates: u64,
    /// All others.
    pub other: u64,
}

impl Folded {
    /// Adds another page's counts.
    pub fn add(&mut self, more: Self) {
        self.status_updates += more.status_updates;
        self.other += more.other;
    }
}

/// A line of a search with `follow=true`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum FollowLine<T = Change> {
    /// The next matches. An empty page is a heartbeat.
    Page(ChangePage<T>),
    /// The Kubernetes `Status` that ends the stream.
    Error(Value),
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for FollowLine<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct Tag {
            kind: Option<String>,
        }
        let line = Received::<Tag>::deserialize(from)?;
        match line.kind.as_deref() {
            Some("Status") => line.parse().map(Self::Error),
            _ => line.parse().map(Self::Page),
        }
    }
}

/// A range of the log.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct EventPage {
    /// Oldest first.
    pub items: Vec<RecordedEvent>,
    /// The cluster's revision.
    pub revision: u64,
}

/// An event with its digest.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RecordedEvent {
    /// The event.
    #[serde(flatten)]
    pub event: LogEvent,
    /// The digest of history up to and including it, in hexadecimal.
    pub digest: String,
    /// The changed objects, as `RESOURCE/NAMESPACE/NAME`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<Vec<String>>,
}

open_enum! {
    /// Whether the log applied a request.
    Outcome {
        Accepted = "accepted",
        Rejected = "rejected",
    }
}

/// What became of a request.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RequestOutcome {
    /// Its Audit-Id.
    pub id: String,
    /// The number of its last attempt.
    pub attempt: u32,
    /// The outcome of that attempt.
    pub outcome: Outcome,
    /// If accepted: the event's first revision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first: Option<u64>,
    /// If accepted: the event's last revision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// If rejected: the reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// All events with this id.
    pub revisions: Vec<u64>,
}

/// The cluster's position.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Revision {
    /// It includes every write that was acknowledged before the request.
    pub revision: u64,
    /// The cluster's name, for people, if it was asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// With `cluster`: its id, which a recovery or a fork changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub id: Option<uuid::Uuid>,
    /// With `cluster`, in a mirror: its gaps, without their reasons and without those of single objects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gaps: Option<Vec<crate::MirrorGap>>,
    /// With `parse`: that moment as a revision or an RFC 3339 time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parsed: Option<String>,
}

/// A resource that is or was served.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Resource {
    /// Empty for the core group.
    pub group: String,
    /// The version that the request names, or else the preferred one of those that are served.
    pub version: String,
    /// Such as `deployments`.
    pub plural: String,
    /// Such as `Deployment`.
    pub kind: String,
    /// Whether its objects are in namespaces.
    pub namespaced: bool,
}
