//! How history records a restore from a backup into a running cluster.
//!
//! `Intent::Restore` has only a revision, which every release takes for one of this cluster. So the source is written as the text of an
//! `Intent::Reconcile`, which needs no new log level. That text is stored, and must not change.

use eventstore::Intent;
use protocol::Backup;
use uuid::Uuid;

const BEFORE_REVISION: &str = "Restore as of revision ";
const BEFORE_CLUSTER: &str = " of cluster ";
const BEFORE_URL: &str = ", from the backup ";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSource {
    pub url: String,
    pub cluster: Uuid,
    pub revision: u64,
}

impl BackupSource {
    pub fn intent(&self) -> Intent {
        let Self {
            url,
            cluster,
            revision,
        } = self;
        let what = format!("{BEFORE_REVISION}{revision}{BEFORE_CLUSTER}{cluster}{BEFORE_URL}{url}");
        Intent::Reconcile { what: what.into() }
    }

    pub fn of(intent: &Intent) -> Option<Self> {
        let Intent::Reconcile { what } = intent else {
            return None;
        };
        let rest = what.strip_prefix(BEFORE_REVISION)?;
        let (revision, rest) = rest.split_once(BEFORE_CLUSTER)?;
        let (cluster, url) = rest.split_once(BEFORE_URL)?;
        Some(Self {
            url: url.to_owned(),
            cluster: cluster.parse().ok()?,
            revision: revision.parse().ok()?,
        })
    }

    pub fn backup(&self) -> Backup {
        Backup {
            url: self.url.clone(),
            cluster: self.cluster,
        }
    }
}
