//! The settings of the audit log.

use settings::{Settings, table};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug)]
pub struct AuditLogConfig {
    /// `-` is standard output.
    pub path: PathBuf,
    /// The size at which the file is rotated.
    pub max_bytes: u64,
    /// How long a rotated file is kept. None: whatever its age.
    pub max_age: Option<Duration>,
    /// How many rotated files are kept. None: all.
    pub max_backups: Option<usize>,
}

#[derive(Clone, Debug)]
pub struct AuditWebhookConfig {
    pub kubeconfig: PathBuf,
    /// Events that may wait to be sent.
    pub buffer_events: usize,
    pub batch_events: usize,
    /// How long the first event of a batch waits for more.
    pub batch_wait: Duration,
    /// Before the first retry. It doubles for each further one.
    pub initial_backoff: Duration,
}

impl AuditLogConfig {
    pub(crate) fn of(settings: &Settings) -> Option<Self> {
        let max_backups = settings.count(&table::AUDIT_LOG_MAX_BACKUP) as usize;
        Some(Self {
            path: settings.path(&table::AUDIT_LOG_PATH)?,
            max_bytes: settings.count(&table::AUDIT_LOG_MAX_SIZE) << 20,
            max_age: Some(settings.duration(&table::AUDIT_LOG_MAX_AGE)).filter(|it| !it.is_zero()),
            max_backups: Some(max_backups).filter(|count| *count > 0),
        })
    }
}

impl AuditWebhookConfig {
    pub(crate) fn of(settings: &Settings) -> Option<Self> {
        Some(Self {
            kubeconfig: settings.path(&table::AUDIT_WEBHOOK_FILE)?,
            buffer_events: settings.count(&table::AUDIT_WEBHOOK_BUFFER) as usize,
            batch_events: settings.count(&table::AUDIT_WEBHOOK_BATCH) as usize,
            batch_wait: settings.duration(&table::AUDIT_WEBHOOK_WAIT),
            initial_backoff: settings.duration(&table::AUDIT_WEBHOOK_BACKOFF),
        })
    }
}
