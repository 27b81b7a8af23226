//! `reckon logs`: the log of a container's run, also after its pod was deleted or restarted.

use super::resource::{Target, escape};
use crate::connection::Connection;
use crate::input;
use anyhow::Result;
use protocol::{ChangeType, HistoryPage};
use std::io::{ErrorKind, Write};
use std::process::ExitCode;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon logs web-5d4f9c-abcde -n shop      its last run, also if the pod is gone
  reckon logs web-5d4f9c-abcde --restart 0  its first run
  reckon logs db-0 --at 2h                  the run of that moment

By default a node keeps such logs for 24 hours, up to 1 GiB.")]
pub struct Args {
    /// The pod, as NAME or pod/NAME
    pod: String,

    /// The revision or time (10m, yesterday, 2026-11-21T08:00:00Z) [default: the last moment at which the pod existed]
    #[arg(long, value_name = "REVISION|TIME", allow_hyphen_values = true)]
    at: Option<String>,

    /// The namespace [default: the context's, or 'default']
    #[arg(short, long)]
    namespace: Option<String>,

    /// The container, if the pod has several
    #[arg(short, long)]
    container: Option<String>,

    /// The run before
    #[arg(short, long)]
    previous: bool,

    /// The run with this restart count
    #[arg(long, value_name = "N", conflicts_with = "previous")]
    restart: Option<u32>,

    /// Only the last N lines
    #[arg(long, value_name = "N")]
    tail: Option<u32>,

    /// Begin each line with its time
    #[arg(long)]
    timestamps: bool,

    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    anyhow::ensure!(
        args.connection.output.is_none(),
        "logs does not take --output"
    );
    let client = args.connection.client()?;
    let word = if args.pod.contains('/') {
        args.pod
    } else {
        format!("pod/{}", args.pod)
    };
    let target = Target::resolve(&client, &word, args.namespace.as_deref()).await?;
    anyhow::ensure!(
        target.resource() == "pods",
        "{target} is not a pod; 'reckon get pods --at MOMENT' lists those of a moment"
    );
    let at = match &args.at {
        Some(at) => Some(input::time::for_reading(at, Some(&client)).await?),
        None if client.find(&target.path()).await?.is_some() => None,
        None => {
            let history: HistoryPage = client
                .read(&format!("/reckon/v1/history?{}&limit=1", target.query()))
                .await?;
            history
                .items
                .first()
                .filter(|last| last.change == Some(ChangeType::Deleted))
                .map(|last| (last.event.first - 1).to_string())
        }
    };
    let at = at.map_or_default(|at| format!("/at/{}", escape(&at)));
    let mut path = format!(
        "{at}{}/log?container={}&previous={}&timestamps={}",
        target.path(),
        escape(&args.container.unwrap_or_default()),
        args.previous,
        args.timestamps
    );
    path.extend(args.restart.map(|count| format!("&restart={count}")));
    path.extend(args.tail.map(|lines| format!("&tailLines={lines}")));
    let log = client.bytes(&path).await?;
    match std::io::stdout().write_all(&log) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(ExitCode::SUCCESS),
    }
}
