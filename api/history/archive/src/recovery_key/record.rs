//! The hidden object `~recovery/cluster`: the public key, and the bundles that a backup must have. None of it is secret.

use super::Custody;
use eventstore::{Change, Digest, Intent, Key, Object, VERSION_KEY_CUSTODY, View};
use replica::Draft;
use replica::membership::stored;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Record {
    pub public_key: String,
    /// The cluster whose backups have the bundles.
    pub cluster: Uuid,
    /// Each server's current bundle, by the server's name. A bundle that is kept for a key that no server has has a name in parentheses.
    pub bundles: BTreeMap<String, BundleEntry>,
    /// From level 9.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_key: Option<CaKey>,
    /// From level 11.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub custody: Option<Custody>,
}

/// Whether backups must have the CA's key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "camelCase")]
pub enum CaKey {
    /// A server has or had it. `id`: the digest of its public key.
    Needed { id: String },
    /// No server has ever had it: the operator issues the certificates.
    External,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BundleEntry {
    /// The last revision before it was recorded.
    pub after: u64,
    /// Of the encrypted file.
    pub digest: String,
    /// The recovery key that opens it: an earlier one, if the server has not run since the key was replaced.
    pub key_id: String,
    /// See [`super::Bundle::ca_digest`].
    pub ca: Option<String>,
    /// The digest of that CA's public key. From level 9.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_id: Option<String>,
    /// The id of the wrapping key that it has.
    pub secrets_key: Option<String>,
}

impl BundleEntry {
    pub fn digest_of(file: &[u8]) -> String {
        Digest::of(&[file]).to_string()
    }

    /// Its name in a backup.
    pub fn file_name(&self) -> String {
        format!("{:020}-{}", self.after, self.digest)
    }
}

impl Record {
    pub fn key() -> Key {
        Key::new(eventstore::Hidden::Recovery.name(), "", "cluster")
    }

    pub fn of(view: &View) -> Option<Self> {
        Self::read(view.get(&Self::key())?, view.cluster)
    }

    pub fn key_id(&self) -> String {
        super::key::id(&self.public_key)
    }

    /// The servers' current bundles, without the kept ones.
    pub fn servers(&self) -> impl Iterator<Item = (&String, &BundleEntry)> {
        self.bundles
            .iter()
            .filter(|(name, _)| !name.starts_with('('))
    }

    /// 0: there is none.
    pub fn revision(view: &View) -> u64 {
        view.get(&Self::key()).map_or(0, |record| record.revision())
    }

    /// A recovered cluster inherits its ancestor's key, but not its bundles.
    pub fn read(object: &Object, cluster: Uuid) -> Option<Self> {
        let mut record: Self = stored::spec(object)?;
        if record.cluster != cluster {
            record.cluster = cluster;
            record.bundles.clear();
            record.custody = record.custody.map(Custody::inherited);
        }
        Some(record)
    }

    /// The change by which a recovery records that the key with this id has opened it. None: the cluster has another key, or its level
    /// is too low.
    pub fn opened_by(view: &View, key_id: &str) -> Option<Change> {
        // It keeps the ancestor's bundles, which tell what keys that cluster had.
        let mut record: Self = stored::spec(view.get(&Self::key())?)?;
        if view.level < VERSION_KEY_CUSTODY || record.key_id() != key_id {
            return None;
        }

        record.custody = Some(Custody::Opened);
        Some(record.change())
    }

    fn change(&self) -> Change {
        stored::put(Self::key(), "RecoveryKey", self)
    }

    pub(super) fn draft(self, view: &View, what: &str) -> Draft {
        let cluster = view.cluster;
        Draft::objects(
            Intent::Reconcile { what: what.into() },
            vec![stored::unchanged(view, Self::key())],
            vec![Self { cluster, ..self }.change()],
        )
    }
}
