//! One change of one object, with the recorded facts about who wrote it.

use std::collections::BTreeSet;
use std::sync::Arc;

use eventstore::{Actor, Certainty, ChangeRecord, Envelope, Intent, Operation, RenewedBy, Text};

pub const SERVICE_ACCOUNT: &str = "system:serviceaccount:";

/// A user and the name of its client.
pub type Identity = (Text, Text);

/// One change of one object.
#[derive(Clone)]
pub struct Version {
    pub event: Arc<Envelope>,
    pub record: ChangeRecord,
}

impl Version {
    /// None for the cluster's own writes.
    pub fn identity(&self) -> Option<Identity> {
        match &*self.event.actor.as_local() {
            Actor::User { user, client, .. } if !user.starts_with("system:node:") => {
                let program = client.split(['/', ' ']).next().unwrap_or_default();
                Some((user.clone(), program.trim_end_matches(".exe").into()))
            }
            _ => None,
        }
    }

    /// The same without the client. Where a mirror knows no user, the field manager stands for one.
    pub fn user(&self) -> Option<Text> {
        self.identity()
            .map(|(user, client)| if user.is_empty() { client } else { user })
    }

    pub fn is_by_service_account(&self) -> bool {
        self.user()
            .is_some_and(|user| user.starts_with(SERVICE_ACCOUNT))
    }

    /// The request's field manager. As in Kubernetes, the default is the client's name.
    pub fn manager(&self) -> Option<Text> {
        match &self.event.intent {
            Intent::Apply { manager, .. } | Intent::Renew(RenewedBy::Apply { manager, .. }) => {
                Some(manager.clone())
            }
            _ => self
                .event
                .cause
                .facts
                .read()
                .manager
                .or_else(|| Some(self.identity()?.1)),
        }
    }

    /// Whether an import or a mirror found the object, whose earlier history is not known.
    pub fn is_baseline(&self) -> bool {
        self.event.intent == Intent::Listed { is_first: true }
    }

    /// Whether a user changed more than the status.
    pub fn is_edit(&self) -> bool {
        self.identity().is_some() && self.event.intent != Intent::Status && !self.is_charge()
    }

    /// Whether a restore or an undo wrote it.
    pub fn is_restore(&self) -> bool {
        matches!(
            self.event.operation(),
            Some(Operation::Restore { .. } | Operation::RestoreBackup(_) | Operation::Undo { .. })
        )
    }

    /// Whether the object exists afterwards, and is not being deleted.
    pub fn is_alive(&self) -> bool {
        self.record.hash.is_some() && self.record.deletion.is_none()
    }

    /// A request that creates an object also updates the usage of its quotas.
    fn is_charge(&self) -> bool {
        self.event.intent == Intent::Create && self.record.before > 0
    }
}

/// The users who made these changes, without those who only reported status.
pub fn editors<'a>(versions: impl IntoIterator<Item = &'a Version>) -> Vec<String> {
    let edits = versions.into_iter().filter(|version| version.is_edit());
    let users = edits.filter_map(|version| {
        let (user, _) = version.identity()?;
        Some(match &version.event.actor {
            _ if user.is_empty() => "an unknown user".to_owned(),
            Actor::Mirrored(author) if author.certainty != Certainty::Exact => {
                format!("{user} (inferred)")
            }
            _ => user.to_string(),
        })
    });
    Vec::from_iter(BTreeSet::from_iter(users))
}
