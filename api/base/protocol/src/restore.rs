//! A restore into a running cluster.

use crate::open_enum::open_enum;
use crate::{Backup, ChangeType, FieldChange, Key, Received};
use schemars::JsonSchema;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use std::ops::Not;
use uuid::Uuid;

/// What to restore. Without a namespace or a name, it is the whole cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RestoreRequest {
    /// A revision or an RFC 3339 time. For an upload, the backup's revision. For an undo it is optional, and no later change is selected.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub at: String,
    /// In place of `at`: the moment just before the event that has this revision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<u64>,
    /// Inverts these changes, instead of returning to a moment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub undo: Option<UndoSelection>,
    /// The namespace to restore, or that of the named object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The named object's resource, such as `apps/deployments`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resource: Option<String>,
    /// The name of the one object to restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Restores only these kinds and objects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub include: Vec<RestoreTarget>,
    /// Leaves these kinds and objects as they are.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exclude: Vec<RestoreTarget>,
    /// Restores only the objects whose labels match, now or at the moment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label_selector: Option<String>,
    /// These objects, each a `Key`, stay in their present versions.
    // A type that a request refers to has no required fields in the document, and answers need those of `Key`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<Value>")]
    pub keep: Vec<Key>,
    /// These objects get their earlier versions, despite a conflict, harm, a program's change, live state or a finalizer. One that is gone
    /// returns, even if it was not selected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<Value>")]
    pub revert: Vec<Key>,
    /// Rolls the workloads whose pods still carry the change.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub restart: bool,
    /// Also reverts declared live state, and what programs wrote. Deprecated: use `revert` and `revertUsers`.
    #[schemars(extend("deprecated" = true))]
    #[serde(default, skip_serializing_if = "Not::not")]
    pub include_live_state: bool,
    /// The users whose changes stay.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keep_users: Vec<String>,
    /// The users whose changes are reverted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revert_users: Vec<String>,
    /// The claims, as `NAME` or `NAMESPACE/NAME`, that were made again and get their earlier volumes back. Deprecated: use `revert`.
    #[schemars(extend("deprecated" = true))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replace_claims: Vec<String>,
    /// Also deletes newer objects whose deletion runs another program's finalizer. Deprecated: use `revert`.
    #[schemars(extend("deprecated" = true))]
    #[serde(default, skip_serializing_if = "Not::not")]
    pub run_finalizers: bool,
    /// Deleted custom resources return without their last status.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub without_status: bool,
    /// A claim whose volume is gone is filled from its newest ready VolumeSnapshot before the moment.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub from_snapshots: bool,
    /// Reports the changes without making them.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub dry_run: bool,
    /// The `confirmation` of the dry run that a person has read. The restore then stops before a write that this dry run did not have, or
    /// whose object has been edited since. In a further dry run, the answers in `revert` and `revertUsers` do not cover such edits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirmation: Option<String>,
    /// Lets the reclaim policies delete the data of volumes whose claims the restore removes.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub delete_volume_data: bool,
    /// How long to wait for terminating objects. The default is the maximum, 30.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wait_seconds: Option<u64>,
    /// The id of an interrupted restore to resume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub id: Option<Uuid>,
    /// For an upload: where the objects come from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<UploadSource>,
    /// For an upload: the past objects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub objects: Option<Vec<UploadedObject>>,
}

/// A kind, or one object of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RestoreTarget {
    /// Such as `apps/deployments`.
    pub resource: String,
    /// Without it, every object of the resource.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

/// The changes to undo. Exactly one of `revision`, `id`, `since` and `release` is required.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct UndoSelection {
    /// The event that has this revision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// With `revision`: further events.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revisions: Vec<u64>,
    /// The events of the request or restore that has this Audit-Id, or of the kubectl command or the Helm operation that has this id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub id: Option<Uuid>,
    /// With `since`: only this user's changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The changes from this revision or RFC 3339 time on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// With `since`: the last revision or time. With `release`: the last revision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// With `since`: only this kind or object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<RestoreTarget>,
    /// With `since`: only changes with one of these verbs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub verbs: Vec<String>,
    /// With `since`: only objects with these labels before or after the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label_selector: Option<String>,
    /// With `since`: only the changes that touch this field. Each is undone whole.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
    /// Helm's last operation on this release, in the request's namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
    /// Undoes what has no conflict. Otherwise a conflict stops the whole undo.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub skip_conflicts: bool,
    /// Gives all that has a conflict its earlier value.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub revert_conflicts: bool,
    /// With `revision`: reverts only these fields, named as in a diff's `path`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub only_fields: Vec<String>,
}

