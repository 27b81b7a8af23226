//! `reckon usage`: what takes the space of history.

use std::process::ExitCode;

use anyhow::Result;
use bytesize::ByteSize;
use protocol::{Received, UsageReport, UsageShare};

use super::member::server_message;
use crate::connection::Connection;
use crate::output::{self, table};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon usage
  reckon usage --limit 50 -o json

The figures for a long history are estimates from a sample, and small shares may be missing.")]
pub struct Args {
    /// The most resources, namespaces and writers to list
    #[arg(long, value_name = "COUNT", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let path = format!("/reckon/v1/usage?limit={}", args.limit);
    let answer = args.connection.client()?.read(&path).await;
    let report: Received<UsageReport> = answer.map_err(server_message)?;
    output::print(args.connection.output, &report, || text(&report))?;
    Ok(ExitCode::SUCCESS)
}

fn text(report: &UsageReport) -> String {
    let mut text = format!(
        "Revisions {} to {} take about {}.",
        report.from,
        report.to,
        ByteSize(report.bytes)
    );
    if report.sampled {
        text += " All figures are estimates from a sample.";
    }
    text += "\n";
    let row = |share: &UsageShare| {
        let percent = 100.0 * share.bytes as f64 / report.bytes.max(1) as f64;
        let name = Some(share.name.as_str()).filter(|name| !name.is_empty());
        vec![
            name.unwrap_or("<none>").to_owned(),
            ByteSize(share.bytes).to_string(),
            format!("{percent:.0}%"),
            share.changes.to_string(),
        ]
    };
    for (title, shares) in [
        ("RESOURCE", &report.resources),
        ("NAMESPACE", &report.namespaces),
        ("WRITER", &report.writers),
    ] {
        let rows = shares.iter().map(row).collect();
        text += &format!("\n{}", table(&[title, "SIZE", "SHARE", "CHANGES"], rows));
    }
    text
}
