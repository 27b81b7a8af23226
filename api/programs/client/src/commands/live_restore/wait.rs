//! `--wait`: follows the health of what the change and its undo concern, and says whether the service is back.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use protocol::{RestoreRequest, RestoreResult};
use release_gate::Limits;

use crate::commands::health_watch::{self, Subject};
use crate::output;
use crate::rest::Client;

pub async fn run(
    client: &Client,
    request: &RestoreRequest,
    answer: &RestoreResult,
    limit_s: u64,
) -> Result<ExitCode> {
    output::line("");
    if answer.manifests.is_some() {
        output::line("The service is not back, because a mirror changes nothing.");
        return Ok(ExitCode::FAILURE);
    }
    if !answer.unchecked.is_empty() {
        output::line("The service is not known to be back, because some objects are unchecked.");
        return Ok(ExitCode::FAILURE);
    }
    if !answer.stale_pods.is_empty() {
        output::line("The service is not back, because pods still carry the change.");
        return Ok(ExitCode::FAILURE);
    }
    let namespace = request.namespace.as_deref();
    let query = release_gate::after_undo(answer);
    let scope = match query.is_empty() {
        true => namespace.map(str::to_owned),
        false => health_watch::scope(client, namespace.unwrap_or("default")).await?,
    };
    let limits = Limits {
        wait: Duration::from_secs(limit_s),
        quiet: None,
        undoes: false,
    };
    let subject = Subject {
        client,
        scope,
        query,
    };
    Ok(match subject.is_back(limits).await? {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    })
}
