//! `reckon verify`: each server recomputes every digest of its own copy of the history.

mod checkpoint;

use std::io::IsTerminal;
use std::process::ExitCode;

use anyhow::{Result, bail};
use http::Method;
use http_body_util::BodyExt;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Value, json};

use client::connection::Connection;
use client::output;
use client::rest::{RequestError, Server, members};

/// A line of the answer's stream.
const MAX_LINE_BYTES: usize = 1 << 20;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon verify
  reckon verify -o json
  reckon verify --checkpoint checkpoint.json
  reckon verify --checkpoint checkpoint.json --from s3://backups/reckon --ca ca.crt

Verifies every member, including those that the kubeconfig does not list. A server runs one verification at a time, and queues the \
others. Interrupting the command cancels the verification.

The exit code is 0 only if at least one server was reached, and every server that was reached found all digests correct.")]
pub struct Args {
    #[command(flatten)]
    checkpoint: checkpoint::Flags,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let trusted = args.checkpoint.read(&args.connection)?;
    if let (Some(trusted), Some(url)) = (&trusted, &args.checkpoint.from) {
        return trusted
            .against_backup(url, &args.checkpoint, &args.connection)
            .await;
    }
    let client = args.connection.client()?;
    let mut results = Vec::new();
    for member in &members::discover(&client).await? {
        let server = &member.server;
        results.push(match verify_with(server, trusted.as_ref()).await {
            Ok(found) => found,
            Err(failure @ RequestError::Unreachable { .. }) => {
                json!({ "server": server.name, "error": failure.to_string() })
            }
            Err(failure) => {
                json!({ "server": server.name, "ok": false, "error": failure.to_string() })
            }
        });
    }
    let reached: Vec<&Value> = results
        .iter()
        .filter(|result| !result["ok"].is_null())
        .collect();
    if reached.is_empty() {
        bail!(
            "no server could be reached: {}",
            results[0]["error"].as_str().unwrap_or_default()
        );
    }
    let ok = reached.iter().all(|result| result["ok"] == true);
    let unreachable = results.iter().filter(|result| result["ok"].is_null());
    let unreachable: Vec<&str> = unreachable
        .filter_map(|result| result["server"].as_str())
        .collect();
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
) -> Result<Value, RequestError> {
    let mut result = verify(server).await?;
    if let Some(trusted) = trusted.filter(|_| result["ok"] == true) {
        result["checkpoint"] = trusted.against_server(server).await?;
        result["ok"] = result["checkpoint"]["ok"].clone();
    }
    Ok(result)
}

/// The server's last line, which tells how it ended, with the server's name.
async fn verify(server: &Server) -> Result<Value, RequestError> {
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
        .send(Method::GET, "/reckon/v1/verify")
        .await?
        .into_body();
    let mut buffer = Vec::new();
    let mut last = Value::Null;
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| server.invalid_response(error))?;
        buffer.extend_from_slice(frame.data_ref().map(|data| &data[..]).unwrap_or_default());
        while let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = buffer.drain(..=end).collect();
            last = serde_json::from_slice(&line).map_err(|error| server.invalid_response(error))?;
            if let (Some(done), Some(of)) = (last["revision"].as_u64(), last["of"].as_u64()) {
                bar.set_length(of);
                bar.set_position(done);
            }
        }
        if buffer.len() > MAX_LINE_BYTES {
            return Err(server.invalid_response("a line exceeds the size limit"));
        }
    }
    bar.finish_and_clear();
    if last["ok"].is_null() {
        return Err(server.invalid_response("the stream ended before the verification finished"));
    }
    last["server"] = json!(server.name);
    Ok(last)
}

fn text(result: &Value) -> String {
    let server = result["server"].as_str().unwrap_or("-");
    if result["checkpoint"].is_object() {
        return checkpoint::text(server, &result["checkpoint"]);
    }
    if result["ok"] == true {
        return format!(
            "{server}: all digests verified: {} events, {} object versions, up to revision {}, digest {}\n",
            result["events"],
            result["versions"],
            result["revision"],
            result["digest"].as_str().unwrap_or("-")
        );
    }
    let what = result["error"]
        .as_str()
        .or(result["what"].as_str())
        .unwrap_or("digest mismatch");
    let what = output::escape(what);
    match result["revision"].as_u64() {
        Some(revision) => format!("{server}: verification failed at revision {revision}: {what}\n"),
        None => format!("{server}: {what}\n"),
    }
}