/// The backup that a client has read.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct UploadSource {
    /// Its location.
    pub url: String,
    /// The id of the cluster that wrote it.
    #[schemars(with = "String")]
    pub cluster: Uuid,
}

/// An object from a backup.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct UploadedObject {
    /// Such as `apps/deployments`.
    pub resource: String,
    /// The object as it was stored.
    #[schemars(with = "Value")]
    pub object: Box<RawValue>,
}

/// A finished restore.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RestoreResult {
    /// The Audit-Id of its events.
    #[schemars(with = "String")]
    pub id: Uuid,
    /// The revision that was restored. For an undo, the newest revision that it could select.
    pub at: u64,
    /// Whether nothing was written.
    pub dry_run: bool,
    /// For a dry run: the token that limits a later request to its writes. It has no digest of a value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirmation: Option<String>,
    /// For a request with a `confirmation`: what differs from that dry run, among the objects that it would write or asks about.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unconfirmed: Vec<RestoreNote>,
    /// The events that it wrote.
    pub revisions: Vec<u64>,
    /// The objects that it could not restore, and the claims that lack their data. Deprecated: read `notBack`.
    #[schemars(extend("deprecated" = true))]
    pub left: Vec<RestoreNote>,
    /// How often it planned.
    pub plans: usize,
    /// The objects that differ from the past by design.
    pub warnings: Vec<RestoreNote>,
    /// The live state and the programs' changes that it left alone. Deprecated: read `kept`.
    #[schemars(extend("deprecated" = true))]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub live_state: Vec<RestoreNote>,
    /// What the final comparison with the moment found, beyond the other lists. Deprecated: read `notBack` and `kept`.
    #[schemars(extend("deprecated" = true))]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<RestoreNote>,
    /// For an undo: the selected events.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub undone: Vec<u64>,
    /// Present if an undo takes only a part of a Helm operation or a kubectl command. A warning has the command for the whole.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part: Option<OperationPart>,
    /// For an undo: what has changed again, and stays so.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub conflicts: Vec<RestoreNote>,
    /// 0 if everything selected is back, or would be after a dry run; otherwise 1.
    pub exit_code: u8,
    /// The selected objects that are not back. Only these give the exit code 1.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub not_back: Vec<RestoreNote>,
    /// The selected objects that stay as they are in whole or in part, with the reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub kept: Vec<RestoreNote>,
    /// The selected objects that are not known to be back, because their comparison or the search for their pods was cut or forbidden.
    /// They are among the `warnings` too, and do not change the exit code.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unchecked: Vec<RestoreNote>,
    /// Whether it stopped, for a conflict or harm without an answer, or before a write that was not confirmed.
    pub stopped: bool,
    /// The harm that the request has accepted by naming its object. It is among the `warnings` too.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accepted_harm: Vec<RestoreNote>,
    /// Why the result was not tried in a sandbox.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub untried: Option<String>,
    /// The pods, and a CronJob's Jobs, that will go on carrying the change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stale_pods: Vec<RestoreNote>,
    /// The keys of those that are Jobs or their pods, and so are meant to end by themselves.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub of_jobs: Vec<String>,
    /// The same request with `restart`, if that replaces one of those pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restart: Option<RestoreCommand>,
    /// If Helm's last operation was undone already: the undo of the one before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earlier_operation: Option<RestoreCommand>,
    /// What only the caller can decide. Their objects are also in `left` or `conflicts`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub questions: Vec<RestoreQuestion>,
    /// The command that brings back more of the rest. It destroys no data, and reverts no lock.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cures: Vec<RestoreCommand>,
    /// The managers of Argo CD or Flux that will take back a part of it. Their objects are also in `left`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub taken_back: Vec<TakenBack>,
    /// Only the kinds that the caller may list were compared.
    #[serde(skip_serializing_if = "Not::not")]
    pub only_readable: bool,
    /// The backup of an upload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<Backup>,
    /// Present in a mirror, where every restore is a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub manifests: Option<Box<crate::Manifests>>,
    /// The changed objects. With `lines=true`, they are in the earlier lines instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub items: Option<Vec<RestoreItem>>,
}

impl RestoreResult {
    /// Whether all that was selected is known to be back or kept, no later change stays in its way, and no pod goes on carrying it.
    pub fn is_complete(&self) -> bool {
        self.exit_code != 1
            && self.left.is_empty()
            && self.unchecked.is_empty()
            && self.conflicts.is_empty()
            && self.stale_pods.is_empty()
    }
}

