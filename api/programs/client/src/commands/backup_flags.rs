//! The flags with which shared commands read a backup instead of a cluster. Only the full program carries them out.

use std::path::PathBuf;

use uuid::Uuid;

/// The revisions that a new cluster skips because its predecessor may have issued them: far more than a cluster writes between two uploads
/// to its archive, or while one of its servers lags.
pub const REVISION_GAP: u64 = 1_000_000;

/// What a URL of an archive may be.
pub const URLS: &str = "\
A URL is file:///DIR or s3://BUCKET/PREFIX. Credentials and endpoint come from the environment: AWS_ACCESS_KEY_ID, \
AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT (with AWS_ALLOW_HTTP=true for an endpoint without TLS). gs://BUCKET/PREFIX \
(GOOGLE_SERVICE_ACCOUNT) and az://CONTAINER/PREFIX (AZURE_STORAGE_ACCOUNT_NAME, AZURE_STORAGE_ACCOUNT_KEY) are also accepted. Of \
these, az:// is tested only on an emulator, and gs:// is untested.";

#[derive(clap::Args)]
#[group(skip)]
pub struct WithBackup<A: clap::Args> {
    #[command(flatten)]
    pub command: A,
    #[command(flatten)]
    pub source: SourceArgs,
}

#[derive(clap::Args)]
#[group(skip)]
pub struct SourceArgs {
    /// Read the backup at this URL, without a cluster. Needs space in $TMPDIR for the history that is asked for
    #[arg(long, value_name = "URL")]
    pub backup: Option<String>,
    /// With --backup: the id of the cluster, if the URL has backups of several [default: the newest descendant]
    #[arg(long, value_name = "ID", requires = "backup")]
    pub cluster: Option<Uuid>,
    /// With --backup: the recovery key, which unlocks the Secrets
    #[arg(long, value_name = "FILE", requires = "backup")]
    pub recovery_key_file: Option<PathBuf>,
    /// With --backup: the key file of the Secrets [default: pki/secrets.key beside the kubeconfig]
    #[arg(long, value_name = "FILE", requires = "backup")]
    pub secrets_key_file: Option<PathBuf>,
    /// With --backup: the socket of the KMS v2 plugin that protects the Secrets
    #[arg(long, value_name = "unix:///PATH", requires = "backup")]
    pub kms_endpoint: Option<String>,
}

#[derive(clap::Args)]
#[group(skip)]
pub struct RestoreFlags {
    /// Restore a namespace or objects from the backup at this URL
    #[arg(long = "backup", value_name = "URL")]
    pub from: Option<String>,
    /// With --backup: the id of the cluster to restore, if the URL has backups of several
    #[arg(long, value_name = "ID", requires = "from")]
    pub cluster: Option<Uuid>,
    /// The recovery key, which unlocks the CA, the Secrets and the servers' settings in the backup
    #[arg(long, value_name = "FILE", requires = "from")]
    pub recovery_key_file: Option<PathBuf>,
    /// The file with the keys that protect Secrets [default: secrets.key beside ca.crt]
    #[arg(long, value_name = "FILE", requires = "from")]
    pub secrets_key_file: Option<PathBuf>,
    /// Protect Secrets with the KMS v2 plugin at this socket instead of a key file
    #[arg(long, value_name = "unix:///PATH", requires = "from")]
    pub kms_endpoint: Option<String>,
    /// With --backup: if the key of the backup's Secrets is lost, restore everything else
    #[arg(long, requires = "from")]
    pub without_secrets: bool,
}
