//! The key file of Secrets, for the commands: creating it, finding the one that opens a keyring, and copying it to a new cluster.

use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

use anyhow::{Context, Error, Result, bail};
use apiserver::secrets::{KeyFile, KeyringHeader, Provider};
use archive::secret_keys::{SecretKeys, unlock};
use bytes::Bytes;
use seams::SystemEntropy;
use security::config::EncryptionConfig;

use crate::files;

#[derive(clap::Args, Clone, Default)]
#[group(skip)]
pub struct KeyArgs {
    /// The file with the keys that protect Secrets [default: secrets.key beside ca.crt]
    #[arg(long, value_name = "FILE")]
    pub secrets_key_file: Option<PathBuf>,
    /// Protect Secrets with the KMS v2 plugin at this socket instead of a key file
    #[arg(long, value_name = "unix:///PATH")]
    pub kms_endpoint: Option<String>,
}

/// The result of a search for the key.
#[derive(Default)]
pub struct Unlocked {
    pub keys: SecretKeys,
    /// The key file that has opened the keyring.
    pub key_file: Option<KeyFile>,
}

impl KeyArgs {
    pub fn is_given(&self) -> bool {
        self.secrets_key_file.is_some() || self.kms_endpoint.is_some()
    }

    /// A server's settings. `ca`: the path of its CA certificate.
    pub fn config(&self, ca: &Path) -> Result<EncryptionConfig> {
        let path = match &self.secrets_key_file {
            Some(path) if !path.exists() => bail!(
                "--secrets-key-file {0} does not exist; copy it from another server, put it back with 'reckon backup restore-keys', or create one with 'reckon secrets new-key {0}'",
                path.display()
            ),
            Some(path) => path.clone(),
            None => ca.with_file_name(KeyFile::NAME),
        };
        Ok(self.with_file(KeyFile::Path(path)))
    }

    fn with_file(&self, file: KeyFile) -> EncryptionConfig {
        EncryptionConfig {
            key_file: Some(file),
            kms_endpoint: self.kms_endpoint.clone(),
        }
    }

    /// Opens the copies of a keyring with the flags' key, or else with a `secrets.key` in one of `directories`. Writes nothing.
    pub async fn unlock(
        &self,
        copies: &[Bytes],
        directories: &[PathBuf],
        may_leave_out: bool,
    ) -> Result<Unlocked> {
        self.unlock_with(None, copies, directories, may_leave_out)
            .await
    }

    /// The same, but first tries the key that a recovery key has opened.
    pub async fn unlock_with(
        &self,
        opened: Option<KeyFile>,
        copies: &[Bytes],
        directories: &[PathBuf],
        may_leave_out: bool,
    ) -> Result<Unlocked> {
        let mut unlocked = Unlocked::default();
        unlocked.keys.may_leave_out = may_leave_out;
        let Some(newest) = copies.last() else {
            unlocked.key_file = opened;
            return Ok(unlocked);
        };
        let usual = directories.iter().map(|place| place.join(KeyFile::NAME));
        let mut paths = match &self.secrets_key_file {
            Some(path) => vec![path.clone()],
            None => Vec::from_iter(usual.filter(|path| path.exists())),
        };
        let active = KeyringHeader::read(newest).map(|header| header.active);
        let uses_kms = active.as_ref().is_ok_and(|it| it.provider == Provider::Kms);
        if uses_kms {
            paths = vec![paths.pop().unwrap_or_default()];
        }
        let mut causes = Vec::new();
        for file in opened
            .into_iter()
            .chain(paths.into_iter().map(KeyFile::Path))
        {
            let wrappers = security::encryption::wrappers(&self.with_file(file.clone()));
            match unlock(copies, &wrappers.map_err(Error::msg)?).await {
                Ok(keyring) => {
                    unlocked.keys.keyring = keyring;
                    unlocked.key_file = (!uses_kms).then_some(file);
                    return Ok(unlocked);
                }
                Err(cause) => causes.push(cause),
            }
        }
        if may_leave_out {
            return Ok(unlocked);
        }
        let why = match active {
            Ok(active) => format!(
                "the Secrets are encrypted under the key {} of a {}, but {}. Name it with {}, or",
                active.wrapped.key_id,
                active.provider,
                if causes.is_empty() {
                    format!("no {} was found", KeyFile::NAME)
                } else {
                    causes.join(", and ")
                },
                if uses_kms {
                    "--kms-endpoint"
                } else {
                    "--secrets-key-file (or, for a backup, give --recovery-key-file)"
                },
            ),
            Err(damage) => format!("the Secrets cannot be decrypted: {damage}. You can"),
        };
        bail!("{why} use --without-secrets to go on without the Secrets. Nothing was changed")
    }
}

