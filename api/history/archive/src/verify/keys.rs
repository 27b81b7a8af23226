//! Checks, without any key, that a backup has the keyring, the recovery bundles and the CA that its history needs.

use super::Report;
use crate::recovery_key::Record;
use crate::tail::Tail;
use crate::{Archive, ArchiveError, authority, bundles, keyring};
use eventstore::View;
use uuid::Uuid;

/// `end`: the state at the end of the newest range that could be loaded.
pub(super) async fn check(
    archive: &Archive,
    cluster: Uuid,
    end: Option<&View>,
    report: &mut Report,
) -> Result<(), ArchiveError> {
    report
        .wrong
        .extend(keyring::damaged(archive, cluster).await?);
    report
        .wrong
        .extend(authority::damaged(archive, cluster).await?);
    let Some(end) = end else {
        return Ok(());
    };
    report
        .wrong
        .extend(keyring::missing(archive, cluster, end).await?);
    let record = end
        .get(&Record::key())
        .and_then(|it| Record::read(it, cluster));
    let mut record = record.unwrap_or_default();
    if !bundles::defects(archive, &record).await?.is_empty() {
        // A writer may have replaced them since the history was loaded.
        let tail = Tail::read(archive, cluster, &[Record::key()]).await?;
        let newest = tail
            .get(&Record::key())
            .and_then(|it| Record::read(it, cluster));
        record = newest.unwrap_or(record);
        report
            .wrong
            .extend(bundles::defects(archive, &record).await?);
    }
    if record.bundles.values().all(|it| it.ca.is_none())
        && !authority::is_saved(archive, cluster).await?
    {
        let remedy = match record.public_key.is_empty() {
            true => "Run 'reckon recovery-key create FILE', and back up again",
            false => "Keep ca.crt and ca.key yourself, or use 'reckon backup create --include-ca'",
        };
        report.warnings.push(format!(
            "the backup has no CA, without which every kubeconfig and agent needs a new certificate. {remedy}"
        ));
    }
    Ok(())
}
