//! `reckon member history`: lists the membership changes of a server.

use std::process::ExitCode;

use anyhow::{Result, bail};
use protocol::{Change, HistoryPage, Received};
use serde_json::json;

use super::super::history;
use super::super::resource::escape;
use super::{Connection, server_message};
use crate::output;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon member history server-4
  reckon member history 4 -o json

Changes are listed oldest first. A removed server keeps its history. A name that was reused refers to the latest member with that name.")]
pub struct Args {
    /// The member's name or id
    name: String,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let path = format!("/reckon/v1/members/{}/history", escape(&args.name));
    let answer: HistoryPage<Received<Change>> = args
        .connection
        .client()?
        .read(&path)
        .await
        .map_err(server_message)?;
    let mut items = answer.items;
    items.sort_by_key(|item| item.event.revision);
    if items.is_empty() {
        bail!("no membership changes are recorded for {}", args.name);
    }
    output::print(args.connection.output, &json!({ "items": items }), || {
        history::text(&items)
    })?;
    Ok(ExitCode::SUCCESS)
}
