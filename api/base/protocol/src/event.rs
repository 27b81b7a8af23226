//! An event of the log, and the parts of one that many answers share.

use crate::json;
use crate::open_enum::open_enum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

/// An object's place in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Key {
    /// The plural, after its group if it has one: `pods`, `apps/deployments`.
    pub resource: String,
    /// Empty for a cluster-scoped object.
    pub namespace: String,
    /// The object's name.
    pub name: String,
}

impl From<&Key> for eventstore::Key {
    fn from(key: &Key) -> Self {
        Self::new(&key.resource, &key.namespace, &key.name)
    }
}

impl From<&eventstore::Key> for Key {
    fn from(key: &eventstore::Key) -> Self {
        Self {
            resource: key.resource.to_string(),
            namespace: key.namespace.to_string(),
            name: key.name.to_string(),
        }
    }
}

open_enum! {
    /// The kind of an event's author.
    ActorKind {
        User = "user",
        Reconciler = "reconciler",
        Agent = "agent",
        Server = "server",
    }
}

open_enum! {
    /// How well a mirror knows the author of a change.
    AuthorCertainty {
        Exact = "exact",
        Inferred = "inferred",
        Unknown = "unknown",
    }
}

/// The author of an event.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Actor {
    /// Determines which of the other fields are present.
    pub kind: ActorKind,
    /// The name of the user, controller, node or server.
    pub name: String,
    /// A user's groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<String>>,
    /// A user's User-Agent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    /// The `host:port` that a user's request came from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The id of the certificate or token that authenticated a user's request, from format level 10.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credential: Option<String>,
    /// The user who acted as this user. Null without impersonation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub impersonator: Option<Option<String>>,
    /// The Raft term in which a reconciler decided.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub term: Option<u64>,
    /// The number of an agent's session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub epoch: Option<u64>,
    /// In a mirror: how the author is known. The name is empty if only the client is, or nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certainty: Option<AuthorCertainty>,
}

impl Actor {
    /// An actor with no further details.
    pub fn new(kind: ActorKind, name: &str) -> Self {
        Self {
            kind,
            name: name.to_owned(),
            ..Self::default()
        }
    }

    /// The user who acted as this user, if any.
    pub fn impersonator(&self) -> Option<&str> {
        self.impersonator.as_ref()?.as_deref()
    }
}

/// An event, without the objects that it changed.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LogEvent {
    /// The event's last revision, which identifies it.
    pub revision: u64,
    /// The revision of its first change that the caller may read.
    #[serde(default)]
    pub first: u64,
    /// By the log's clock, in RFC 3339 with milliseconds.
    #[serde(default)]
    pub time: String,
    /// The Audit-Id of its request.
    #[serde(default)]
    pub id: String,
    /// Its author.
    #[serde(default)]
    pub actor: Actor,
    /// The operation, such as `Create`, `Scale` or `Bind`.
    #[serde(default)]
    pub intent: String,
    /// The operation with its details, for people.
    #[serde(default)]
    pub intent_text: String,
    /// The events that led to it.
    #[serde(default)]
    pub cause: Cause,
    /// Its effect, for people.
    #[serde(default)]
    pub happened: String,
    /// Present if it is part of a restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreLink>,
    /// In a mirror: the `resourceVersion` of the change in the source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_version: Option<String>,
    /// When it happened, for an access, and in a mirror for a change that was recorded late.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_time: Option<crate::SourceTime>,
    /// The kubectl command that made the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<ClientCommand>,
}

/// One run of a client, as the client reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ClientCommand {
    /// The same for all of its events. An undo accepts it as `id`.
    pub id: String,
    /// Such as `kubectl apply`.
    pub name: String,
}

/// The events that led to an event.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Cause {
    /// The change that woke the controller or agent; 0 for none.
    pub revision: u64,
    /// The round that decided the event; 0 for none.
    pub round: u64,
}

/// An event's place in a restore.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RestoreLink {
    /// The revision that was restored.
    pub at: u64,
    /// The restore's previous event.
    pub continues: Option<u64>,
    /// The restore's next event.
    pub continued_in: Option<u64>,
    /// The backup that the objects came from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<Backup>,
}

/// The backup that a restore read.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Backup {
    /// Its location, without credentials.
    pub url: String,
    /// The id of the cluster that wrote it.
    #[schemars(with = "String")]
    pub cluster: Uuid,
}

impl From<&eventstore::BackupSource> for Backup {
    fn from(source: &eventstore::BackupSource) -> Self {
        Self {
            url: source.url.clone(),
            cluster: source.cluster,
        }
    }
}

open_enum! {
    /// What happened to an object. Only effects are `terminating`, and only differences `recreated`.
    ChangeType {
        Created = "created",
        Updated = "updated",
        Deleted = "deleted",
        Terminating = "terminating",
        Recreated = "recreated",
    }
}

/// A field that differs between two versions of an object.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct FieldChange {
    /// Such as `spec.containers[0].image`.
    pub path: String,
    /// The path with list items named by their keys, such as `spec.containers[name=web].image`. Absent if it is the same.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keyed_path: Option<String>,
    /// The old value; null if there was none.
    #[serde(deserialize_with = "json::embedded")]
    pub from: Value,
    /// The new value; null if there is none.
    #[serde(deserialize_with = "json::embedded")]
    pub to: Value,
}

open_enum! {
    /// The kind of a mutating admission step.
    MutatorKind {
        Webhook = "webhook",
        Policy = "policy",
    }
}

/// A change that admission made to an object.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Mutation {
    /// Whether a webhook or a policy made it.
    pub kind: MutatorKind,
    /// The name of the webhook or policy.
    pub name: String,
    /// A webhook's configuration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub configuration: Option<String>,
    /// A policy's binding.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub binding: Option<String>,
    /// The changed fields.
    pub paths: Vec<String>,
    /// The number of further changed fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub omitted_paths: Option<u64>,
}

impl LogEvent {
    /// When it happened, for people.
    pub fn when(&self) -> String {
        self.source_time
            .as_ref()
            .map_or_else(|| self.time.clone(), ToString::to_string)
    }
}
