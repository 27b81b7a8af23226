//! Wrapping keys: those outside the cluster, in a key file or a KMS, under which the key of the keyring's file is stored.

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WrappedKey {
    /// Names the wrapping key. It is not secret.
    pub key_id: String,
    pub ciphertext: Vec<u8>,
    /// What a KMS plugin wants back in order to unwrap.
    pub annotations: BTreeMap<String, Vec<u8>>,
}

/// A holder of wrapping keys. An error names the file or the endpoint.
pub trait KeyWrapper: Send + Sync {
    /// The id of the key that `wrap` would use now.
    fn key_id(&self) -> BoxFuture<'_, Result<String, String>>;

    fn wrap<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<WrappedKey, String>>;

    fn unwrap<'a>(&'a self, wrapped: &'a WrappedKey) -> BoxFuture<'a, Result<Vec<u8>, String>>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Provider {
    KeyFile,
    Kms,
}

impl From<Provider> for protocol::KeyProvider {
    fn from(provider: Provider) -> Self {
        match provider {
            Provider::KeyFile => Self::KeyFile,
            Provider::Kms => Self::Kms,
        }
    }
}

impl fmt::Display for Provider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::KeyFile => "key file",
            Self::Kms => "KMS",
        })
    }
}

/// The wrapping keys that a server or a command can reach.
#[derive(Clone, Default)]
pub struct Wrappers {
    pub key_file: Option<Arc<dyn KeyWrapper>>,
    pub kms: Option<Arc<dyn KeyWrapper>>,
}

impl Wrappers {
    /// The provider of new keys.
    pub fn preferred(&self) -> Provider {
        match self.kms {
            Some(_) => Provider::Kms,
            None => Provider::KeyFile,
        }
    }

    pub fn get(&self, provider: Provider) -> Result<&dyn KeyWrapper, String> {
        let (wrapper, flag) = match provider {
            Provider::KeyFile => (&self.key_file, "--secrets-key-file"),
            Provider::Kms => (&self.kms, "--kms-endpoint"),
        };
        let missing = || format!("no {provider} is configured ({flag})");
        wrapper.as_deref().ok_or_else(missing)
    }
}
