//! `reckon verify --checkpoint`: checks a checkpoint's signature, and recomputes its digest here, from a server's events.
//! The full program can also take the events from a backup.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, anyhow, bail};
use base64::{Engine, engine::general_purpose::STANDARD};
use checkpoint::{Proof, Recomputed, verify};
use protocol::{ChainPage, Checkpoint};
use serde::Serialize;
use uuid::Uuid;

use crate::connection::Connection;
use crate::rest::{RequestError, Server};
use crate::{kubeconfig, output};

#[derive(clap::Args)]
#[group(id = "checkpoint-flags")]
pub struct Flags {
    /// Also prove that history up to this checkpoint, a file from 'reckon checkpoint', was not rewritten
    #[arg(long, value_name = "FILE")]
    checkpoint: Option<PathBuf>,
    /// Continue from the checkpoint: trust the history up to it, and read only the later events
    #[arg(long, requires = "checkpoint", conflicts_with = "from")]
    incremental: bool,
    /// The CA certificate that the checkpoint's signer must be from [default: the kubeconfig's]
    #[arg(long, value_name = "FILE", requires = "checkpoint")]
    ca: Option<PathBuf>,
    /// Verify the checkpoint against the backup at this URL instead of the cluster
    #[arg(long = "backup", value_name = "URL", requires = "checkpoint")]
    pub from: Option<String>,
    /// The id of the cluster whose backup is read [default: the checkpoint's]
    #[arg(long, value_name = "ID", requires = "from")]
    pub cluster: Option<Uuid>,
}

/// A checkpoint whose signature is good.
pub struct Trusted {
    pub checkpoint: Checkpoint,
    signer: String,
    incremental: bool,
}

/// Whether a checkpoint holds for one copy of history.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    pub ok: bool,
    revision: u64,
    time: String,
    signer: String,
    #[serde(flatten)]
    finding: Finding,
    /// For a backup: the resources whose contents were pruned.
    #[serde(skip_serializing_if = "Option::is_none")]
    without_objects: Option<Vec<String>>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Finding {
    Proven { first: u64, events: u64 },
    Failed { error: String },
}

impl Flags {
    /// None without `--checkpoint`.
    pub fn read(&self, connection: &Connection) -> Result<Option<Trusted>> {
        let Some(path) = &self.checkpoint else {
            return Ok(None);
        };
        let checkpoint: Checkpoint = encoding::yaml::file::read(read(path)?.as_bytes())
            .with_context(|| format!("{} is not a checkpoint", path.display()))?;
        let ca = match &self.ca {
            Some(path) => read(path)?,
            None => ca_of(connection).context("failed to find the cluster's CA; use --ca")?,
        };
        let signer = verify(&checkpoint, ca.as_bytes());
        let signer = signer.map_err(|why| anyhow!("{} is not valid: {why}", path.display()))?;
        Ok(Some(Trusted {
            checkpoint,
            signer,
            incremental: self.incremental,
        }))
    }
}

fn read(path: &Path) -> Result<String> {
    text_file::read_to_string(path).with_context(|| format!("failed to read {}", path.display()))
}

fn ca_of(connection: &Connection) -> Result<String> {
    let file = kubeconfig::read(&connection.paths())?;
    let config = kubeconfig::resolve(&file, connection.context.as_deref())?;
    let roots = config.root_cert.context("the kubeconfig has no CA")?;
    let pem = |der: &Vec<u8>| {
        let der = STANDARD.encode(der);
        format!("-----BEGIN CERTIFICATE-----\n{der}\n-----END CERTIFICATE-----\n")
    };
    Ok(roots.iter().map(pem).collect())
}

impl Trusted {
    /// With `--incremental`, the query that makes a server continue from this checkpoint.
    pub fn start_query(&self) -> Option<String> {
        let (revision, digest) = (self.checkpoint.revision, &self.checkpoint.digest);
        self.incremental
            .then(|| format!("after={revision}&digest={digest}"))
    }

    /// The server only supplies the events.
    pub async fn against_server(&self, server: &Server) -> Result<Report, RequestError> {
        let mut chain = Recomputed::default();
        let proof = loop {
            let path = format!("/reckon/v1/chain?after={}", chain.revision);
            let page: ChainPage = server.read(&path).await?;
            match chain.add(&page, self.checkpoint.revision) {
                Ok(true) => {}
                added => break added.and_then(|_| chain.prove(&self.checkpoint)),
            }
        };
        Ok(self.report(proof))
    }

    /// Prints what a backup has proven. `without`: the resources whose contents were pruned.
    pub fn print_for_backup(
        &self,
        proof: Result<Proof, String>,
        without: Vec<String>,
        connection: &Connection,
    ) -> Result<ExitCode> {
        let mut report = self.report(proof);
        report.without_objects = Some(without);
        if let Finding::Failed { error } = &report.finding
            && connection.output.is_none()
        {
            bail!("{error}");
        }
        output::print(connection.output, &report, || text("backup", &report))?;
        Ok(ExitCode::from(u8::from(!report.ok)))
    }

    fn report(&self, proof: Result<Proof, String>) -> Report {
        Report {
            ok: proof.is_ok(),
            revision: self.checkpoint.revision,
            time: self.checkpoint.time.clone(),
            signer: self.signer.clone(),
            finding: match proof {
                Ok(Proof { first, events }) => Finding::Proven { first, events },
                Err(error) => Finding::Failed { error },
            },
            without_objects: None,
        }
    }
}

/// What is proven of one copy of history, and what is not.
pub fn text(source: &str, report: &Report) -> String {
    let first = match &report.finding {
        Finding::Proven { first, .. } => *first,
        Finding::Failed { error } => {
            let why = output::escape(error);
            return format!("{source}: the checkpoint does not hold: {why}\n");
        }
    };
    let mut text = format!(
        "{source}: revisions {} to {} are unchanged since {} signed the checkpoint at {}\n",
        first,
        report.revision,
        output::escape(&report.signer),
        output::escape(&report.time)
    );
    if first > 1 {
        text += &format!("{source}: not proven, because pruned: all before revision {first}\n");
    }
    let without = report.without_objects.as_deref().unwrap_or_default();
    let without = output::escape(&without.join(", "));
    if !without.is_empty() {
        text += &format!("{source}: not proven, because pruned: the contents of {without}\n");
    }
    text
}
