//! The operations that are stored as the text of an `Intent::Reconcile`, and their only decoder. These texts are frozen.

use std::fmt::Display;

use crate::{BackupSource, Intent, Operation};

const UNDO: &str = "Undo ";
const REPORT: &str = "report ";
/// Only releases before 0.7 wrote this.
const PARTIAL_BOOTSTRAP: &str = "Bootstrap the cluster while a member is unreachable";
const BEFORE_REVISION: &str = "Restore as of revision ";
const BEFORE_CLUSTER: &str = " of cluster ";
const BEFORE_URL: &str = ", from the backup ";

/// `selection` ends with the first revision or the request's id, unless it is a Helm release.
pub fn undo(selection: impl Display) -> Intent {
    Intent::Reconcile {
        what: format!("{UNDO}{selection}").into(),
    }
}

pub fn restore_backup(
    BackupSource {
        url,
        cluster,
        revision,
    }: &BackupSource,
) -> Intent {
    let what = format!("{BEFORE_REVISION}{revision}{BEFORE_CLUSTER}{cluster}{BEFORE_URL}{url}");
    Intent::Reconcile { what: what.into() }
}

/// For an event, use [`crate::Envelope::operation`], which prefers its facts.
pub fn decode(intent: &Intent) -> Option<Operation> {
    let what = match intent {
        Intent::Restore { at } => return Some(Operation::Restore { at: *at }),
        Intent::Reconcile { what } => what.as_str(),
        _ => return None,
    };
    if what == PARTIAL_BOOTSTRAP {
        return Some(Operation::PartialBootstrap);
    }
    if what.starts_with(REPORT) {
        return Some(Operation::Report);
    }
    if what.starts_with(UNDO) {
        let last = what.rsplit(' ').next()?;
        return Some(Operation::Undo {
            revision: last.parse().ok(),
            request: last.parse().ok(),
        });
    }
    let (revision, rest) = what
        .strip_prefix(BEFORE_REVISION)?
        .split_once(BEFORE_CLUSTER)?;
    let (cluster, url) = rest.split_once(BEFORE_URL)?;
    Some(Operation::RestoreBackup(BackupSource {
        url: url.to_owned(),
        cluster: cluster.parse().ok()?,
        revision: revision.parse().ok()?,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_sentences() {
        let id = uuid::Uuid::max();
        let undo = |revision, request| Some(Operation::Undo { revision, request });
        let backup = BackupSource {
            url: "s3://b".into(),
            cluster: id,
            revision: 4,
        };
        for (what, expected) in [
            ("Undo revision 7", undo(Some(7), None)),
            (
                "Undo the changes of ann since revision 8",
                undo(Some(8), None),
            ),
            (&format!("Undo request {id}"), undo(None, Some(id))),
            (
                "Undo Helm's last operation on the release a/1",
                undo(None, None),
            ),
            (
                &format!("Restore as of revision 4 of cluster {id}, from the backup s3://b"),
                Some(Operation::RestoreBackup(backup)),
            ),
            (
                "Bootstrap the cluster while a member is unreachable",
                Some(Operation::PartialBootstrap),
            ),
            ("report FailedCreate", Some(Operation::Report)),
            ("publish endpoints", None),
        ] {
            assert_eq!(
                decode(&Intent::Reconcile { what: what.into() }),
                expected,
                "{what}"
            );
        }
    }
}
