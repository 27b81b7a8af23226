//! What an event records beyond its intent. Apply stores it as JSON and never reads it, so a new fact needs a format level only if searches rely on it.

use std::fmt;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{Digest, Envelope, Intent, Text, sentences};

/// A reader ignores the fields that it does not know. Existing ones never change their meaning.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Facts {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,
    /// The header `Kubectl-Session`, which all requests of one command share.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session: Option<Uuid>,
    /// The header `Kubectl-Command`, such as `kubectl apply`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<Text>,
    /// The parameter `fieldManager`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub manager: Option<Text>,
    /// In a controller's report of a refusal: the quota, policy or other object that refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused_by: Option<crate::Key>,
    /// In a mirror, for a change that was recorded late: the earliest and the latest time at which the source can have made it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_time: Option<(crate::Time, crate::Time)>,
    /// The id of the certificate or token that authenticated the request, as Kubernetes' audit log has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credential: Option<Text>,
}

impl Facts {
    /// A longer id of a credential is not recorded.
    pub const MAX_CREDENTIAL_BYTES: usize = 256;

    /// `source_time`, where a time in whole seconds stands for all of its second, because Kubernetes drops the fraction.
    pub fn source_period(&self) -> Option<(crate::Time, crate::Time)> {
        let (earliest, latest) = self.source_time?;
        let is_second = earliest == latest && earliest.ms() % 1_000 == 0;
        Some((earliest, latest.plus_ms(if is_second { 999 } else { 0 })))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "camelCase")]
pub enum Operation {
    Restore {
        at: u64,
    },
    RestoreBackup(BackupSource),
    /// It names the first undone revision, or the undone request. Below level 8, the undo of a Helm release has neither.
    Undo {
        revision: Option<u64>,
        request: Option<Uuid>,
    },
    /// A bootstrap at the first level, because a member was unreachable.
    PartialBootstrap,
    /// A controller's Warning Event or condition.
    Report,
    /// Of a later release.
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSource {
    pub url: String,
    pub cluster: Uuid,
    pub revision: u64,
}

/// [`Facts`] as they were written, so that a server which knows fewer of them computes the same digest.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StoredFacts(pub(crate) Option<Box<str>>);

impl StoredFacts {
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub fn read(&self) -> Facts {
        self.0
            .as_deref()
            .and_then(|json| serde_json::from_str(json).ok())
            .unwrap_or_default()
    }
}

impl From<Facts> for StoredFacts {
    fn from(facts: Facts) -> Self {
        let json = || {
            serde_json::to_string(&facts)
                .expect("facts have only text keys")
                .into()
        };
        Self((facts != Facts::default()).then(json))
    }
}

impl fmt::Debug for StoredFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_deref().unwrap_or("{}"))
    }
}

impl Envelope {
    /// From the event's facts, or else from the form that earlier levels wrote.
    pub fn operation(&self) -> Option<Operation> {
        match self.intent {
            Intent::Reconcile { .. } | Intent::Restore { .. } => self
                .cause
                .facts
                .read()
                .operation
                .or_else(|| sentences::decode(&self.intent)),
            _ => None,
        }
    }

    /// Identifies the client's command. It covers the user, because any client can send another's session.
    pub fn command_id(&self) -> Option<Uuid> {
        let session = self.cause.facts.read().session?;
        let users = crate::encode(&(self.actor.name(), self.actor.impersonator()));
        let digest = Digest::of(&[b"command", session.as_bytes(), &users]);
        Some(uuid::Builder::from_custom_bytes(*digest.0.first_chunk()?).into_uuid())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cause, decode, encode};

    #[test]
    fn unknown_facts_keep_their_bytes_and_none_take_no_space() {
        assert_eq!(encode(&Cause::new(7, 9)), encode(&(7_u64, 9_u64)));
        let json = r#"{"later":1,"operation":{"kind":"later"},"command":"kubectl apply"}"#;
        let stored = encode(&(u64::MAX, json, 7_u64, 9_u64));
        let cause: Cause = decode(&stored).unwrap();
        assert_eq!(
            (cause.revision, cause.round, encode(&cause)),
            (7, 9, stored)
        );
        let facts = cause.facts.read();
        assert_eq!(
            (facts.operation, facts.command),
            (Some(Operation::Unknown), Some("kubectl apply".into()))
        );
    }
}
