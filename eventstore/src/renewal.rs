//! Plain renewals of Leases: the only events that may be removed from the middle of history.
//!
//! A renewal takes a revision but does not advance the digest chain, so the chain and every checkpoint hold without it. Every other
//! event is in the chain, so removing one, or relabelling it as a renewal, changes all later digests. A renewal that remains is checked
//! against the version before it, from which it may differ only in its times.

use crate::{
    Body, Change, Expected, Intent, Mutation, Object, Proposal, Rejection, Stamps, Text, View,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub const LEASES: &str = "coordination.k8s.io/leases";

/// A larger Lease is not parsed, and its renewals are ordinary events.
const MAX_BODY_BYTES: usize = 16 << 10;

/// The request with which a client renewed a Lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RenewedBy {
    Update,
    Patch { kind: Text },
    Apply { manager: Text, force: bool },
}

impl RenewedBy {
    fn of(intent: &Intent) -> Option<Self> {
        match intent.clone() {
            Intent::Update => Some(Self::Update),
            Intent::Patch { kind } => Some(Self::Patch { kind }),
            Intent::Apply { manager, force } => Some(Self::Apply { manager, force }),
            _ => None,
        }
    }

    /// The intent that the request would have as an ordinary event.
    pub fn intent(&self) -> Intent {
        match self.clone() {
            Self::Update => Intent::Update,
            Self::Patch { kind } => Intent::Patch { kind },
            Self::Apply { manager, force } => Intent::Apply { manager, force },
        }
    }
}

impl Proposal {
    /// Marks the proposal as a renewal if it is a plain one, and the cluster lets renewals expire. The proposer calls this, because
    /// apply does not parse JSON.
    pub fn mark_if_renewal(&mut self, view: &View) {
        if view.expires_renewals()
            && let Some((current, body)) = replaced_lease(view, self)
            && let Some(by) = RenewedBy::of(&self.intent)
            && is_plain_renewal(&current.body(), body)
        {
            self.intent = Intent::Renew(by);
        }
    }
}

/// Apply's check of a proposal that is marked as a renewal.
pub(crate) fn check(view: &View, proposal: &Proposal) -> Result<(), Rejection> {
    if matches!(proposal.intent, Intent::Renew(_)) && replaced_lease(view, proposal).is_none() {
        return Err(Rejection::NotNow(
            "a renewal must replace the expected version of one Lease".to_owned(),
        ));
    }
    Ok(())
}

/// The current Lease and its new body, if the proposal does nothing but replace exactly that version.
fn replaced_lease<'a>(view: &'a View, proposal: &'a Proposal) -> Option<(&'a Object, &'a Body)> {
    let [Change { key, what }] = proposal.command.changes() else {
        return None;
    };
    let Mutation::Put {
        body,
        delete_grace_s: None,
    } = what
    else {
        return None;
    };
    if key.resource != LEASES {
        return None;
    }
    let current = view.get(key)?;
    let mut expectations = proposal.expectations.iter();
    expectations
        .any(|expected| {
            expected.key == *key && expected.is == Expected::Revision(current.revision())
        })
        .then_some((current, body))
}

impl Object {
    /// Whether plain renewals can lead from `earlier` to this version.
    pub fn renews(&self, earlier: &Self) -> bool {
        let stamps = Stamps {
            revision: self.revision(),
            ..earlier.stamps
        };
        self.key.resource == LEASES
            && self.stamps == stamps
            && is_plain_renewal(&earlier.body(), &self.body())
    }
}

/// Whether two bodies of a Lease differ in nothing but `spec.renewTime` and the times of `metadata.managedFields`.
fn is_plain_renewal(before: &Body, after: &Body) -> bool {
    before.head == after.head
        && without_times(before).is_some_and(|before| without_times(after) == Some(before))
}

fn without_times(body: &Body) -> Option<Value> {
    if body.len() > MAX_BODY_BYTES {
        return None;
    }
    let mut lease: Value = serde_json::from_slice(&[&body.head[..], &body.tail].concat()).ok()?;
    lease.pointer_mut("/spec/renewTime")?.take();
    if let Some(Value::Array(managers)) = lease.pointer_mut("/metadata/managedFields") {
        for time in managers
            .iter_mut()
            .filter_map(|entry| entry.get_mut("time"))
        {
            time.take();
        }
    }
    Some(lease)
}
