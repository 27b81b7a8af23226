//! `reckon backup restore-keys`: puts the CA's key and the key of the Secrets back on a server. It needs no running cluster.

use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Error, Result, ensure};
use apiserver::secrets::KeyFile;
use archive::Archive;
use archive::authority::Authority;
use uuid::Uuid;

use super::URLS;
use crate::backup_keys::choose_unambiguous;
use crate::pki::saved;
use crate::{recovery_key, secret_keys};
use client::output;

#[derive(clap::Args)]
#[command(after_help = format!("\
Examples:
  reckon backup restore-keys --backup s3://backups/reckon --recovery-key-file recovery.key

Run it on a server. It writes those of ca.key and secrets.key that the directory lacks, and never replaces a key. Restart the server if \
it was started without the CA's key; with your own certificates, also give it --ca-key.

{URLS}"))]
pub struct Args {
    /// The URL of the backup
    #[arg(long = "backup", value_name = "URL")]
    from: String,
    /// The id of the cluster, if the URL has backups of several [default: the newest descendant]
    #[arg(long, value_name = "ID")]
    cluster: Option<Uuid>,
    /// The recovery key, which unlocks the keys in the backup
    #[arg(long, value_name = "FILE")]
    recovery_key_file: PathBuf,
    /// The server's directory with ca.crt
    #[arg(long, value_name = "DIR", default_value = "/var/lib/reckon/pki")]
    pki_dir: PathBuf,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let pki = &args.pki_dir;
    ensure!(
        pki.is_dir(),
        "{} is not a directory: name the server's pki/ with --pki-dir",
        pki.display()
    );
    let key = recovery_key::read(&args.recovery_key_file)?;
    let archive = Archive::open(&args.from)?;
    let cluster = choose_unambiguous(&archive, args.cluster).await?;
    let opened = archive::unlock(&archive, cluster, &key).await?;
    for warning in &opened.warnings {
        output::eprint_line(&format!("warning: {}", output::escape(warning)));
    }
    // The CA comes first, because it tells whether the directory is of this cluster.
    let ca = match &opened.ca {
        Some(authority) => restore_ca(authority, pki)?,
        None => Outcome::NotInBackup,
    };
    output::write(&ca.describe("the CA's key", &pki.join("ca.key")))?;
    let secrets = match &opened.secrets_key {
        Some(keys) => restore_secrets_key(keys, pki)?,
        None => Outcome::NotInBackup,
    };
    output::write(&secrets.describe("the key of the Secrets", &pki.join(KeyFile::NAME)))?;
    if ca == Outcome::Written {
        output::write(
            "Restart this server if it was started without the CA's key. With your own certificates, also give it --ca-key.\n",
        )?;
    }
    let outcomes = [ca, secrets];
    ensure!(
        outcomes.contains(&Outcome::Written) || !outcomes.contains(&Outcome::NotInBackup),
        "no key was put back: try another backup, or the backup of an ancestor with --cluster"
    );
    Ok(ExitCode::SUCCESS)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Written,
    Present,
    NotInBackup,
}

impl Outcome {
    fn describe(self, key: &str, path: &Path) -> String {
        match self {
            Self::Written => format!("Wrote {key} to {}.\n", path.display()),
            Self::Present => format!("{} already has {key}.\n", path.display()),
            Self::NotInBackup => format!("The backup does not have {key}.\n"),
        }
    }
}

fn restore_ca(authority: &Authority, pki: &Path) -> Result<Outcome> {
    let certificate = pki.join("ca.crt");
    let key = pki.join("ca.key");
    // A server starts only with the key of the first certificate.
    if certificate.exists() {
        let shown = certificate.display();
        let pem = text_file::read_to_string(&certificate);
        let pem = pem.with_context(|| format!("failed to read {shown}"))?;
        security::authority::Authority::new(&pem, &authority.key)
            .map_err(Error::msg)
            .with_context(|| {
                format!("{shown} is not the CA of this backup; nothing was written")
            })?;
    }
    ensure!(
        saved::check_fits(authority, pki).is_ok(),
        "{} is damaged, or the key of another CA: move that one file away, and run this command again",
        key.display()
    );

    let missing = Vec::from_iter([certificate, key].into_iter().filter(|it| !it.exists()));
    saved::install(authority, pki)?;
    // The server may run as another user than this command.
    if nix::unistd::geteuid().is_root() {
        let owner = pki.metadata()?;
        for path in &missing {
            chown(path, Some(owner.uid()), Some(owner.gid()))
                .with_context(|| format!("failed to change the owner of {}", path.display()))?;
        }
    }
    Ok(if missing.is_empty() {
        Outcome::Present
    } else {
        Outcome::Written
    })
}

/// Only the first of `keys` is in use. The others are retired, and must not return to a server.
fn restore_secrets_key(keys: &KeyFile, pki: &Path) -> Result<Outcome> {
    let text = keys.text().map_err(Error::msg)?;
    let line = text.lines().next().unwrap_or_default();
    let present = KeyFile::Path(pki.join(KeyFile::NAME)).text();
    if present.is_ok_and(|text| text.lines().any(|it| it == line)) {
        return Ok(Outcome::Present);
    }
    secret_keys::install(line, pki)?;
    Ok(Outcome::Written)
}
