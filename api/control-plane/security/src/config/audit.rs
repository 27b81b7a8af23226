//! The settings of the audit log.

use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, Default)]
pub struct AuditConfig {
    /// Without one, only refused requests are recorded.
    pub policy_file: Option<PathBuf>,
    pub log: Option<AuditLogConfig>,
    pub webhook: Option<AuditWebhookConfig>,
    /// History records no reads of Secrets, connections to pods or issued tokens.
    pub no_access_history: bool,
    /// The record of an exec has the whole command.
    pub exec_arguments: bool,
}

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
