//! Builds the audit log from the server's configuration: its policy, and the file and webhook backends.

mod file;
mod queue;
mod webhook;

use crate::config::audit::AuditConfig;
use apiserver::audit::{Audit, Backend, Counters, Policy};
use replica::Replica;
use std::path::Path;
use tokio::task::AbortHandle;

pub(super) fn start(
    config: &AuditConfig,
    replica: &Replica,
    background: &mut Vec<AbortHandle>,
) -> Result<Audit, String> {
    let policy = config.policy_file.as_deref().map(read_policy).transpose()?;
    let counters = Counters::default();
    let mut backends: Vec<Box<dyn Backend>> = Vec::new();
    if let Some(log) = &config.log {
        backends.push(Box::new(file::start(log, replica, &counters, background)?));
    }
    if let Some(webhook) = &config.webhook {
        backends.push(Box::new(webhook::start(webhook, &counters, background)?));
    }
    if policy.is_some() && backends.is_empty() {
        let why = "--audit-policy-file needs --audit-log-path or --audit-webhook-config-file";
        return Err(why.to_owned());
    }
    Ok(Audit::new(policy, backends, counters))
}

fn read_policy(path: &Path) -> Result<Policy, String> {
    let text = std::fs::read(path).map_err(|error| error.to_string());
    text.and_then(|text| Policy::parse(&text))
        .map_err(|why| format!("--audit-policy-file {}: {why}", path.display()))
}
