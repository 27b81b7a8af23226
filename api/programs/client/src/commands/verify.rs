//! `reckon verify`: each server recomputes every digest of its own copy of the history.

pub mod checkpoint;

use std::io::IsTerminal;
use std::process::ExitCode;

use anyhow::{Result, bail};
use http::Method;
use http_body_util::BodyExt;
use indicatif::{ProgressBar, ProgressStyle};
use protocol::{Verification, VerifyLine};
use serde::Serialize;
use serde_json::json;

use crate::connection::Connection;
use crate::output;
use crate::rest::{RequestError, Server, members};

/// A line of the answer's stream.
const MAX_LINE_BYTES: usize = 1 << 20;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon verify
  reckon verify -o json
  reckon verify --checkpoint checkpoint.json
  reckon verify --checkpoint checkpoint.json --incremental
  reckon verify --checkpoint checkpoint.json --backup s3://backups/reckon --ca ca.crt

Verifies every member, including those that the kubeconfig does not list. A server runs one verification at a time, and queues the \
others. Interrupting the command cancels the verification.

The exit code is 0 only if at least one server was reached, and every server that was reached found all digests correct.")]
pub struct Args {
    #[command(flatten)]
    pub checkpoint: checkpoint::Flags,
    #[command(flatten)]
    pub connection: Connection,
}

/// One server's part of the output.
#[derive(Serialize)]
#[serde(untagged)]
enum Report {
    Checked {
        #[serde(flatten)]
        found: Verification,
        server: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        checkpoint: Option<Box<checkpoint::Report>>,
    },
    Failed {
        server: String,
        ok: bool,
        error: String,
    },
    Unreachable {
        server: String,
        error: String,
    },
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let trusted = args.checkpoint.read(&args.connection)?;
    let client = args.connection.client()?;
    let mut results = Vec::new();
    for member in &members::discover(&client).await? {
        let server = &member.server;
        results.push(match verify_with(server, trusted.as_ref()).await {
            Ok(found) => found,
            Err(failure @ RequestError::Unreachable { .. }) => Report::Unreachable {
                server: server.name.clone(),
                error: failure.to_string(),
            },
            Err(failure) => Report::Failed {
                server: server.name.clone(),
                ok: false,
                error: failure.to_string(),
            },
        });
    }
    let (mut ok, mut unreachable) = (true, Vec::new());
    for result in &results {
        match result {
            Report::Checked { found, .. } => ok &= found.ok,
            Report::Failed { .. } => ok = false,
            Report::Unreachable { server, .. } => unreachable.push(server.as_str()),
        }
    }
    if let Some(Report::Unreachable { error, .. }) = results.first()
        && unreachable.len() == results.len()
    {
        bail!("no server could be reached: {error}");
    }
    output::print(
        args.connection.output,
        &json!({ "ok": ok, "servers": results, "unreachable": unreachable }),
        || {
            let lines: String = results.iter().map(text).collect();
            match unreachable.join(", ").as_str() {
                "" => lines,
                names => format!("{lines}\nNot verified, because unreachable: {names}\n"),
            }
        },
    )?;
    Ok(if ok {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// The server checks its objects against their events, and this command checks the events against the checkpoint.
async fn verify_with(
    server: &Server,
    trusted: Option<&checkpoint::Trusted>,
) -> Result<Report, RequestError> {
    let query = trusted
        .and_then(checkpoint::Trusted::start_query)
        .unwrap_or_default();
    let (mut found, mut checkpoint) = (verify(server, &query).await?, None);
    if let Some(trusted) = trusted.filter(|_| found.ok && found.after.is_none()) {
        let report = trusted.against_server(server).await?;
        found.ok = report.ok;
        checkpoint = Some(Box::new(report));
    }
    Ok(Report::Checked {
        found,
        server: server.name.clone(),
        checkpoint,
    })
}

/// The server's last line, which tells how it ended.
async fn verify(server: &Server, query: &str) -> Result<Verification, RequestError> {
    let bar = ProgressBar::hidden();
    if std::io::stderr().is_terminal() {
        bar.set_draw_target(indicatif::ProgressDrawTarget::stderr());
        bar.set_style(
            ProgressStyle::with_template("{msg} {bar:40} {pos}/{len}")
                .unwrap_or(ProgressStyle::default_bar()),
        );
        bar.set_message(server.name.clone());
    }
    let mut body = server
        .send(Method::GET, &format!("/reckon/v1/verify?{query}"))
        .await?
        .into_body();
    let mut buffer = Vec::new();
    let mut last = None;
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| server.invalid_response(error))?;
        buffer.extend_from_slice(frame.data_ref().map_or_default(|data| &data[..]));
        while let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = buffer.drain(..=end).collect();
            match serde_json::from_slice(&line).map_err(|error| server.invalid_response(error))? {
                VerifyLine::Done(found) => last = Some(found),
                VerifyLine::Progress { revision, of } => {
                    bar.set_length(of);
                    bar.set_position(revision);
                }
                VerifyLine::Other {} => {}
            }
        }
        if buffer.len() > MAX_LINE_BYTES {
            return Err(server.invalid_response("a line exceeds the size limit"));
        }
    }
    bar.finish_and_clear();
    last.ok_or_else(|| server.invalid_response("the stream ended before the verification finished"))
}

fn text(report: &Report) -> String {
    let (server, found) = match report {
        Report::Checked {
            server,
            checkpoint: Some(report),
            ..
        } => return checkpoint::text(server, report),
        Report::Checked { server, found, .. } => (server, found),
        Report::Failed { server, error, .. } | Report::Unreachable { server, error } => {
            return format!("{server}: {}\n", output::escape(error));
        }
    };
    if found.ok {
        let scope = match found.after {
            Some(after) => {
                format!("verified only the events after the checkpoint at revision {after}")
            }
            None => "all digests verified".to_owned(),
        };
        return format!(
            "{server}: {scope}: {} events, {} object versions, up to revision {}, digest {}\n",
            output::cell(&found.events),
            output::cell(&found.versions),
            output::cell(&found.revision),
            output::cell(&found.digest)
        );
    }
    let what = output::escape(found.what.as_deref().unwrap_or("digest mismatch"));
    match found.revision {
        Some(revision) => format!("{server}: verification failed at revision {revision}: {what}\n"),
        None => format!("{server}: {what}\n"),
    }
}
