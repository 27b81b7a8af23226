//! Secrets at rest: the server that receives a Secret seals it before it proposes, and every reader opens it.
//!
//! ```text
//! key file or KMS ─wraps▸ file key ─encrypts▸ keyring: a key tree for each generation ─derives▸ data key of (Secret, epoch)
//! ```
//!
//! This module does no I/O on the request path. The server keeps the keyring up to date, and hands it to [`Secrets::set_keyring`].

mod cipher;
mod key_file;
mod key_tree;
mod keyring;
pub mod records;
mod sealed;
#[cfg(test)]
mod tests;
mod wrapping;

pub use admission::write::{SEALED, SECRETS};
pub use key_file::KeyFile;
pub use keyring::{Keyring, KeyringHeader};
pub use sealed::{generation_of, is_sealed};
pub use wrapping::{KeyWrapper, Provider, WrappedKey, Wrappers};

use crate::parallel;
use admission::write::Sealer;
use eventstore::{Expectation, Key, Object, View};
use records::{Shred, State};
use replica::membership::stored::unchanged;
use seams::{Entropy, SystemEntropy};
use serde_json::Value;
use std::sync::{Arc, PoisonError, RwLock};
use types::error::StatusError;

/// A longer page is opened off the runtime's worker, on all cores that are free.
const MAX_OPENED_INLINE: usize = 100;
const STARTING: &str = "the encryption of Secrets is being set up";

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OpenFailure {
    #[error("this version was shredded")]
    Shredded,
    #[error("its key is unavailable; see 'reckon secrets status'")]
    Unavailable,
    #[error("its ciphertext is damaged")]
    Damaged,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("failed to decrypt the Secret {}/{}: {failure}", key.namespace, key.name)]
pub struct OpenError {
    pub key: Key,
    pub failure: OpenFailure,
}

impl From<OpenError> for StatusError {
    fn from(error: OpenError) -> Self {
        let message = error.to_string();
        match error.failure {
            // A watch or a paged list that meets it starts over.
            OpenFailure::Shredded => Self::expired(message),
            OpenFailure::Unavailable => Self::service_unavailable(message),
            OpenFailure::Damaged => Self::internal(&message),
        }
    }
}

/// One server's access to encrypted Secrets. Cheap to clone. The default has no keys.
#[derive(Clone)]
pub struct Secrets(Arc<Inner>);

struct Inner {
    entropy: Arc<dyn Entropy>,
    keys: RwLock<Keys>,
}

#[derive(Default)]
struct Keys {
    keyring: Option<Arc<Keyring>>,
    /// Why the keyring does not follow the log.
    fault: Option<String>,
}

impl Default for Secrets {
    fn default() -> Self {
        Self::new(Arc::new(SystemEntropy))
    }
}

impl Secrets {
    pub fn new(entropy: Arc<dyn Entropy>) -> Self {
        let keys = RwLock::default();
        Self(Arc::new(Inner { entropy, keys }))
    }

    /// For the write path.
    pub fn sealer(&self) -> Arc<dyn Sealer> {
        Arc::new(self.clone())
    }

    pub fn keyring(&self) -> Option<Arc<Keyring>> {
        let keys = self.0.keys.read().unwrap_or_else(PoisonError::into_inner);
        keys.keyring.clone()
    }

    pub fn set_keyring(&self, keyring: Keyring) {
        let mut keys = self.0.keys.write().unwrap_or_else(PoisonError::into_inner);
        keys.keyring = Some(Arc::new(keyring));
    }

    pub fn set_fault(&self, fault: Option<String>) {
        let mut keys = self.0.keys.write().unwrap_or_else(PoisonError::into_inner);
        keys.fault = fault;
    }

    /// Why this server cannot read and write the Secrets of `view`.
    pub fn fault(&self, view: &View) -> Option<String> {
        let state = State::of(view);
        let keys = self.0.keys.read().unwrap_or_else(PoisonError::into_inner);
        let why = match (state, &keys.keyring) {
            (State::Off, _) => return None,
            (State::On(active), Some(keyring)) if keyring.has(active.generation) => return None,
            (State::On(_), _) => "this server does not have the keys of the cluster's Secrets",
            (State::Starting, _) => STARTING,
        };
        Some(match &keys.fault {
            Some(cause) => format!("{why}: {cause}"),
            None => why.to_owned(),
        })
    }