/// The `pki/` directories of a server's data directory: its own, and that of `reckon up` around it.
pub fn pki_of(data_dir: &Path) -> Vec<PathBuf> {
    let data_dir = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    let places = data_dir.ancestors().take(2);
    places.map(|place| place.join("pki")).collect()
}

/// Creates the key file of a new cluster in `pki`, and returns what to tell the operator. None: it exists.
pub fn create(pki: &Path) -> Result<Option<String>> {
    let path = pki.join(KeyFile::NAME);
    if path.exists() {
        return Ok(None);
    }
    add_key(&path)?;
    Ok(Some(format!(
        "created {}; keep a copy of it or of the recovery key, because encrypted Secrets cannot be restored without one",
        path.display()
    )))
}

/// Puts a new key before those of the file, which need not exist, and returns its id.
pub fn add_key(path: &Path) -> Result<String> {
    write(
        path,
        &(KeyFile::new_line(&SystemEntropy) + &existing(path)?),
    )?;
    let ids = KeyFile::Path(path.to_owned()).ids().map_err(Error::msg)?;
    Ok(ids[0].clone())
}

/// Makes `pki/secrets.key` have the keys of `text`, before any that it has already.
pub fn install(text: &str, pki: &Path) -> Result<PathBuf> {
    let path = pki.join(KeyFile::NAME);
    let before = existing(&path)?;
    let is_other = |line: &&str| text.lines().all(|own| own != *line);
    let lines = text.lines().chain(before.lines().filter(is_other));
    let after: String = lines.flat_map(|line| [line, "\n"]).collect();
    if after != before {
        write(&path, &after)?;
    }
    Ok(path)
}

pub fn copy(key_file: &KeyFile, pki: &Path) -> Result<PathBuf> {
    install(&key_file.text().map_err(Error::msg)?, pki)
}

/// Empty if there is no such file. Fails if it is not a key file, so that no other file is overwritten.
fn existing(path: &Path) -> Result<String> {
    let file = KeyFile::Path(path.to_owned());
    if !file.exists() {
        return Ok(String::new());
    }
    let text = file.ids().and_then(|_| file.text()).map_err(Error::msg)?;
    Ok(text.to_string())
}

/// A replaced file keeps its owner, and a new one gets its directory's, so that a server can read what root has written.
fn write(path: &Path, text: &str) -> Result<()> {
    let path = std::path::absolute(path).context("failed to resolve the key file's path")?;
    let directory = path.parent().unwrap_or(&path);
    files::named_directory(directory, private_files::PRIVATE)?;
    let owner = path.metadata().or_else(|_| directory.metadata())?;
    files::replace(&path, text.as_bytes(), 0o600, |beside| {
        if nix::unistd::geteuid().is_root() {
            chown(beside, Some(owner.uid()), Some(owner.gid()))?;
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_key_and_no_other_file_is_overwritten() {
        let folder = tempfile::tempdir().unwrap();
        let (pki, other) = (folder.path().join("pki"), folder.path().join("other"));
        let path = pki.join(KeyFile::NAME);
        let ids = || KeyFile::Path(path.clone()).ids().unwrap();
        assert!(create(&pki).unwrap().unwrap().contains("keep a copy"));
        assert_eq!(create(&pki).unwrap(), None);
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
        let (first, second) = (ids().remove(0), add_key(&path).unwrap());
        let third = add_key(&other).unwrap();
        for _ in 0..2 {
            copy(&KeyFile::Path(other.clone()), &pki).unwrap();
        }
        assert_eq!(ids(), [third, second, first]);
        std::fs::write(&other, "-----BEGIN PRIVATE KEY-----").unwrap();
        assert!(add_key(&other).unwrap_err().to_string().contains("line 1"));
    }
}
