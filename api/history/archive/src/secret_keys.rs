//! The keys with which a restore, a fork or a recovery takes over encrypted Secrets, and what becomes of those that they do not open.

use apiserver::secrets::records::State;
use apiserver::secrets::{Keyring, OpenFailure, Secrets, Wrappers};
use bytes::Bytes;
use eventstore::{Change, Key, Object, View};
use seams::{Directory, Entropy};
use std::fmt;
use std::sync::Arc;

#[derive(Clone, Default)]
pub struct SecretKeys {
    pub keyring: Option<Keyring>,
    /// Leave out the Secrets whose key is missing, instead of failing.
    pub may_leave_out: bool,
}

impl fmt::Debug for SecretKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecretKeys").finish_non_exhaustive()
    }
}

/// Opens the copies of a keyring, given oldest first. An older one still exists if the backup ends before a shred, and its keys are
/// needed then. None: there is no copy.
pub async fn unlock(copies: &[Bytes], wrappers: &Wrappers) -> Result<Option<Keyring>, String> {
    let Some((newest, older)) = copies.split_last() else {
        return Ok(None);
    };
    let mut keyring = Keyring::read(newest, wrappers).await?;
    for copy in older.iter().rev() {
        if let Ok(earlier) = Keyring::read(copy, wrappers).await {
            keyring.prefer(&earlier);
        }
    }
    Ok(Some(keyring))
}

impl SecretKeys {
    /// What a cluster with the shreds of `view` can open.
    pub fn secrets(&self, view: &View) -> Secrets {
        let secrets = Secrets::default();
        if let Some(mut keyring) = self.keyring.clone() {
            keyring.erase_shredded(view);
            secrets.set_keyring(keyring);
        }
        secrets
    }

    /// The Secrets among `objects` that are shredded, or may be left out. Fails on any other that cannot be opened.
    pub fn unreadable<'a>(
        &self,
        secrets: &Secrets,
        objects: impl Iterator<Item = &'a Arc<Object>>,
    ) -> Result<Vec<Key>, String> {
        let mut keys = Vec::new();
        for error in objects.filter_map(|object| secrets.open(object).err()) {
            if error.failure != OpenFailure::Shredded && !self.may_leave_out {
                return Err(format!(
                    "the keys at hand do not open the Secret {}/{}; use --without-secrets to go on without such Secrets",
                    error.key.namespace, error.key.name
                ));
            }
            keys.push(error.key);
        }
        Ok(keys)
    }

    /// Makes the new cluster use this keyring, or else start over with new keys. None: `view` has that state, or no encryption.
    pub fn state_change(&self, view: &View) -> Option<Change> {
        let next = match &self.keyring {
            Some(keyring) => State::On(keyring.header().active.clone()),
            None => State::Starting,
        };
        let state = State::of(view);
        (state != State::Off && state != next).then(|| next.change())
    }

    /// Writes the keyring of a new cluster whose state is `view`.
    pub fn install(
        &self,
        view: &View,
        directory: &dyn Directory,
        entropy: &dyn Entropy,
    ) -> Result<(), String> {
        let keyring = self.secrets(view).keyring();
        let Some(keyring) = keyring.filter(|_| State::of(view) != State::Off) else {
            return Ok(());
        };
        let written = directory.write_file(Keyring::FILE, &keyring.to_file(entropy));
        written.map_err(|error| error.to_string())
    }
}

/// `NAMESPACE/NAME`, for a report.
pub fn names(keys: &[Key]) -> Vec<String> {
    let name = |key: &Key| format!("{}/{}", key.namespace, key.name);
    keys.iter().map(name).collect()
}
