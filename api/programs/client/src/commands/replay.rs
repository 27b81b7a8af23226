//! `reckon replay`: decides the controllers' recorded rounds again, and compares the results. A server does that, or the
//! full program from a backup.

mod text;

use std::process::ExitCode;

use anyhow::{Result, bail};
use indicatif::ProgressBar;
use protocol::{Received, ReplayLine, to_line};
use serde::Serialize;
use uuid::Uuid;

use super::backup_flags::URLS;
use crate::commands::resource::escape;
use crate::connection::Connection;
use crate::input;
use crate::output::{self, Format};
use crate::rest::Client;

#[derive(clap::Args)]
#[command(after_help = format!("\
Examples:
  reckon replay
  reckon replay --since 10m --controller scheduler
  reckon replay --since 1200 --break-on deployment/web -n shop
  reckon replay --backup s3://backups/reckon --since yesterday --until today

Every round in the range is compared. Decisions that differ are always shown; --controller, --break-on and --verbose show others. The \
exit code is 1 if a round differs. A round that is not comparable is no failure. With -o json, each line is one JSON object, and the \
last is the summary.

{URLS}"))]
pub struct Args {
    /// Start at this revision or time, such as 1200, 10m or yesterday [default: the start of the history]
    #[arg(long = "since", value_name = "MOMENT", allow_hyphen_values = true)]
    from: Option<String>,
    /// End at this revision or time [default: the end of the history]
    #[arg(long = "until", value_name = "MOMENT", allow_hyphen_values = true)]
    to: Option<String>,
    /// Show the decisions that concern this object, and stop after the first round in which one writes or waits
    #[arg(long, value_name = "KIND/NAME", num_args = 1..=2, action = clap::ArgAction::Set)]
    break_on: Vec<String>,
    /// The namespace of the --break-on object, and the one in which you may replay [default: the namespace of the kubeconfig context]
    #[arg(short, long)]
    namespace: Option<String>,
    /// Show the decisions of this controller, such as deployment, replicaset or scheduler
    #[arg(long, value_name = "NAME")]
    controller: Option<String>,
    /// Show every decision
    #[arg(short, long, conflicts_with_all = ["controller", "break_on"])]
    verbose: bool,
    /// Print the values of Secrets instead of masking them
    #[arg(long)]
    show_secrets: bool,
    /// Replay the backup at this URL, without a cluster. Needs space for its history in $TMPDIR
    #[arg(long, value_name = "URL")]
    pub backup: Option<String>,
    /// The id of the cluster to replay, if the URL has backups of several
    #[arg(long, value_name = "ID", requires = "backup")]
    pub cluster: Option<Uuid>,
    /// With --backup: load the history before the newest base that precedes --since too. It has the agents' earlier sessions
    #[arg(long, requires = "backup")]
    pub full_history: bool,
    #[command(flatten)]
    connection: Connection,
}

/// The flags, with the moments as revisions or RFC 3339 times.
pub struct Request {
    pub from: Option<String>,
    pub to: Option<String>,
    pub controller: Option<String>,
    pub break_on: Option<String>,
    pub namespace: Option<String>,
    pub verbose: bool,
    pub show_secrets: bool,
}

impl Args {
    /// Fails if the first moment is a URL.
    pub fn printer(&self) -> Result<Printer> {
        if self.from.as_ref().is_some_and(|from| from.contains("://")) {
            bail!("--since takes a revision or a time; to replay a backup, use --backup URL");
        }
        Ok(Printer {
            format: self.connection.output,
            bar: output::progress(0),
            has_difference: None,
        })
    }

    pub async fn request(&self, client: Option<&Client>) -> Result<Request> {
        let moment = async |text: &Option<String>| match text {
            Some(text) => input::time::for_reading(text, client).await.map(Some),
            None => Ok(None),
        };
        let name = self.break_on.get(1).map(String::as_str);
        let break_on = self
            .break_on
            .first()
            .map(|first| input::object::join(first, name));
        Ok(Request {
            from: moment(&self.from).await?,
            to: moment(&self.to).await?,
            controller: self.controller.clone(),
            break_on: break_on.transpose()?,
            namespace: self.namespace.clone().or_else(|| client?.namespace.clone()),
            verbose: self.verbose,
            show_secrets: self.show_secrets,
        })
    }
}

/// Replays on a server.
pub async fn run(args: Args) -> Result<ExitCode> {
    let mut printer = args.printer()?;
    let client = args.connection.client()?;
    let request = args.request(Some(&client)).await?;
    let mut path = format!(
        "/reckon/v1/replay?verbose={}&showSecrets={}",
        request.verbose, request.show_secrets
    );
    for (name, value) in [
        ("from", request.from),
        ("to", request.to),
        ("controller", request.controller),
        ("breakOn", request.break_on),
        ("namespace", request.namespace),
    ] {
        path.extend(value.map(|value| format!("&{name}={}", escape(&value))));
    }
    let mut lines = client.lines(&path).await?;
    while let Some(line) = lines.next::<Received<ReplayLine>>().await? {
        printer.print(&line, &line)?;
    }
    printer.exit_code()
}

pub struct Printer {
    format: Option<Format>,
    bar: ProgressBar,
    /// Known once the summary has come.
    has_difference: Option<bool>,
}

impl Printer {
    /// `original` is the line as it was received.
    pub fn print(&mut self, line: &ReplayLine, original: &impl Serialize) -> Result<()> {
        match line {
            ReplayLine::Progress(progress) => {
                self.show_progress(progress.revision, progress.to);
                return Ok(());
            }
            ReplayLine::Error(failure) => bail!("{}", failure.message),
            ReplayLine::Summary(summary) => {
                self.has_difference = Some(summary.different != 0);
                self.bar.finish_and_clear();
            }
            _ => {}
        }
        let text = match self.format {
            Some(Format::Json) => to_line(original),
            Some(Format::Yaml) => format!("---\n{}", output::yaml(original)?),
            None => text::line(line)?,
        };
        self.bar.suspend(|| output::write(&text))
    }

    /// Call it after the last line.
    pub fn exit_code(&self) -> Result<ExitCode> {
        match self.has_difference {
            Some(false) => Ok(ExitCode::SUCCESS),
            Some(true) => Ok(ExitCode::FAILURE),
            None => bail!("the replay ended without a summary; the server may have stopped"),
        }
    }

    fn show_progress(&self, revision: u64, last: u64) {
        self.bar.set_length(last);
        self.bar.set_position(revision);
    }
}

impl Drop for Printer {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
