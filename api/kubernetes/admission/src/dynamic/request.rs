//! A request as Kubernetes shows it to webhooks and policies.

use kinds::kind::{Checked, Kind};
use serde_json::{Value, json};
use types::access::{Access, Requester};
use types::error::StatusError;
use types::json::text;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Create,
    Update,
    Delete,
    Connect,
}

impl Operation {
    pub fn name(self) -> &'static str {
        match self {
            Self::Create => "CREATE",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
            Self::Connect => "CONNECT",
        }
    }
}

#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The resource in the request's version: Pod for `pods/eviction`.
    pub kind: &'a Kind,
    pub subresource: &'a str,
    pub operation: Operation,
    /// Empty for a cluster-scoped resource.
    pub namespace: &'a str,
    pub name: &'a str,
    /// Null for a deletion. A Scale, an Eviction and so on for a subresource that has a kind of its own.
    pub object: &'a Value,
    /// Null if there is none.
    pub old: &'a Value,
    /// CreateOptions, UpdateOptions or DeleteOptions; Null for `Connect`.
    pub options: &'a Value,
    pub dry_run: bool,
    pub requester: &'a dyn Requester,
}

impl Request<'_> {
    /// The AdmissionRequest without `uid`, `object` and `oldObject`, for a reviewer that matched `as_kind`.
    pub fn to_value(&self, as_kind: &Kind) -> Value {
        let kind = |of: &Kind| {
            let own = (of.group.as_str(), of.version(), of.kind.as_str());
            let (group, version, kind) = self.own_kind().unwrap_or(own);
            json!({"group": group, "version": version, "kind": kind})
        };
        let resource =
            |of: &Kind| json!({"group": of.group, "version": of.version(), "resource": of.plural});
        let mut request = json!({
            "kind": kind(as_kind),
            "resource": resource(as_kind),
            "requestKind": kind(self.kind),
            "requestResource": resource(self.kind),
            "operation": self.operation.name(),
            "userInfo": self.requester.user().to_value(),
            "dryRun": self.dry_run,
            "options": self.options,
        });
        for (field, value) in [
            ("subResource", self.subresource),
            ("requestSubResource", self.subresource),
            ("name", self.name),
            ("namespace", self.namespace_or_own_name()),
        ] {
            if !value.is_empty() {
                request[field] = json!(value);
            }
        }
        request
    }

    /// Converts `object` or `old` to an equivalent resource.
    pub fn convert(&self, to: &Kind, object: &Value) -> Checked<Value> {
        self.convert_between(self.kind, to, object.clone())
    }

    /// Converts a mutated object back to the request's version.
    pub fn convert_back(&self, from: &Kind, object: Value) -> Checked<Value> {
        self.convert_between(from, self.kind, object)
    }

    fn convert_between(&self, from: &Kind, to: &Kind, object: Value) -> Checked<Value> {
        if object.is_null() || self.own_kind().is_some() {
            Ok(object)
        } else if from.group == to.group {
            from.convert_to(to, object)
        } else {
            to.from_storage(from.to_storage(object)?)
        }
    }

    /// The group, version and kind of a subresource whose body is not the object.
    pub(super) fn own_kind(&self) -> Option<(&'static str, &'static str, &'static str)> {
        let mut subresources = self.kind.subresources().iter();
        let own = subresources.find(|one| one.name() == self.subresource)?;
        own.other_kind(&self.kind.kind)
    }

    pub(super) fn is_for_namespace(&self) -> bool {
        self.kind.group.is_empty() && self.kind.plural == "namespaces"
    }

    /// A Namespace counts as being in itself.
    pub(super) fn namespace_or_own_name(&self) -> &str {
        if self.is_for_namespace() {
            self.name
        } else {
            self.namespace
        }
    }

    /// What the request asks for, without its verb.
    pub(super) fn access(&self) -> Access {
        Access {
            group: self.kind.group.clone(),
            resource: self.kind.plural.clone(),
            subresource: self.subresource.to_owned(),
            namespace: self.namespace_or_own_name().to_owned(),
            name: self.name.to_owned(),
            ..Access::default()
        }
    }

    pub fn forbidden(&self, why: &str) -> StatusError {
        let name = match self.name {
            "" => text(&self.object["metadata"]["generateName"]),
            name => name,
        };
        StatusError::forbidden(&self.kind.group, &self.kind.plural, name, why)
    }
}
