//! `reckon export`: writes changes to standard output, oldest first. It holds one page, and for Parquet one row group, at a time.

mod audit;
mod flags;
mod parquet;
mod writer;

pub use flags::{Flags, MIGRATION_GAP};

use std::io::{self, BufWriter, ErrorKind, IsTerminal};
use std::process::ExitCode;

use anyhow::{Context, Result, bail};

use self::parquet::Parquet;
use super::search::{self, MAX_PAGE, Search};
use super::unseen;
use crate::connection::Connection;
use audit::AuditLog;
use writer::{JsonLines, Writer};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon export > history.jsonl
  reckon export --format audit --since yesterday --until today > audit.log
  reckon export --format parquet > history.parquet
  reckon export deployments -n shop --user alice | jq .diff
  reckon export --to-etcd http://127.0.0.1:2379   the current objects, for kube-apiserver

Without -n or an object, the whole cluster is exported. Each line or row is one change, with the object as it was afterwards, or last was if the \
change removed it.")]
pub struct Args {
    /// The format to write
    #[arg(long, value_enum, default_value = "jsonl")]
    format: Format,
    #[command(flatten)]
    pub search: search::Args,
    /// Leave out the controllers' changes that 'reckon history' folds into a count
    #[arg(long)]
    fold: bool,
    #[command(flatten)]
    pub connection: Connection,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Format {
    /// JSON Lines, with the items of /reckon/v1/changes
    Jsonl,
    /// A Kubernetes audit log: one audit.k8s.io/v1 Event per line
    Audit,
    /// A Parquet file, for DuckDB and other SQL engines
    Parquet,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    if args.connection.output.is_some() {
        bail!("export does not take --output; choose the format with --format");
    }
    if matches!(args.format, Format::Parquet) && io::stdout().is_terminal() {
        bail!(
            "Parquet is binary and is not written to a terminal; redirect it, as in '> history.parquet'"
        );
    }
    let client = args.connection.client()?;
    let mut search = args.search.resolve(&client, None).await?;
    search.set("unfold", &(!args.fold).to_string());
    search.set("objects", "true");
    let lines = JsonLines(BufWriter::new(io::stdout()));
    let written = match args.format {
        Format::Jsonl => export(&search, lines).await?,
        Format::Audit => export(&search, AuditLog(lines)).await?,
        Format::Parquet => export(&search, Parquet::new(lines.0)?).await?,
    };
    match written {
        // The reader has all it wants, as with `| head`.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
        written => written.context("failed to write the export")?,
    }
    Ok(ExitCode::SUCCESS)
}

/// The outer error is the server's, and the inner one the writer's.
async fn export(search: &Search<'_>, mut writer: impl Writer) -> Result<io::Result<()>> {
    let mut page = search.page("oldest", MAX_PAGE, None).await?;
    let (coverage, mut outside) = (page.coverage.take(), Vec::new());
    loop {
        unseen::add(&mut outside, page.unseen);
        if let Err(error) = page
            .items
            .into_iter()
            .try_for_each(|item| writer.write(item))
        {
            return Ok(Err(error));
        }
        let Some(token) = page.token else {
            unseen::print_with_scope(&search.scope, coverage.as_ref(), &outside);
            return Ok(writer.finish());
        };
        let next = search.page("oldest", MAX_PAGE, Some(&token)).await;
        page = next.context("the export is incomplete")?;
    }
}
