//! What every command that reads a backup does first: it chooses the cluster, and opens its keys.

use std::path::PathBuf;

use anyhow::Result;
use archive::{Archive, Moment, Opened, keyring};
use uuid::Uuid;

use crate::recovery_key;
use crate::secret_keys::{KeyArgs, Unlocked};
use client::output::{eprint_line, escape};

#[derive(clap::Args, Clone)]
#[group(skip)]
pub struct BackupKeyArgs {
    /// The recovery key, which unlocks the CA, the Secrets and the servers' settings in the backup
    #[arg(long, value_name = "FILE", requires = "from")]
    pub recovery_key_file: Option<PathBuf>,
    #[command(flatten)]
    pub secrets: KeyArgs,
}

impl BackupKeyArgs {
    pub fn is_given(&self) -> bool {
        self.recovery_key_file.is_some() || self.secrets.is_given()
    }

    /// As [`KeyArgs::unlock`]. Also returns what the recovery key has opened, which is nothing if none is given.
    pub async fn unlock(
        &self,
        archive: &Archive,
        cluster: Uuid,
        directories: &[PathBuf],
        may_leave_out: bool,
    ) -> Result<(Unlocked, Opened)> {
        let opened = match &self.recovery_key_file {
            Some(path) => archive::unlock(archive, cluster, &recovery_key::read(path)?).await?,
            None => Opened {
                keyring: keyring::load(archive, cluster).await?,
                ..Opened::default()
            },
        };
        for warning in &opened.warnings {
            eprint_line(&format!("warning: {}", escape(warning)));
        }
        let key = opened.secrets_key.clone();
        let unlocking = self
            .secrets
            .unlock_with(key, &opened.keyring, directories, may_leave_out);
        Ok((unlocking.await?, opened))
    }
}

/// Tells the user if it was chosen among several.
pub async fn choose_cluster(archive: &Archive, named: Option<Uuid>) -> Result<Uuid> {
    let choice = archive::choose_cluster(archive, named).await?;
    if let Some(note) = &choice.note {
        eprint_line(note);
    }
    Ok(choice.cluster)
}

/// The cluster whose backup has a moment of `cluster`'s history. Tells the user if that is an ancestor. Open its Secrets with the keys
/// of `cluster`, so that a shred since the recovery holds.
pub async fn cluster_at(archive: &Archive, cluster: Uuid, moment: Moment) -> Result<Uuid> {
    let found = archive::cluster_at(archive, cluster, moment).await?;
    if found != cluster {
        eprint_line(&format!(
            "Reading the backup of its ancestor {found}, because its own begins after that moment."
        ));
    }
    Ok(found)
}

/// For a command that must not guess.
pub async fn choose_unambiguous(archive: &Archive, named: Option<Uuid>) -> Result<Uuid> {
    let choice = archive::choose_cluster(archive, named).await?;
    if let Some(why) = choice.ambiguity {
        anyhow::bail!(why);
    }
    choice.note.iter().for_each(|note| eprint_line(note));
    Ok(choice.cluster)
}