/// What an undo leaves of an operation.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct OperationPart {
    /// Of a Helm operation: its other events that the caller may read, without those of Helm's records.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rest: Vec<u64>,
    /// Whether the operation deleted something that is still gone.
    #[serde(skip_serializing_if = "Not::not")]
    pub leaves_deletions: bool,
}

/// Whether an object, or what a program changed, gets its earlier version. No keeps the present one.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RestoreQuestion {
    /// For people.
    pub text: String,
    /// The program, to be added to `revertUsers` or `keepUsers`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The claim, as the deprecated `replaceClaims` takes it. `object` names it too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claim: Option<String>,
    /// The object, to be added to `revert` or `keep`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object: Option<Key>,
    /// For a manager that would delete objects again: those to be added to `revert` or `keep`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<Key>,
    /// For a conflict: its fields, from their present values to the earlier ones. A Secret has none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub diff: Vec<FieldChange>,
    /// The objects concerned.
    pub objects: Vec<RestoreNote>,
    /// The same request with the answer yes.
    pub yes: RestoreCommand,
    /// The same request with the answer no.
    pub no: RestoreCommand,
}

/// A manager that will take objects back, and what to do instead.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct TakenBack {
    /// The manager.
    pub manager: Key,
    /// What to do in git first, for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_git: Option<String>,
    /// In place of `inGit`: the undo of the manager's edit, which must come first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first: Option<RestoreCommand>,
    /// The command that afterwards returns what git cannot: data, addresses and generated Secrets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub afterwards: Option<RestoreCommand>,
}

/// A further restore or undo.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RestoreCommand {
    /// For a shell. It has no flag for the deprecated fields of `request`, and keeps the whole kind of a name that is excluded in every
    /// namespace.
    pub command: String,
    /// The same as a `RestoreRequest`, without an upload's objects.
    pub request: Value,
}

/// An object that a restore changed.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RestoreItem {
    /// The object.
    pub key: Key,
    /// What the restore did to it.
    pub change: ChangeType,
    /// The changed fields. For a creation or deletion, the top-level fields.
    pub diff: Vec<FieldChange>,
    /// The diff is empty because the answer grew too large.
    #[serde(skip_serializing_if = "Not::not")]
    pub diff_left_out: bool,
    /// The users whose later changes of the object are discarded.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub discards: Vec<String>,
    /// Present if the change does not lead back to an earlier version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub purpose: Option<RestorePurpose>,
}

open_enum! {
    /// `retain`: a volume gets the policy Retain. `replace`: a pod that blocks its controller is deleted. `restart`: a workload is rolled.
    RestorePurpose {
        Retain = "retain",
        Replace = "replace",
        Restart = "restart",
    }
}

/// An object that is not as it was.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RestoreNote {
    /// The object, as `RESOURCE/NAMESPACE/NAME`.
    pub key: String,
    /// The reason, for people.
    pub why: String,
}

/// A restore in progress.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoreProgress<T = RestoreItem> {
    /// The id with which it can be resumed.
    #[schemars(with = "String")]
    pub id: Uuid,
    /// The revision that is being restored.
    pub at: u64,
    /// The number of objects restored so far.
    pub done: usize,
    /// The number of objects planned so far.
    pub of: usize,
    /// The events written so far.
    pub revisions: Vec<u64>,
    /// The objects changed since the previous line.
    pub items: Vec<T>,
    /// The objects whose deletion must finish first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting_for: Option<Vec<String>>,
}

/// A line of a restore with `lines=true`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum RestoreLine<T = RestoreItem> {
    /// Sent at the start and after each event.
    Progress(RestoreProgress<T>),
    /// The restore has finished.
    Done(Box<RestoreResult>),
    /// The restore has failed.
    Failed {
        /// A Kubernetes `Status`.
        error: Value,
    },
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for RestoreLine<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct Tag {
            error: Option<Value>,
            left: Option<IgnoredAny>,
        }
        let mut line = Received::<Tag>::deserialize(from)?;
        match (line.error.take(), line.left) {
            (Some(error), _) => Ok(Self::Failed { error }),
            (None, Some(_)) => line.parse().map(Self::Done),
            (None, None) => line.parse().map(Self::Progress),
        }
    }
}

impl<T: Serialize> Received<RestoreLine<T>> {
    /// Joins a stream's last line and the items of the earlier ones into the answer that the route gives without `lines=true`.
    pub fn with_items(&self, items: &[T]) -> serde_json::Result<Received<RestoreResult>> {
        let mut fields = self.parse::<Map<String, Value>, serde_json::Error>()?;
        fields.insert("items".to_owned(), serde_json::to_value(items)?);
        serde_json::from_value(fields.into())
    }
}
