//! Obtains the old cluster's CA, the key of its Secrets, and its servers' settings.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use archive::authority::{self, Authority};
use archive::recovery_key::Bundle;
use archive::{Archive, has_bundles};
use uuid::Uuid;

use super::Request;
use crate::cli::passphrase;
use crate::pki::saved;
use crate::secret_keys::{self, Unlocked};

/// All that a recovery needs beside the history.
pub(super) struct Keys {
    pub secrets: Unlocked,
    pub ca: Ca,
    /// Empty without the recovery key.
    pub servers: Vec<Bundle>,
    /// The id of the recovery key, if it was given.
    pub recovery_key: Option<String>,
}

impl Request {
    /// Finds the key of the backup's Secrets by the flags, in the data directory, beside the passphrase, or in one of `pki`. Fails if
    /// the data directory has a different CA. Writes nothing.
    pub(super) async fn unlock(&self, archive: &Archive, cluster: Uuid) -> Result<Keys> {
        let own = self.data_dir.iter().flat_map(|it| secret_keys::pki_of(it));
        let beside = self.passphrase_file.as_deref().and_then(Path::parent);
        let directories = Vec::from_iter(
            own.chain(beside.map(Path::to_owned))
                .chain(self.pki.clone()),
        );
        let unlocking = self
            .keys
            .unlock(archive, cluster, &directories, self.without_secrets);
        let (secrets, opened) = unlocking.await?;
        let ca = match opened.ca {
            Some(authority) => Ca::Decrypted(authority),
            None => Ca::load(archive, cluster, self).await?,
        };
        match (&ca, self.data_dir.as_ref().map(|it| it.join("pki"))) {
            (Ca::Decrypted(authority), Some(pki)) => saved::check_fits(authority, &pki)?,
            (Ca::Decrypted(_), None) => {}
            (_, pki) => ensure!(
                !opened.expects_ca || pki.is_some_and(|pki| saved::read(&pki).is_ok()),
                "the recovery key opens no bundle that has the CA: use --passphrase-file, or put ca.crt and ca.key into pki/ in the data directory"
            ),
        }
        Ok(Keys {
            secrets,
            ca,
            servers: opened.servers,
            recovery_key: opened.key_id,
        })
    }
}

/// What the backup has of the old cluster's CA.
pub(super) enum Ca {
    Absent,
    NeedsPassphrase,
    NeedsRecoveryKey,
    Decrypted(Authority),
}

impl Ca {
    /// Fails if the passphrase is wrong.
    async fn load(archive: &Archive, cluster: Uuid, request: &Request) -> Result<Self> {
        let is_locked =
            request.keys.recovery_key_file.is_none() && has_bundles(archive, cluster).await?;
        let without_copy = if is_locked {
            Self::NeedsRecoveryKey
        } else {
            Self::Absent
        };
        let Some(passphrase) = passphrase::read(request.passphrase_file.as_deref())? else {
            return Ok(if authority::is_saved(archive, cluster).await? {
                Self::NeedsPassphrase
            } else {
                without_copy
            });
        };
        let Some(authority) = authority::load(archive, cluster, &passphrase).await? else {
            if request.passphrase_file.is_some() {
                bail!(
                    "the backup of cluster {cluster} does not include a CA under a passphrase: omit --passphrase-file, and give --recovery-key-file or copy ca.crt and ca.key yourself"
                );
            }
            return Ok(without_copy);
        };
        Ok(Self::Decrypted(authority))
    }

    pub(super) fn describe(&self) -> &'static str {
        match self {
            Self::Absent => {
                "The backup has no CA. Old kubeconfigs and agents work only if the old ca.crt and ca.key are in pki/ before the first start."
            }
            Self::NeedsPassphrase => {
                "The backup has the CA, but no passphrase was given (--passphrase-file). Old kubeconfigs and agents work only if the old \
                 ca.crt and ca.key are in pki/ before the first start."
            }
            Self::NeedsRecoveryKey => {
                "No CA was restored, because no recovery key was given (--recovery-key-file). Old kubeconfigs and agents work only if the \
                 old ca.crt and ca.key are in pki/ before the first start."
            }
            Self::Decrypted(_) => {
                "The CA comes from the backup, so old kubeconfigs and agents' certificates stay valid."
            }
        }
    }
}
