//! What only a mirror of another cluster answers.

use crate::Key;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The state of a recording.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct MirrorStatus {
    /// The URL of the recorded cluster.
    pub source: String,
    /// The resources and API groups that are not recorded or not served, each with the reason.
    pub omitted: BTreeMap<String, String>,
    /// Oldest first.
    pub gaps: Vec<MirrorGap>,
    /// The recorded namespaces. Empty for all.
    pub namespaces: BTreeSet<String>,
    /// The namespaces that `--exclude` leaves out.
    pub excluded_namespaces: BTreeSet<String>,
    /// What is excluded or may not be read, as `RESOURCE` or `RESOURCE@NAMESPACE`.
    pub unrecorded: BTreeSet<String>,
    /// The records of the audit log.
    pub audit: AuthorRecords,
    /// The calls of the admission webhook.
    pub admission: AuthorRecords,
}

/// Counts of the records that name authors, since the mirror started.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AuthorRecords {
    /// Those in a known form, including reads and refused requests.
    pub read: u64,
    /// The changes that got their author from one.
    pub matched: u64,
    /// Those in no known form.
    pub unreadable: u64,
    /// The calls of a webhook that the mirror has refused, as for their size or for its load.
    pub refused: u64,
}

/// When a mirror's source made a change. The two times are equal if the source has told it exactly.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SourceTime {
    /// In RFC 3339.
    pub earliest: String,
    /// In RFC 3339.
    pub latest: String,
}

impl SourceTime {
    /// None unless the event was recorded late.
    pub fn of(event: &eventstore::Envelope) -> Option<Self> {
        let (earliest, latest) = event.cause.facts.read().source_period()?;
        Some(Self {
            earliest: earliest.milli(),
            latest: latest.milli(),
        })
    }
}

impl std::fmt::Display for SourceTime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let second = self.earliest.strip_suffix(".000Z");
        if let Some(second) = second.filter(|_| second == self.latest.strip_suffix(".999Z")) {
            return write!(f, "{second}Z");
        }
        if self.earliest == self.latest {
            f.write_str(&self.earliest)
        } else {
            write!(f, "{}..{}", self.earliest, self.latest)
        }
    }
}

/// A period in which the recording may differ from its source.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct MirrorGap {
    /// In RFC 3339.
    pub from: String,
    /// Null while the gap lasts.
    pub to: Option<String>,
    /// The first revision in the gap.
    pub from_revision: u64,
    /// The last one. Null while the gap lasts.
    pub to_revision: Option<u64>,
    /// Empty for all. A part of one is `RESOURCE@NAMESPACE` or `RESOURCE@NAMESPACE/NAME`.
    pub resources: BTreeSet<String>,
    /// Whether changes may be missing. Otherwise they were only recorded late.
    pub lossy: bool,
    /// The first cause.
    pub reason: String,
}

/// How to carry out a restore or an undo in a mirror's source.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Manifests {
    /// For a client-side `kubectl apply`, in order. An object that must lose a field is first listed with that field.
    pub apply: Vec<Value>,
    /// The objects to delete afterwards.
    pub delete: Vec<Key>,
    /// Whether some of those are replaced, so that the manifests must be applied once more.
    pub replaces: bool,
    /// To be sent last. They return the fields that `kubectl apply` has taken over to their writers.
    pub patches: Vec<ObjectPatch>,
    /// The same changes, for a program that makes them itself.
    pub source: SourcePlan,
}

/// A JSON merge patch.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ObjectPatch {
    /// The object.
    pub key: Key,
    /// The patch.
    pub patch: Value,
}

/// The writes that carry out a restore or an undo in a mirror's source.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SourcePlan {
    /// The URL at which the mirror reaches the source.
    pub url: String,
    /// The uids of `kube-system` and of the namespaces concerned, as far as they are known. They identify the source.
    pub namespaces: BTreeMap<String, String>,
    /// In order.
    pub steps: Vec<SourceStep>,
}

/// One write. Its objects have their desired state, their uid and their `managedFields`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SourceStep {
    /// The object.
    pub key: Key,
    /// As the mirror has it. Null for a creation.
    pub recorded: Value,
    /// Null for a deletion. A new object's uid stands for the one that the source will choose.
    pub wanted: Value,
    /// Whether a deletion leaves the dependents.
    pub orphans: bool,
    /// The volume claims that a deletion removes.
    pub claims: Vec<Key>,
}

/// An AdmissionReview of `admission.k8s.io/v1`.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct AdmissionReview {
    /// `admission.k8s.io/v1`.
    pub api_version: String,
    /// `AdmissionReview`.
    pub kind: String,
    /// From kube-apiserver.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub request: Value,
    /// It always allows.
    pub response: Value,
}

/// What kube-apiserver sends to an audit webhook.
#[derive(Debug, Deserialize, JsonSchema)]
pub struct AuditBatch {
    /// Events of `audit.k8s.io/v1`.
    pub items: Vec<Value>,
}

/// The answer to a batch of audit events.
#[derive(Debug, Serialize, JsonSchema)]
pub struct AuditReceipt {
    /// The number of successful writes among them.
    pub writes: usize,
}

impl SourcePlan {
    /// The uids that stand for those of new objects, none of which is known yet.
    pub fn new_uids(&self) -> NewUids {
        let created = self.steps.iter().filter(|it| it.recorded.is_null());
        NewUids(
            created
                .filter_map(|it| {
                    Some((
                        it.wanted["metadata"]["uid"].as_str()?.to_owned(),
                        Value::Null,
                    ))
                })
                .collect(),
        )
    }
}

/// The source's uid for each that a plan has made up, or null.
pub struct NewUids(pub BTreeMap<String, Value>);

impl NewUids {
    /// `object` with the source's uids of its owners and its claim. A reference whose uid is not known yet is left out.
    pub fn resolve(&self, object: &Value) -> Value {
        let mut object = object.clone();
        let real = |uid: Option<&Value>| self.0.get(uid?.as_str()?).cloned();
        if let Some(Value::Object(claim)) = object.pointer_mut("/spec/claimRef")
            && let Some(uid) = real(claim.get("uid"))
        {
            claim["uid"] = uid;
            claim.retain(|field, value| field != "resourceVersion" && !value.is_null());
        }
        if let Some(Value::Object(metadata)) = object.get_mut("metadata")
            && let Some(Value::Array(owners)) = metadata.get_mut("ownerReferences")
        {
            for owner in &mut *owners {
                if let Some(uid) = real(owner.get("uid")) {
                    owner["uid"] = uid;
                }
            }
            owners.retain(|it| !it["uid"].is_null());
            if owners.is_empty() {
                metadata.retain(|field, _| field != "ownerReferences");
            }
        }
        object
    }
}
