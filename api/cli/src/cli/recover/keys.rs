//! Obtains the old cluster's CA and the key of its Secrets.

use std::path::Path;

use anyhow::{Result, bail};
use history::archive::authority::{self, Authority};
use history::archive::{Archive, keyring, select_cluster};

use super::Request;
use crate::cli::backup::passphrase;
use crate::pki::saved;
use crate::secret_keys::{self, Unlocked};

impl Request {
    /// Finds the key of the backup's Secrets: by the flags, in the data directory, beside the passphrase, or in one of `pki`.
    pub(super) async fn unlock(&self) -> Result<Unlocked> {
        let archive = Archive::open(&self.url)?;
        let copies = keyring::load(&archive, select_cluster(&archive, self.cluster).await?).await?;
        let own = self.data_dir.iter().flat_map(|it| secret_keys::pki_of(it));
        let beside = self.passphrase_file.as_deref().and_then(Path::parent);
        let directories = Vec::from_iter(
            own.chain(beside.map(Path::to_owned))
                .chain(self.pki.clone()),
        );
        let unlocking = self
            .keys
            .unlock(&copies, &directories, self.without_secrets);
        unlocking.await
    }
}

/// What the backup has of the old cluster's CA.
pub(super) enum Ca {
    Absent,
    NeedsPassphrase,
    Decrypted(Authority),
}

impl Ca {
    /// Fails if the passphrase is wrong, or if the data directory has a different CA. Writes nothing.
    pub(super) async fn load(archive: &Archive, request: &Request) -> Result<Self> {
        let cluster = select_cluster(archive, request.cluster).await?;
        let Some(passphrase) = passphrase::read(request.passphrase_file.as_deref())? else {
            return Ok(match authority::is_saved(archive, cluster).await? {
                true => Self::NeedsPassphrase,
                false => Self::Absent,
            });
        };
        let Some(authority) = authority::load(archive, cluster, &passphrase).await? else {
            if request.passphrase_file.is_some() {
                bail!(
                    "the backup of cluster {cluster} does not include a CA: omit --passphrase-file, and copy ca.crt and ca.key yourself"
                );
            }
            return Ok(Self::Absent);
        };
        if let Some(data_dir) = &request.data_dir {
            saved::check_fits(&authority, &data_dir.join("pki"))?;
        }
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
            Self::Decrypted(_) => {
                "The CA comes from the backup, so old kubeconfigs and agents' certificates stay valid."
            }
        }
    }
}
