//! Finds out whether an undo takes only a part of a Helm operation or a kubectl command, and what it leaves of that.

use std::collections::BTreeSet;

use eventstore::{Key, View};
use gitops::Links;
use past::operation::{HelmRecord, Operation, Operations};
use past::{Read, Reader, Version, owners};

use crate::caller::Caller;
use crate::dependents::RECORDS;
use crate::notes::Note;
use crate::reason::{Reason, Warning};
use crate::step::Restored;

/// The selected changes whose operations are looked up, and the operations whose writes are searched.
const MAX_CHANGES: usize = 200;
const MAX_OPERATIONS: usize = 16;

/// What the operations of the selected changes did besides.
#[derive(Clone, Default)]
pub(crate) struct Rest {
    pub warnings: Vec<Note>,
    /// The other events of Helm's operations that the caller sees, without those of Helm's records. A release is one application, whereas
    /// one kubectl command may carry many.
    events: BTreeSet<u64>,
    /// What the other events deleted for good, whether the caller sees it or not.
    deleted: BTreeSet<Key>,
}

impl Rest {
    /// `whole_command` is the id by which a kubectl command was selected.
    pub(super) fn of(
        reader: &Reader,
        caller: &dyn Caller,
        selected: &[Version],
        whole_command: Option<uuid::Uuid>,
    ) -> Read<Self> {
        let (operations, links) = (Operations::new(reader), Links::new(reader));
        let events = BTreeSet::from_iter(selected.iter().map(|it| it.event.last));
        let mut rest = Self::default();
        let mut known = BTreeSet::new();

        for write in selected.iter().take(MAX_CHANGES) {
            if whole_command.is_some() && write.event.command_id() == whole_command {
                continue;
            }
            let operation = operations.of(write, &links)?;
            if known.len() < MAX_OPERATIONS && operation.id().is_some_and(|id| known.insert(id)) {
                rest.add(reader, caller, &operation, &write.record.key, &events)?;
            }
        }
        Ok(rest)
    }

    /// `key` is the selected object that gets the warning.
    fn add(
        &mut self,
        reader: &Reader,
        caller: &dyn Caller,
        operation: &Operation,
        key: &Key,
        selected: &BTreeSet<u64>,
    ) -> Read<()> {
        let helm = match operation {
            Operation::Helm(helm) => Some(helm.to_string()),
            Operation::Command(_) | Operation::Sync(_) | Operation::Event(_) => None,
        };
        let mut writes = operation.writes(reader)?;
        writes.retain(|it| !RECORDS.contains(&&*it.record.key.resource));
        // That a command went on elsewhere is no concern of this caller.
        writes.retain(|it| helm.is_some() || caller.sees(&it.record.key));

        let left = Vec::from_iter(
            writes
                .iter()
                .filter(|it| !selected.contains(&it.event.last)),
        );
        if left.is_empty() {
            return Ok(());
        }

        let mut others = BTreeSet::new();
        for write in left
            .iter()
            .filter(|it| HelmRecord::of(&it.record.key).is_none())
        {
            let key = &write.record.key;
            if is_loss(reader, write, &writes)? {
                self.deleted.insert(key.clone());
            }
            if caller.sees(key) {
                others.insert(key);
                self.events
                    .extend(helm.is_some().then_some(write.event.last));
            }
        }

        let warning = Warning::PartOfOperation {
            helm,
            other: others.first().map(|it| Key::clone(it)),
            more: others.len().saturating_sub(1),
            whole: operation.undo_command(reader, &writes, caller.rights()),
        };
        self.warnings.push(Note::new(key, Reason::Warning(warning)));
        Ok(())
    }

    /// None if the undo leaves nothing. `view` is the cluster after the undo, or for a dry run without it.
    pub fn report(&self, view: &View, restored: &Restored) -> Option<protocol::OperationPart> {
        let is_gone = |key: &Key| {
            view.get(key).is_none_or(|it| it.is_terminating()) && !restored.contains_key(key)
        };
        (!self.warnings.is_empty()).then(|| protocol::OperationPart {
            rest: self.events.iter().copied().collect(),
            leaves_deletions: self.deleted.iter().any(is_gone),
        })
    }
}

/// Whether it deleted an object that no controller replaces, and that the operation did not itself create, as it does a hook.
fn is_loss(reader: &Reader, write: &Version, operation: &[Version]) -> Read<bool> {
    let is_creation = |it: &Version| it.record.key == write.record.key && it.record.before == 0;
    if write.is_alive() || operation.iter().any(is_creation) {
        return Ok(false);
    }

    let change = past::retained(reader.change(&write.record))?;
    let before = change.and_then(|it| it.before);
    Ok(before.is_none_or(|it| !owners::is_owned(&it.to_value())))
}
