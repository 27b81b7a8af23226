//! The hidden objects through which the servers agree on encryption. They hold no key that opens a Secret.

use super::wrapping::{Provider, WrappedKey};
use eventstore::{Change, Digest, Key, View};
use protocol::{EncryptionState, EncryptionSummary};
use replica::membership::stored;
use serde::{Deserialize, Serialize};

const STATE: &str = eventstore::Hidden::SecretEncryption.name();
const SHREDS: &str = eventstore::Hidden::SecretShreds.name();

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "camelCase")]
pub enum State {
    /// Secrets are stored in clear. The object is absent.
    Off,
    /// The leader of a new cluster is creating the first keys. Secrets cannot be written meanwhile.
    Starting,
    On(Active),
}

/// What the last enabling or rotation chose.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Active {
    /// The id of the key tree under which Secrets are sealed now.
    pub generation: u64,
    /// 1, and one more with each rotation.
    pub number: u32,
    pub provider: Provider,
    /// The key under which the keyring's file is encrypted.
    pub wrapped: WrappedKey,
}

impl State {
    pub fn key() -> Key {
        Key::new(STATE, "", "cluster")
    }

    /// A record that cannot be read never counts as `Off`.
    pub fn of(view: &View) -> Self {
        match view.get(&Self::key()) {
            Some(record) => stored::spec(record).unwrap_or(Self::Starting),
            None => Self::Off,
        }
    }

    pub fn summary(&self) -> EncryptionSummary {
        let (state, active) = match self {
            Self::Off => (EncryptionState::Off, None),
            Self::Starting => (EncryptionState::Starting, None),
            Self::On(active) => (EncryptionState::On, Some(active)),
        };
        EncryptionSummary {
            state,
            provider: active.map(|active| active.provider.into()),
            key: active.map(|active| active.wrapped.key_id.clone()),
        }
    }

    pub fn change(&self) -> Change {
        match self {
            Self::Off => stored::remove(Self::key()),
            Self::Starting | Self::On(_) => stored::put(Self::key(), "SecretEncryption", self),
        }
    }
}

/// The record of a Secret's name that has been shredded. Each shred starts a new epoch, which has a data key of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Shred {
    pub namespace: String,
    pub name: String,
    /// The keys of all earlier epochs are to be erased.
    pub epoch: u32,
    /// The number of the last generation that may have sealed a version of those epochs.
    pub last_generation: u32,
}

impl Shred {
    /// It is in no namespace, because it outlives the Secret's.
    pub fn key(secret: &Key) -> Key {
        Key::new(SHREDS, "", Digest::of(&[&secret.to_bytes()]).to_string())
    }

    pub fn of(view: &View, secret: &Key) -> Option<Self> {
        stored::spec(view.get(&Self::key(secret))?)
    }

    pub fn all(view: &View) -> impl Iterator<Item = Self> {
        let records = view.list(SHREDS, None);
        records.filter_map(|record| stored::spec(record))
    }

    pub fn secret(&self) -> Key {
        Key::new(super::SECRETS, &*self.namespace, &*self.name)
    }

    pub fn change(&self) -> Change {
        stored::put(Self::key(&self.secret()), "SecretShred", self)
    }
}

pub fn is_record(key: &Key) -> bool {
    matches!(&*key.resource, STATE | SHREDS)
}

/// The revision of the last change that a keyring must follow.
pub fn last_change(view: &View) -> u64 {
    view.last_change(STATE).max(view.last_change(SHREDS))
}
