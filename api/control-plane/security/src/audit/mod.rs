//! Builds the audit log from the cluster's settings: its policy, and the file and webhook backends.

mod file;
mod queue;
mod webhook;

use crate::config::audit::{AuditLogConfig, AuditWebhookConfig};
use apiserver::audit::{Audit, Backend, Counters, Policy};
use replica::Replica;
use settings::Settings;
use settings::table::{AUDIT_LOG_PATH, AUDIT_POLICY, AUDIT_WEBHOOK_FILE};

/// The backends write their queued events and end once the result is dropped.
pub(super) fn start(
    settings: &Settings,
    replica: &Replica,
    counters: &Counters,
) -> Result<Audit, String> {
    let policy = policy(settings)?;
    let mut backends: Vec<Box<dyn Backend>> = Vec::new();
    if let Some(log) = AuditLogConfig::of(settings) {
        backends.push(Box::new(file::start(&log, replica, counters)?));
    }
    if let Some(webhook) = AuditWebhookConfig::of(settings) {
        backends.push(Box::new(webhook::start(&webhook, counters)?));
    }
    Ok(Audit::new(policy, backends, counters.clone()))
}

pub(super) fn policy(settings: &Settings) -> Result<Option<Policy>, String> {
    let Some(document) = settings.get(&AUDIT_POLICY) else {
        return Ok(None);
    };
    let policy = Policy::parse(document.to_string().as_bytes());
    let policy = policy.map_err(|why| format!("--audit-policy-file: {why}"))?;

    if !settings.has(&AUDIT_LOG_PATH) && !settings.has(&AUDIT_WEBHOOK_FILE) {
        let why = "--audit-policy-file needs --audit-log-path or --audit-webhook-config-file";
        return Err(why.to_owned());
    }
    Ok(Some(policy))
}
