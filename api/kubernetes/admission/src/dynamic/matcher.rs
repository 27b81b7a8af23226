//! The requests that one admission webhook is called for.

use super::criteria::Criteria;
use super::decoded::Decoded;
use super::expression::{Conditions, Versioned};
use super::{Operation, Request};
use crate::Overlay;
use kinds::kind::{Checked, Kind};
use serde_json::Value;

pub struct Matcher {
    criteria: Criteria,
    conditions: Conditions,
}

impl Matcher {
    /// `webhook` is an entry of a configuration's `webhooks`.
    pub fn of_webhook(webhook: &Value) -> Self {
        Self {
            criteria: Criteria::of_webhook(webhook),
            conditions: Conditions::new(&webhook["matchConditions"], false),
        }
    }

    /// False if its rules exclude every such request. This is cheap, and needs no `Request`.
    pub fn names(&self, kind: &Kind, subresource: &str, operation: Operation) -> bool {
        self.criteria.names(kind, subresource, operation)
    }

    /// By its rules and selectors. The result is the version, or the group, in which the webhook wants the request.
    pub fn matches(&self, request: &Request, cluster: &Overlay) -> Checked<Option<Kind>> {
        self.criteria.matches(request, cluster, &Decoded::default())
    }

    /// `object` and `old` are in the version `as_kind`. An error is subject to the webhook's failure policy.
    pub fn conditions_hold(
        &self,
        request: &Request,
        as_kind: &Kind,
        object: &Value,
        old: &Value,
    ) -> Result<bool, String> {
        if self.conditions.is_empty() {
            return Ok(true);
        }
        let versioned = Versioned::of(request, as_kind, object, old);
        self.conditions.hold(&versioned, &Value::Null)
    }
}
