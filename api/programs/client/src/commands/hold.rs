//! `reckon hold`: named holds, which keep history from a revision onward from being pruned until they are released.

use std::process::ExitCode;

use anyhow::{Context, Result};
use eventstore::Time;
use http::Method;
use protocol::{HoldList, HoldRequest, NewHold, Received, ReleasedHold};

use super::resource::escape;
use super::search::Search;
use crate::connection::Connection;
use crate::input;
use crate::input::consent::Consent;
use crate::output::{self, table};
use crate::rest::Client;

const PATH: &str = "/reckon/v1/holds";
/// The server resolves it to its horizon.
const OLDEST: &str = "oldest";
const MISSING_START: &str = "a hold needs --at: --at oldest keeps all history that is retained now, --at now only what follows, and \
--at REVISION or --at TIME what follows that moment";

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon hold incident-7 --at oldest         keep all history that is retained now, and what follows
  reckon hold audit-2026 --at now            keep history from now on
  reckon hold incident-7 --at 120400         keep history from a revision
  reckon hold incident-7 --at 2026-11-21T08:00:00Z
  reckon hold list
  reckon hold incident-7 --release

'reckon retention' shows what is pruned without a hold.")]
pub struct Args {
    /// The name of the hold, or 'list' to list them. An existing hold moves to the new --at
    #[arg(required_unless_present = "list")]
    name: Option<String>,
    /// From when to keep history: 'oldest', 'now', a revision or a time (10m, 2026-11-21T08:00:00Z)
    #[arg(long, value_name = "REVISION|TIME", allow_hyphen_values = true, conflicts_with_all = ["list", "release"])]
    at: Option<String>,
    /// Release the hold, so that history kept only by it can be pruned
    #[arg(long)]
    release: bool,
    /// List the holds
    #[arg(long, conflicts_with_all = ["name", "release"])]
    list: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    let format = args.connection.output;
    // A hold may have that name, and can still be moved and released.
    match args
        .name
        .filter(|name| name != "list" || args.release || args.at.is_some())
    {
        None => {
            let answer: Received<HoldList> = client.read(PATH).await?;
            output::print(format, &answer, || listed(&answer))?;
        }
        Some(name) if args.release => {
            confirm(&client, &args.consent, &name, None).await?;
            let path = format!("{PATH}/{}", escape(&name));
            let answer: Received<ReleasedHold> = client.ask(Method::DELETE, &path).await?;
            output::print(format, &answer, || {
                format!("hold {} released\n", output::escape(&name))
            })?;
        }
        Some(name) => {
            let at = args.at.context(MISSING_START)?;
            hold(&client, &name, at, &args.consent, format).await?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn hold(
    client: &Client,
    name: &str,
    mut at: String,
    consent: &Consent,
    format: Option<output::Format>,
) -> Result<()> {
    // A move to the oldest revision gives up nothing.
    if at != OLDEST {
        at = input::time::for_writing(&at, Some(client)).await?;
        confirm(client, consent, name, Some(&at)).await?;
    }

    let asked = HoldRequest {
        name: name.to_owned(),
        at: Some(at),
    };
    let answer: Received<NewHold> = client.post(PATH, &asked).await?;
    output::print(format, &answer, || held(name, &answer))
}

/// Asks before a hold is released, or moved forward to the revision or time `to`.
async fn confirm(client: &Client, consent: &Consent, name: &str, to: Option<&str>) -> Result<()> {
    if !consent.is_needed() {
        return Ok(());
    }
    let holds: Received<HoldList> = client.read(PATH).await?;
    let Some(held) = holds.items.iter().find(|hold| hold.name == name) else {
        return Ok(());
    };
    let from = Search::new(client).time_at(held.revision).await;
    let is_earlier = to.is_some_and(|to| match to.parse::<u64>() {
        Ok(revision) => revision <= held.revision,
        Err(_) => Time::parse(to) <= from.as_deref().and_then(Time::parse),
    });
    if is_earlier {
        return Ok(());
    }
    let loss = format!(
        "The history from {} until {} is then pruned as the retention says, unless another hold keeps it.",
        from.unwrap_or_else(|| format!("revision {}", held.revision)),
        to.unwrap_or("now")
    );
    consent.require(&loss).await
}

/// What a hold keeps, and of what there was less to keep.
fn held(name: &str, answer: &NewHold) -> String {
    let mut text = format!(
        "hold {} keeps history from revision {}",
        output::escape(name),
        answer.revision
    );
    for (resource, horizon) in &answer.horizons {
        text.push_str(&format!("; for {resource} only from revision {horizon}"));
    }
    text + "\n"
}

fn listed(answer: &HoldList) -> String {
    let holds = answer.items.iter();
    let rows = Vec::from_iter(holds.map(|hold| vec![hold.name.clone(), hold.revision.to_string()]));
    if rows.is_empty() {
        return "No holds found.\n".to_owned();
    }
    table(&["NAME", "FROM REVISION"], rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_hold_in_words() {
        for (horizons, expected) in [
            (json!({}), "hold audit keeps history from revision 120\n"),
            (
                json!({"coordination.k8s.io/leases": 300, "events": 400}),
                "hold audit keeps history from revision 120; for coordination.k8s.io/leases only from revision 300; for events only \
                 from revision 400\n",
            ),
        ] {
            let answer = json!({"revision": 120, "horizons": horizons});
            assert_eq!(held("audit", &crate::commands::message(answer)), expected);
        }
    }
}
