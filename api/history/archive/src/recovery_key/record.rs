//! The hidden object `~recovery/cluster`: the public key, and each server's current bundle. None of it is secret.

use eventstore::{Digest, Intent, Key, Object, View};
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
    /// By the server's name.
    pub bundles: BTreeMap<String, BundleEntry>,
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
        }
        Some(record)
    }

    pub(super) fn draft(self, view: &View, what: &str) -> Draft {
        let cluster = view.cluster;
        Draft::objects(
            Intent::Reconcile { what: what.into() },
            vec![stored::unchanged(view, Self::key())],
            vec![stored::put(
                Self::key(),
                "RecoveryKey",
                &Self { cluster, ..self },
            )],
        )
    }
}
