//! `reckon clock correct`: sets the cluster's time to its servers' wall clocks.

use std::process::ExitCode;

use anyhow::Result;
use protocol::{ClockCorrection, ClockRequest, Received};

use crate::connection::Connection;
use crate::output;

#[derive(clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Set the cluster's time to the wall clocks of a majority of its servers
    #[command(after_help = "\
Examples:
  reckon clock correct --dry-run             show the step
  reckon clock correct

Correct the servers' own clocks first. A cluster that is behind steps forward by itself. Time-outs and retentions are not affected, and existing objects keep their timestamps.")]
    Correct {
        /// Show the step without taking it
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        connection: Connection,
    },
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let Command::Correct {
        dry_run,
        connection,
    } = args.command;
    let (client, asked) = (connection.client()?, ClockRequest { dry_run });
    let answer: Received<ClockCorrection> = client.post("/reckon/v1/clock", &asked).await?;
    output::print(connection.output, &answer, || describe(&answer))?;
    Ok(ExitCode::SUCCESS)
}

fn describe(answer: &ClockCorrection) -> String {
    let (from, to) = (output::escape(&answer.from), output::escape(&answer.to));
    if answer.step_ms == 0 {
        return format!(
            "the cluster's time is {from}, and no majority of the servers' clocks differs from it; nothing changed\n"
        );
    }
    let direction = if answer.step_ms < 0 {
        "back"
    } else {
        "forward"
    };
    let seconds = answer.step_ms.unsigned_abs() / 1_000;
    let step = format!("the cluster's time {direction} by {seconds} s, from {from} to {to}");
    let mut text = match answer.revision {
        Some(revision) => format!("set {step}, at revision {revision}\n"),
        None => format!("would set {step} (dry run)\n"),
    };
    if answer.step_ms < 0 {
        text += "a time that the cluster passes twice cannot select a moment; the error then lists the revisions to use\n";
    }
    text
}
