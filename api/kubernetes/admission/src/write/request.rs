//! The inputs and results of the write path.

use super::{Dynamic, Sealer};
use crate::plugins::Chain;
use crate::{Origin, Random};
use eventstore::{Actor, Expectation, Key, Object, Time};
use kinds::kind::{Kind, Subresource};
use serde_json::Value;
use std::sync::Arc;
use types::access::Requester;
use types::error::StatusError;
use types::write::Operation;

/// All that a write depends on besides the cluster's objects.
#[derive(Clone)]
pub struct Environment {
    pub origin: Origin,
    pub actor: Actor,
    /// None for the writes of controllers, agents and the server itself.
    pub requester: Option<Arc<dyn Requester>>,
    /// Nothing will be proposed.
    pub dry_run: bool,
    /// The log's clock.
    pub now: Time,
    /// Not for keys or nonces: a write that is admitted again may get the same numbers.
    pub random: Random,
    pub plugins: Arc<Chain>,
    pub dynamic: Dynamic,
    /// Where Services get their addresses: `10.96.0.0/16`, or a range of each IP family separated by a comma.
    pub service_cidr: Arc<str>,
    /// None only in tests.
    pub sealer: Option<Arc<dyn Sealer>>,
}

/// One operation on one object.
#[derive(Clone)]
pub struct Write {
    /// The version in which the object is given, validated and admitted.
    pub kind: Kind,
    /// The name is empty for a create with `generateName`.
    pub key: Key,
    pub operation: Operation,
    /// The subresource through which an `Operation::Update` changes a part of the spec, such as a pod's `resize`.
    pub part: Option<Subresource>,
    /// The field manager that owns the changed fields afterwards. None leaves `managedFields` as given.
    pub manager: Option<String>,
    /// The stored object in `kind`'s version, if the caller has decoded it already.
    pub old: Option<Value>,
    /// Skips the rules that compare old and new, for a restore that rolls an object back.
    pub allow_immutable: bool,
    /// Leaves the check of `metadata.uid` to validation, as Kubernetes does for a patch.
    pub is_patch: bool,
    /// Preconditions on other objects that the writer has relied on.
    pub expectations: Vec<Expectation>,
    pub options: RequestOptions,
    /// Policies and webhooks do not see it, because it is a step that Kubernetes takes below admission, as an eviction's deletion is.
    pub skips_review: bool,
    /// A `POST` named a resource version. As in Kubernetes, that is refused after admission.
    pub has_stray_version: bool,
}

/// The query parameters that a review shows in `options`, besides `dryRun`. Empty if they were not given.
#[derive(Clone, Debug, Default)]
pub struct RequestOptions {
    pub field_manager: String,
    pub field_validation: String,
}

impl Write {
    pub fn new(kind: &Kind, key: Key, operation: Operation) -> Self {
        Self {
            kind: kind.clone(),
            key,
            operation,
            part: None,
            manager: None,
            old: None,
            allow_immutable: false,
            is_patch: false,
            expectations: Vec::new(),
            options: RequestOptions::default(),
            skips_review: false,
            has_stray_version: false,
        }
    }
}

/// An admitted write.
#[derive(Clone, Debug)]
pub struct Written {
    /// With the generated name, if there is one.
    pub key: Key,
    /// In the request's version, without the stamps that apply will give it.
    pub object: Value,
    /// The version that it replaces.
    pub previous: Option<Arc<Object>>,
    pub effect: Effect,
    /// For `Warning` headers.
    pub warnings: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Unchanged,
    Stored,
    /// Stored with a deletion timestamp. The grace period may be `Deletion::WITHOUT_GRACE`.
    Marked {
        grace_s: i64,
    },
    /// `marked`: a last version with a deletion timestamp is stored first, for watchers to see.
    Removed {
        marked: bool,
    },
}

#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{}", status.message)]
pub struct Refusal {
    pub stage: Stage,
    pub status: Box<StatusError>,
    /// Of the policies and webhooks that were asked until then.
    pub warnings: Vec<String>,
}

/// The part of the write path that refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The object is missing, exists already, or has another uid or revision.
    Precondition,
    /// A built-in plugin.
    Admission,
    /// An admission policy.
    Policy,
    /// An admission or conversion webhook.
    Webhook,
    Validation,
    /// An address or a port is taken or out of range.
    Allocation,
}

impl Stage {
    pub fn refuses(self, status: StatusError) -> Refusal {
        Refusal {
            stage: self,
            status: Box::new(status),
            warnings: Vec::new(),
        }
    }
}
