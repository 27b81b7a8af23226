//! `reckon backup create`: fetches from a server the files that the backup lacks, and writes them.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use async_trait::async_trait;
use bytes::Bytes;
use eventstore_disk::backup::Continue;
use history::archive::authority::{self, Authority};
use history::archive::{Archive, ArchiveError, Next, Source, Written, merge, write};
use http::StatusCode;
use serde_json::{Value, json};
use uuid::Uuid;

use super::super::Connection;
use super::{URLS, passphrase, progress, size};
use crate::client::{Client, RequestError};
use crate::kubeconfig;
use crate::output;
use crate::pki::saved;

#[derive(clap::Args)]
#[command(after_help = format!("\
Examples:
  reckon backup create --to file:///var/backups/reckon
  reckon backup create --to s3://backups/reckon
  reckon backup create --to s3://backups/reckon --include-ca --passphrase-file /root/passphrase

A backup contains the whole history, so 'reckon restore --from URL --at MOMENT --data-dir DIR' can create a cluster as of any moment \
that it covers. A repeated run writes only the new events, plus any that are missing from the backup and that the cluster still has. \
The revision that it prints can always be restored. Small files are merged into larger ones, so the credentials must allow deletion. \
For continuous backups, use 'reckon server --archive URL'.

With --include-ca the backup also holds the cluster's CA, so that kubeconfigs and agents' certificates work after a restore. The API \
does not serve the CA's key, so run this on a server. Only the CA is encrypted: the history, with every Secret, is not.

{URLS}"))]
pub struct Args {
    /// The URL to write the backup to
    #[arg(long, value_name = "URL")]
    to: String,
    /// Include the cluster's CA, encrypted with the passphrase in --passphrase-file or $RECKON_BACKUP_PASSPHRASE
    #[arg(long)]
    include_ca: bool,
    /// With --include-ca: the file that holds the passphrase
    #[arg(long, value_name = "FILE", requires = "include_ca")]
    passphrase_file: Option<PathBuf>,
    /// With --include-ca: the directory that holds ca.crt and ca.key [default: pki/ beside the kubeconfig]
    #[arg(long, value_name = "DIR", requires = "include_ca")]
    pki_dir: Option<PathBuf>,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    let ca = args
        .include_ca
        .then(|| ca_and_passphrase(&args))
        .transpose()?;
    let archive = Archive::begin(&args.to)?;
    let status = client.get("/reckon/v1/status").await?;
    let newest = status["revision"].as_u64().unwrap_or_default();
    let bar = progress(newest);
    let source = ApiSource(&client);
    let work = async {
        let told = |written: &Written| bar.set_position(written.revision.min(newest));
        let written = write(&archive, &source, None, told).await?;
        // Perhaps nobody else does, and each backup looks at every file.
        let merged = merge(&archive, written.cluster, &mut 0, || true).await;
        Ok::<_, ArchiveError>((written, merged))
    };
    let done = work.await;
    bar.finish_and_clear();
    let (written, merged) = done?;
    if let Some(why) = &written.unchecked {
        output::eprint_line(&format!(
            "warning: part of the existing backup is unreadable; new events were written after its last file: {why}"
        ));
    }
    if let Err(error) = merged {
        output::eprint_line(&format!(
            "warning: the backup succeeded, but its small files could not be merged: {error}"
        ));
    }
    if let Some((ca, passphrase)) = &ca {
        let saved = authority::save(&archive, written.cluster, ca, passphrase).await;
        saved.context("the history was backed up, but the CA was not")?;
    }
    let mut answer = json!({
        "url": args.to,
        "cluster": written.cluster,
        "revision": written.revision,
        "digest": written.digest.to_string(),
        "files": written.files,
        "bytes": written.bytes,
    });
    if args.include_ca {
        answer["includesCa"] = json!(true);
    }
    output::print(args.connection.output, &answer, || {
        let ca = match args.include_ca {
            true => " The backup includes the encrypted CA; keep the passphrase elsewhere.",
            false => "",
        };
        let what = match written.files {
            0 => "no new events".to_owned(),
            files => format!("{files} new files, {}", size(written.bytes)),
        };
        format!(
            "Backed up to revision {} at {}: {what}.{ca}\nTo restore it as a new cluster: reckon restore --from {} --data-dir DIR [--at \
             REVISION|TIME]\n",
            written.revision, args.to, args.to
        )
    })?;
    Ok(ExitCode::SUCCESS)
}

/// The CA must be the one that the kubeconfig trusts: another cluster's would be found useless only after a disaster.
fn ca_and_passphrase(args: &Args) -> Result<(Authority, Vec<u8>)> {
    let passphrase = passphrase::read(args.passphrase_file.as_deref())?.with_context(|| {
        format!(
            "--include-ca needs a passphrase: use --passphrase-file FILE, or set ${}",
            passphrase::VARIABLE
        )
    })?;
    let paths = args.connection.paths();
    let beside = || Some(paths.first()?.with_file_name("pki"));
    let pki = args.pki_dir.clone().or_else(beside).unwrap_or_default();
    let ca = saved::read(&pki)
        .context("failed to load the CA; run this on a server, and set --pki-dir if needed")?;
    let context = args.connection.context.as_deref();
    let config = kubeconfig::resolve(&kubeconfig::read(&paths)?, context)?;
    if !saved::is_in(&ca, kubeconfig::authority_pem(&config).as_bytes()) {
        bail!(
            "the CA in {} is not the one that the kubeconfig trusts; set --pki-dir to this cluster's pki directory",
            pki.display()
        );
    }
    Ok((ca, passphrase))
}

/// How Kubernetes says that a revision is still to come.
const IN_THE_FUTURE: &str = "Too large resource version";

/// A server's API.
struct ApiSource<'a>(&'a Client);

#[async_trait]
impl Source for ApiSource<'_> {
    async fn cluster(&self) -> Result<Uuid, ArchiveError> {
        let status = self.0.get("/reckon/v1/status").await.map_err(failed)?;
        let cluster = status["cluster"]
            .as_str()
            .and_then(|text| text.parse().ok());
        cluster
            .ok_or_else(|| ArchiveError::Source("the server's status has no cluster id".to_owned()))
    }

    async fn base_page(&self, from: Option<Continue>) -> Result<Option<Bytes>, ArchiveError> {
        let from = from.map(|from| json!(from).to_string()).unwrap_or_default();
        let path = format!("/reckon/v1/backup/base?continue={}", encoded(&from));
        file(self.0.bytes(&path).await.map_err(failed)?)
    }

    async fn segment_after(&self, after: u64) -> Result<Next, ArchiveError> {
        let path = format!("/reckon/v1/backup/events?after={after}");
        match self.0.bytes(&path).await {
            Ok(answer) => Ok(file(answer)?.map_or(Next::Nothing, Next::Segment)),
            Err(RequestError::Rejected { code, .. }) if code == StatusCode::GONE => {
                Ok(Next::Pruned)
            }
            // The server has asked the others whether it is behind before it says so.
            Err(RequestError::Rejected { message, .. }) if message.contains(IN_THE_FUTURE) => {
                Err(ArchiveError::ahead(after))
            }
            Err(failure) => Err(failed(failure)),
        }
    }
}

/// JSON says that there is none.
fn file(answer: Bytes) -> Result<Option<Bytes>, ArchiveError> {
    Ok(match serde_json::from_slice::<Value>(&answer) {
        Ok(_) => None,
        Err(_) => Some(answer),
    })
}

fn failed(failure: RequestError) -> ArchiveError {
    ArchiveError::Source(failure.to_string())
}

fn encoded(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes()).collect()
}
