//! `reckon member can-stop`: the gate before a restart, which exits with 0 only if the cluster can lose a server now.
//!
//! It uses only routes that a server of 0.6 has, because a rolling upgrade needs it before the first restart.

mod report;
mod survey;
#[cfg(test)]
mod tests;
mod verdict;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use protocol::{Member, MemberList};

use crate::connection::Connection;
use crate::exit_code::MUST_NOT_STOP;
use crate::input::duration;
use crate::output;
use crate::rest::{Client, members};
use report::{Reason, Report, Verdict};
use survey::Survey;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon member can-stop server-2
  reckon member can-stop server-2 --wait 5m && systemctl reboot
  reckon member can-stop server-2 -o json

The other voters must form a majority. Each counts only if this command reaches it at its own address, and it is ready, has caught up and \
has disk space. Nothing is stopped or reserved, so check and stop one server at a time.

The exit code is 0 if the cluster can lose the server, 4 if it cannot or that is unknown, and 1 on an error, such as an unknown name.")]
pub struct Args {
    /// The member's name or id
    name: String,
    /// Check again until the cluster can lose the server, for up to this long, such as 5m
    #[arg(long, value_name = "DURATION", value_parser = duration::seconds)]
    wait: Option<u64>,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    let limit = Duration::from_secs(args.wait.unwrap_or(0));
    let report = wait(&client, &args.name, limit).await?;

    output::print(args.connection.output, &report, || report.text())?;
    Ok(match report.verdict {
        Verdict::Yes => ExitCode::SUCCESS,
        Verdict::No | Verdict::Unknown => ExitCode::from(MUST_NOT_STOP),
    })
}

/// Checks at least once. A check that has begun within `limit` runs to its end.
async fn wait(client: &Client, name: &str, limit: Duration) -> Result<Report> {
    let started = Instant::now();
    let mut shown = String::new();
    loop {
        let report = check(client, name).await?;
        if report.is_final() || started.elapsed() >= limit {
            return Ok(report);
        }

        let text = report.text();
        if text != shown {
            output::eprint_line(&format!("Waiting. {}", text.trim_end()));
            shown = text;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Fails only where another attempt would not help.
async fn check(client: &Client, name: &str) -> Result<Report> {
    let list = match members::list(client).await {
        Ok(list) => list,
        // 501 stands for a server that is not Reckon.
        Err(error) if matches!(error.code(), Some(401 | 403 | 501)) => return Err(error.into()),
        Err(error) => {
            let message = format!("failed to list the members: {error}");
            return Ok(Report::new(name, Reason::NoMemberList, message));
        }
    };

    let target = find(&list, name)?.clone();
    let survey = Survey::take(client, list).await;
    Ok(verdict::judge(&survey, &target))
}

fn find<'a>(list: &'a MemberList, name_or_id: &str) -> Result<&'a Member> {
    let id = name_or_id.parse::<u64>().ok();
    let by_name = list.members.iter().find(|it| it.name == name_or_id);
    let found = by_name.or_else(|| list.members.iter().find(|it| Some(it.id) == id));
    found.with_context(|| {
        let name = output::escape(name_or_id);
        format!("{name} is not a member: see 'reckon member list'")
    })
}
