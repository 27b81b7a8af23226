//! The operation of a write: a manager's sync, a Helm operation, a kubectl command, or else its event. `history`, `undo` and `why` all
//! take it from [`Operations::of`], so they agree on what one change is.
//!
//! An operation does not depend on the caller. Whoever shows its writes must leave out those that the caller may not see.

mod helm;
mod record;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use eventstore::{ChangeRecord, Envelope, Key, Text};
use uuid::Uuid;

use crate::history::{Read, retained};
use crate::reader::{Reader, namespace_of};
use crate::version::Version;
pub use helm::{Helm, HelmAction};
pub use record::{HelmRecord, RECORD_STORAGE, helm_command};

/// The revisions on each side of a request that are searched for the rest of its command.
const NEAR_REVISIONS: u64 = 5_000;
/// The cache starts again at this size.
const MAX_CACHED_OPERATIONS: usize = 256;

#[derive(Clone)]
pub enum Operation {
    Sync(ManagerSync),
    Helm(Box<Helm>),
    Command(Command),
    Event(Arc<Envelope>),
}

/// The work of Argo CD or Flux. It has no id, and an undo does not take it as a whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManagerSync {
    pub manager: Key,
    /// The manager's revision at which the sync began. None for the clean-up of a deleted manager, and if it is not known.
    pub start: Option<u64>,
}

/// One user's requests with the same `Kubectl-Session` header.
#[derive(Clone, Debug)]
pub struct Command {
    pub id: Uuid,
    /// Such as `kubectl apply`. It may be empty.
    pub name: Text,
    /// The event by which it was found.
    revision: u64,
}

/// Finds the sync of a write. `gitops::Links` implements it.
pub trait Syncs {
    fn sync_of(&self, write: &Version) -> Read<Option<ManagerSync>>;
}

/// What the caller may do with an operation.
pub trait Rights {
    fn sees(&self, key: &Key) -> bool;

    /// Whether the caller may run an undo in this namespace. An empty name stands for the cluster.
    fn may_undo_in(&self, namespace: &str) -> bool;

    /// Whether the caller sees the change with its values, and may write its inverse.
    fn may_undo(&self, change: &ChangeRecord) -> bool;

    fn is_mirror(&self) -> bool;
}

/// Finds the operations of writes. It is meant for one request, and caches Helm's.
pub struct Operations {
    reader: Reader,
    known: RefCell<Vec<Helm>>,
}

impl Operations {
    pub fn new(reader: &Reader) -> Self {
        Self {
            reader: reader.clone(),
            known: RefCell::default(),
        }
    }

    /// A sync comes first, because the helm-controller would take back the undo of its Helm operation. Where the history of a manager or
    /// of Helm's records is gone, the write counts as having none.
    pub fn of(&self, write: &Version, syncs: &dyn Syncs) -> Read<Operation> {
        if let Some(sync) = retained(syncs.sync_of(write))?.flatten() {
            return Ok(Operation::Sync(sync));
        }

        if let Some(id) = write.event.command_id() {
            return Ok(Operation::Command(Command {
                id,
                name: write.event.cause.facts.read().command.unwrap_or_default(),
                revision: write.event.last,
            }));
        }

        let mut known = self.known.borrow_mut();
        let Some(helm) = retained(Helm::of(&self.reader, write, &known))?.flatten() else {
            return Ok(Operation::Event(write.event.clone()));
        };
        if known
            .iter()
            .all(|it| it.start.event.last != helm.start.event.last)
        {
            if known.len() >= MAX_CACHED_OPERATIONS {
                known.clear();
            }
            known.push(helm.clone());
        }
        Ok(Operation::Helm(Box::new(helm)))
    }
}

impl Operation {
    /// The argument of `reckon undo --id`. It names the same writes for ever.
    pub fn id(&self) -> Option<Uuid> {
        match self {
            Self::Helm(helm) => Some(helm.id()),
            Self::Command(command) => Some(command.id),
            Self::Sync(_) | Self::Event(_) => None,
        }
    }

    /// Its writes, oldest first, with Helm's records. Those of a command are searched within 5,000 revisions, and those of a sync not at all.
    pub fn writes(&self, reader: &Reader) -> Read<Vec<Version>> {
        match self {
            Self::Helm(helm) => helm.writes(reader, u64::MAX),
            Self::Command(command) => command.writes(reader),
            Self::Event(event) => Ok(reader.versions_of(event).collect()),
            Self::Sync(_) => Ok(Vec::new()),
        }
    }

    /// The command that takes back all of `writes`, which are this operation's: `reckon undo --id ID`, with `-n` for a caller who has
    /// rights only there, or on a mirror Helm's own. None if the operation has no id, or the caller cannot undo each of them.
    pub fn undo_command(
        &self,
        reader: &Reader,
        writes: &[Version],
        rights: &dyn Rights,
    ) -> Option<String> {
        let id = self.id()?;
        if let Self::Helm(helm) = self
            && let Some(command) = helm.command_in_source(reader, rights)
        {
            return Some(command);
        }

        if !writes.iter().all(|it| rights.may_undo(&it.record)) {
            return None;
        }
        if rights.may_undo_in("") {
            return Some(format!("reckon undo --id {id}"));
        }

        let namespaces = BTreeSet::from_iter(writes.iter().map(|it| namespace_of(&it.record.key)));
        let namespace = namespaces.first().filter(|_| namespaces.len() == 1)?;
        Some(format!("reckon undo --id {id} -n {namespace}"))
    }
}

impl Command {
    fn writes(&self, reader: &Reader) -> Read<Vec<Version>> {
        let view = reader.view();
        let oldest = view.retention.horizon() + 1;
        let first = self.revision.saturating_sub(NEAR_REVISIONS).max(oldest);
        let last = view.revision.min(self.revision + NEAR_REVISIONS);

        let mut writes = reader.scan_changes(first..=last, |it| {
            Ok(it.is_edit() && it.event.command_id() == Some(self.id))
        })?;
        writes.sort_by_key(|it| it.record.revision);
        Ok(writes)
    }
}
