//! Checks, without any key, that a backup has the keyring, the recovery bundles and the keys that its history needs.

use super::Report;
use crate::recovery_key::{NeededKey, Record};
use crate::tail::Tail;
use crate::{Archive, ArchiveError, authority, bundles, keyring};
use eventstore::View;
use eventstore_disk::Store;
use uuid::Uuid;

/// The end of a range that could be loaded.
pub(super) struct End {
    pub view: View,
    needed: Vec<NeededKey>,
}

impl End {
    pub fn of(view: View, store: &Store) -> Self {
        let needed = NeededKey::all(&view, store);
        Self { view, needed }
    }
}

/// `end`: that of the newest range.
pub(super) async fn check(
    archive: &Archive,
    cluster: Uuid,
    end: Option<&End>,
    report: &mut Report,
) -> Result<(), ArchiveError> {
    report
        .wrong
        .extend(keyring::damaged(archive, cluster).await?);
    report
        .wrong
        .extend(authority::damaged(archive, cluster).await?);
    let Some(End { view: end, needed }) = end else {
        return Ok(());
    };
    report
        .wrong
        .extend(keyring::missing(archive, cluster, end).await?);
    let record = Record::of(end).unwrap_or_default();
    if !bundles::defects(archive, &record).await?.is_empty() {
        // A writer may have replaced them since the history was loaded.
        let tail = Tail::read(archive, cluster, &[Record::key()]).await?;
        let newest = tail
            .get(&Record::key())
            .and_then(|it| Record::read(it, cluster));
        let newest = newest.unwrap_or_else(|| record.clone());
        report
            .wrong
            .extend(bundles::defects(archive, &newest).await?);
    }
    let has_passphrase_copy = authority::is_saved(archive, cluster).await?;
    let has_recovery_key = !record.public_key.is_empty();
    let warning = if has_passphrase_copy {
        None
    } else if !has_recovery_key {
        Some(
            "the backup has no CA, without which every kubeconfig and agent needs a new certificate. Run 'reckon recovery-key create \
             FILE', and back up again",
        )
    } else {
        (!needed.iter().any(NeededKey::is_ca)).then_some(
            "the backup has no CA on purpose, because no server was given its key. Keep ca.crt and ca.key yourself, or use 'reckon \
             backup create --include-ca'",
        )
    };
    report.warnings.extend(warning.map(str::to_owned));
    if !has_recovery_key {
        return Ok(());
    }
    let mut lost = Vec::from_iter(needed.iter().filter(|key| !record.has(key)));
    lost.retain(|key| !(key.is_ca() && has_passphrase_copy));
    // A bundle is written before the event that names it, so a later one may have the key.
    if !lost.is_empty() && !bundles::has_later(archive, cluster, Record::revision(end)).await? {
        report.wrong.extend(lost.into_iter().map(|key| {
            format!(
                "the backup lacks {key}; {}, and back up again",
                key.remedy()
            )
        }));
    }
    Ok(())
}
