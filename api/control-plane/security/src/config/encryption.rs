//! Where a server finds the keys that protect its Secrets.

use apiserver::secrets::KeyFile;

#[derive(Clone, Debug, Default)]
pub struct EncryptionConfig {
    /// It need not exist yet: an upgraded cluster gets one while it runs.
    pub key_file: Option<KeyFile>,
    /// `unix:///PATH` of a KMS v2 plugin. It takes precedence over the key file when a key is wrapped.
    pub kms_endpoint: Option<String>,
}

impl EncryptionConfig {
    /// Whether there is a wrapping key to encrypt a new cluster with.
    pub fn has_key(&self) -> bool {
        self.kms_endpoint.is_some() || self.key_file.as_ref().is_some_and(KeyFile::exists)
    }
}