    /// A stored object in plaintext, with the same key, stamps and hash. Anything but a sealed Secret is returned as the same `Arc`.
    pub fn open(&self, object: &Arc<Object>) -> Result<Arc<Object>, OpenError> {
        let Some(sealed) = sealed::stored_form(object) else {
            return Ok(object.clone());
        };
        let key = object.key.clone();
        match sealed::open_bytes(self.keyring().as_deref(), object, sealed) {
            Ok(bytes) => Ok(Arc::new(Object {
                bytes: bytes.into(),
                ..Object::clone(object)
            })),
            Err(failure) => Err(OpenError { key, failure }),
        }
    }

    /// The same for a page of one resource's objects, in place.
    pub fn open_all(&self, objects: &mut [Arc<Object>]) -> Result<(), OpenError> {
        if objects.first().is_none_or(|it| it.key.resource != SECRETS) {
            return Ok(());
        }

        let open = |object: &Arc<Object>| self.open(object);
        let opened = if objects.len() > MAX_OPENED_INLINE {
            seams::blocking(|| parallel::map(objects, open))
        } else {
            objects.iter().map(open).collect()
        };

        for (object, opened) in objects.iter_mut().zip(opened) {
            *object = opened?;
        }
        Ok(())
    }

    /// The same for an object as JSON, which an error leaves unchanged.
    pub fn open_value(&self, key: &Key, object: &mut Value) -> Result<(), OpenError> {
        if key.resource != SECRETS {
            return Ok(());
        }
        sealed::open(self.keyring().as_deref(), key, object).map_err(|failure| OpenError {
            key: key.clone(),
            failure,
        })
    }

    /// A stored object for a report. A Secret that cannot be opened has the reason in `unreadable`, and no data.
    pub fn show(&self, object: &Object) -> Value {
        self.show_value(&object.key, object.to_value())
    }

    pub fn show_value(&self, key: &Key, mut object: Value) -> Value {
        if let Err(error) = self.open_value(key, &mut object)
            && let Some(fields) = object.as_object_mut()
        {
            let why = match error.failure {
                OpenFailure::Shredded => "shredded",
                OpenFailure::Unavailable => "key unavailable",
                OpenFailure::Damaged => "damaged",
            };
            fields.shift_remove(SEALED);
            fields.insert("unreadable".to_owned(), why.into());
        }
        object
    }

    /// Seals a Secret in the given generation and epoch.
    pub fn seal_in(
        &self,
        (generation, epoch): (u64, u32),
        key: &Key,
        secret: &mut Value,
    ) -> Result<(), StatusError> {
        let keyring = self.keyring().ok_or(OpenFailure::Unavailable);
        let entropy = &*self.0.entropy;
        keyring
            .and_then(|keyring| sealed::seal(&keyring, (generation, epoch), key, secret, entropy))
            .map_err(|failure| cannot_seal(&failure.to_string()))
    }

    /// The generation and the epoch in which a Secret is sealed as of `view`. None: encryption is off.
    pub fn slot(&self, view: &View, key: &Key) -> Result<Option<(u64, u32)>, StatusError> {
        let generation = match State::of(view) {
            State::Off => return Ok(None),
            State::Starting => return Err(cannot_seal(STARTING)),
            State::On(active) => active.generation,
        };
        let keyring = self.keyring();
        match keyring.and_then(|keyring| keyring.epoch(view, generation, key)) {
            Some(epoch) => Ok(Some((generation, epoch))),
            None => Err(cannot_seal(&self.fault(view).unwrap_or_default())),
        }
    }
}

fn cannot_seal(why: &str) -> StatusError {
    StatusError::service_unavailable(format!("failed to encrypt the Secret: {why}"))
}

impl Sealer for Secrets {
    fn open(&self, key: &Key, secret: &mut Value) -> Result<(), StatusError> {
        Ok(self.open_value(key, secret)?)
    }

    /// The expectations keep a lagging server from storing plaintext, and from sealing with a key that a shred has given up.
    fn seal(
        &self,
        view: &View,
        key: &Key,
        secret: &mut Value,
    ) -> Result<Vec<Expectation>, StatusError> {
        let mut expectations = vec![unchanged(view, State::key())];
        if let Some(slot) = self.slot(view, key)? {
            self.seal_in(slot, key, secret)?;
            expectations.push(unchanged(view, Shred::key(key)));
        }
        Ok(expectations)
    }
}
