//! `reckon hold`: named holds, which keep history from a revision onward from being pruned until they are released.

use std::process::ExitCode;

use anyhow::Result;
use http::Method;
use serde_json::{Value, json};

use super::resource::escape;
use crate::connection::Connection;
use crate::input;
use crate::output::{self, table};
use crate::rest::Client;

const PATH: &str = "/reckon/v1/holds";

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon hold audit-2026                     keep history from now
  reckon hold incident-7 --at 120400         keep history from a revision
  reckon hold incident-7 --at 2026-11-21T08:00:00Z
  reckon hold --list
  reckon hold incident-7 --release

History is pruned only when the servers run with --history-retention or --ephemeral-history-retention.")]
pub struct Args {
    /// The name of the hold. An existing hold moves only if --at is given
    #[arg(required_unless_present = "list")]
    name: Option<String>,
    /// The revision or time (10m, 2026-11-21T08:00:00Z) from which to keep history [default for a new hold: now]
    #[arg(long, value_name = "REVISION|TIME", allow_hyphen_values = true, conflicts_with_all = ["list", "release"])]
    at: Option<String>,
    /// Release the hold, so that history kept only by it can be pruned
    #[arg(long)]
    release: bool,
    /// List the holds
    #[arg(long, conflicts_with_all = ["name", "release"])]
    list: bool,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    let format = args.connection.output;
    match args.name {
        None => {
            let answer = client.get(PATH).await?;
            output::print(format, &answer, || listed(&answer))?;
        }
        Some(name) if args.release => {
            let path = format!("{PATH}/{}", escape(&name));
            let answer = client.ask(Method::DELETE, &path, &Value::Null).await?;
            output::print(format, &answer, || {
                format!("hold {} released\n", output::escape(&name))
            })?;
        }
        Some(name) => hold(&client, &name, args.at.as_deref(), format).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn hold(
    client: &Client,
    name: &str,
    at: Option<&str>,
    format: Option<output::Format>,
) -> Result<()> {
    let at = match at {
        Some(at) => Some(input::time::for_writing(at, Some(client)).await?),
        None => None,
    };
    let asked = json!({ "name": name, "at": at });
    let answer = client.ask(Method::POST, PATH, &asked).await?;
    output::print(format, &answer, || held(name, &answer))
}

/// What a hold keeps, and of what there was less to keep.
fn held(name: &str, answer: &Value) -> String {
    let mut text = format!(
        "hold {} keeps history from revision {}",
        output::escape(name),
        answer["revision"]
    );
    for (resource, horizon) in answer["horizons"].as_object().into_iter().flatten() {
        text.push_str(&format!("; for {resource} only from revision {horizon}"));
    }
    text + "\n"
}

fn listed(answer: &Value) -> String {
    let rows: Vec<Vec<String>> = answer["items"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|hold| {
            let name = hold["name"].as_str().unwrap_or_default();
            vec![name.to_owned(), hold["revision"].to_string()]
        })
        .collect();
    if rows.is_empty() {
        return "No holds found.\n".to_owned();
    }
    table(&["NAME", "FROM REVISION"], rows)
}

#[cfg(test)]
mod tests {
    use super::*;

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
            assert_eq!(held("audit", &answer), expected);
        }
    }
}
