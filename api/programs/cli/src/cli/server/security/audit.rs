//! The flags of the audit log, with kube-apiserver's names.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::value_parser;
use security::config::audit::{AuditConfig, AuditLogConfig, AuditWebhookConfig};

use client::input::duration;

const DAY_S: u64 = 86_400;
const LOG: &str = "audit_log_path";
const WEBHOOK: &str = "audit_webhook_config_file";

#[derive(clap::Args)]
pub struct AuditArgs {
    /// Do not record reads of Secrets, exec, attach, port-forward and issued tokens in history
    #[arg(long)]
    no_access_history: bool,
    /// Record the arguments of exec commands in history. They may contain passwords, and are not encrypted
    #[arg(long, conflicts_with = "no_access_history")]
    record_exec_arguments: bool,
    /// An audit.k8s.io/v1 Policy that chooses the requests to record [default: only refused requests]
    #[arg(long, value_name = "FILE")]
    audit_policy_file: Option<PathBuf>,
    /// Append audit events to this file; '-' is standard output
    #[arg(long, value_name = "FILE")]
    audit_log_path: Option<PathBuf>,
    /// Rotate the audit log at this size [default: 100]
    #[arg(long, value_name = "MIB", requires = LOG, value_parser = value_parser!(u32).range(1..))]
    audit_log_maxsize: Option<u32>,
    /// Rotate the audit log daily, and remove rotated files that are older than this, such as 90d or 6mo [default: 0, no limit]
    #[arg(long, value_name = "DURATION", requires = LOG, value_parser = days)]
    audit_log_maxage: Option<u32>,
    /// Keep this many rotated audit logs; 0 keeps all [default: 100]
    #[arg(long, value_name = "N", requires = LOG)]
    audit_log_maxbackup: Option<u32>,
    /// A kubeconfig that names a service to post audit events to
    #[arg(long, value_name = "FILE")]
    audit_webhook_config_file: Option<PathBuf>,
    /// Audit events that may wait for the webhook; further ones are dropped [default: 10000]
    #[arg(long, value_name = "N", requires = WEBHOOK, value_parser = value_parser!(u32).range(1..))]
    audit_webhook_batch_buffer_size: Option<u32>,
    /// The most audit events in one request to the webhook [default: 400]
    #[arg(long, value_name = "N", requires = WEBHOOK, value_parser = value_parser!(u32).range(1..))]
    audit_webhook_batch_max_size: Option<u32>,
    /// How long an audit event waits for its batch to fill [default: 1s]
    #[arg(long, value_name = "DURATION", requires = WEBHOOK, value_parser = duration::millis)]
    audit_webhook_batch_max_wait: Option<u64>,
    /// The wait before the first of four retries of a batch; it doubles each time [default: 10s]
    #[arg(long, value_name = "DURATION", requires = WEBHOOK, value_parser = duration::millis)]
    audit_webhook_initial_backoff: Option<u64>,
}

/// 0 is no limit, and needs no unit.
fn days(text: &str) -> Result<u32, String> {
    if text == "0" {
        return Ok(0);
    }
    let age_s = encoding::duration::retention_s(text).map_err(|error| error.to_string())?;
    u32::try_from(age_s / DAY_S)
        .ok()
        .filter(|_| age_s % DAY_S == 0)
        .ok_or_else(|| {
            format!("the duration '{text}' must be a whole number of days, such as 90d or 6mo")
        })
}

impl AuditArgs {
    pub fn config(&self) -> AuditConfig {
        let max_age = self.audit_log_maxage.filter(|days| *days > 0);
        let log = self.audit_log_path.clone().map(|path| AuditLogConfig {
            path,
            max_bytes: u64::from(self.audit_log_maxsize.unwrap_or(100)) << 20,
            max_age: max_age.map(|days| Duration::from_secs(u64::from(days) * DAY_S)),
            max_backups: Some(self.audit_log_maxbackup.unwrap_or(100) as usize).filter(|n| *n > 0),
        });
        let ms = |given: Option<u64>, default| Duration::from_millis(given.unwrap_or(default));
        let kubeconfig = self.audit_webhook_config_file.clone();
        let webhook = kubeconfig.map(|kubeconfig| AuditWebhookConfig {
            kubeconfig,
            buffer_events: self.audit_webhook_batch_buffer_size.unwrap_or(10_000) as usize,
            batch_events: self.audit_webhook_batch_max_size.unwrap_or(400) as usize,
            batch_wait: ms(self.audit_webhook_batch_max_wait, 1_000),
            initial_backoff: ms(self.audit_webhook_initial_backoff, 10_000),
        });
        AuditConfig {
            policy_file: self.audit_policy_file.clone(),
            no_access_history: self.no_access_history,
            exec_arguments: self.record_exec_arguments,
            log,
            webhook,
        }
    }

    pub fn flags(&self) -> Vec<(&'static str, Option<String>)> {
        let path = |path: &Option<PathBuf>| path.as_deref().map(absolute);
        let number = |number: Option<u32>| number.map(|number| number.to_string());
        let ms = |ms: Option<u64>| ms.map(|ms| format!("{ms}ms"));
        let flags = [
            ("--audit-policy-file", path(&self.audit_policy_file)),
            ("--audit-log-path", path(&self.audit_log_path)),
            ("--audit-log-maxsize", number(self.audit_log_maxsize)),
            (
                "--audit-log-maxage",
                self.audit_log_maxage.map(|days| format!("{days}d")),
            ),
            ("--audit-log-maxbackup", number(self.audit_log_maxbackup)),
            (
                "--audit-webhook-config-file",
                path(&self.audit_webhook_config_file),
            ),
            (
                "--audit-webhook-batch-buffer-size",
                number(self.audit_webhook_batch_buffer_size),
            ),
            (
                "--audit-webhook-batch-max-size",
                number(self.audit_webhook_batch_max_size),
            ),
            (
                "--audit-webhook-batch-max-wait",
                ms(self.audit_webhook_batch_max_wait),
            ),
            (
                "--audit-webhook-initial-backoff",
                ms(self.audit_webhook_initial_backoff),
            ),
        ];
        let switches = [
            ("--no-access-history", self.no_access_history),
            ("--record-exec-arguments", self.record_exec_arguments),
        ];
        let switches = switches
            .into_iter()
            .filter_map(|(flag, is_set)| is_set.then_some((flag, None)));
        // A flag without a value would be passed on as a switch.
        Vec::from_iter(
            flags
                .into_iter()
                .filter(|(_, value)| value.is_some())
                .chain(switches),
        )
    }
}

fn absolute(path: &Path) -> String {
    let absolute = std::path::absolute(path).ok().filter(|_| path != "-");
    absolute.as_deref().unwrap_or(path).display().to_string()
}
