//! What a request asks for, once its moment, scope and changes are resolved.

use eventstore::{BackupSource, Intent, Operation, sentences};
use past::Moment;

use crate::notes::Note;
use crate::select::Selector;

#[derive(Clone)]
pub struct Goal {
    /// The response's `at`.
    pub at: u64,
    /// The changes after this revision of the cluster count as later ones. 0 for another cluster's objects.
    pub since: u64,
    /// For an undo, the moment before its first change.
    pub past: Moment,
    pub selector: Selector,
    /// The backup that `past` was uploaded from.
    pub source: Option<BackupSource>,
    /// Uploaded objects that no plan can see.
    pub unserved: Vec<Note>,
    pub is_mirror: bool,
}

impl Goal {
    pub fn is_undo(&self) -> bool {
        self.selector.undo.is_some()
    }

    pub fn intent(&self) -> Intent {
        match (&self.selector.undo, &self.source) {
            (Some(undo), _) => undo.intent.clone(),
            (None, Some(source)) => sentences::restore_backup(source),
            (None, None) => Intent::Restore { at: self.at },
        }
    }

    pub fn operation(&self) -> Operation {
        match (&self.selector.undo, &self.source) {
            (Some(undo), _) => Operation::Undo {
                revision: undo.events.first().copied(),
                request: None,
            },
            (None, Some(source)) => Operation::RestoreBackup(source.clone()),
            (None, None) => Operation::Restore { at: self.at },
        }
    }
}
