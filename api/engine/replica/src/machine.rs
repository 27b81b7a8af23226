//! The event store as Raft's state machine: it applies groups of committed entries, and a snapshot is a copy of its database.

use crate::Tamper;
use bytes::Bytes;
use eventstore::Position;
use eventstore_disk::{Retired, Store, StoreError};
use raft::{Applied, Committed, Flusher, Machine, MachineError, Reporter};
use seams::{Directory, DiskError};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The pointer file that names the database in use. It changes when a received snapshot or a rebuild's copy is installed.
const POINTER: &str = "state.current";
/// The database of a server that never received a snapshot.
const INITIAL_DATABASE: &str = "state";

pub(crate) struct StoreMachine {
    store: Store,
    directory: Arc<dyn Directory>,
    database: String,
    retired: Vec<Retired>,
    tamper: Option<Tamper>,
    /// The membership of the cluster's initial entry, at index 0. The store's indexes start at 1, so it is written with the next entry.
    first_membership: Option<Bytes>,
    installed: Arc<AtomicU64>,
    reporter: Option<Arc<dyn Reporter>>,
}

/// The name of the database in use.
pub fn current_database(directory: &dyn Directory) -> Result<String, StoreError> {
    let Some(pointer) = directory.read_file(POINTER)? else {
        return Ok(INITIAL_DATABASE.to_owned());
    };
    let what = || format!("the file '{POINTER}'");
    let name = String::from_utf8(pointer)
        .map_err(|_| DiskError::corrupt(what(), "the database name is not UTF-8"))?;
    // Opening a missing database would create an empty one.
    if !directory.list()?.contains(&name) {
        let detail = format!("the database {name:?} does not exist");
        return Err(DiskError::corrupt(what(), detail).into());
    }
    Ok(name)
}

/// For a stopped server.
pub fn set_current_database(directory: &dyn Directory, name: &str) -> Result<(), DiskError> {
    directory.write_file(POINTER, name.as_bytes())
}

/// Removes the initial database if it was replaced, and a crash or a reader prevented its removal then. Raft removes the received ones.
pub(crate) fn remove_replaced(directory: &dyn Directory, current: &str) {
    if current != INITIAL_DATABASE
        && let Err(error) = directory.remove(INITIAL_DATABASE)
    {
        tracing::warn!(%error, "failed to remove a replaced database; the next start will retry");
    }
}

impl StoreMachine {
    pub fn new(
        store: Store,
        directory: Arc<dyn Directory>,
        database: String,
        tamper: Option<Tamper>,
    ) -> Self {
        Self {
            store,
            directory,
            database,
            retired: Vec::new(),
            tamper,
            first_membership: None,
            installed: Arc::default(),
            reporter: None,
        }
    }

    pub fn reporting(mut self, reporter: Arc<dyn Reporter>) -> Self {
        self.reporter = Some(reporter);
        self
    }

    /// Counts the snapshots that are installed.
    pub fn installed(&self) -> Arc<AtomicU64> {
        self.installed.clone()
    }

    /// Removes the databases that snapshots replaced, once they have no readers.
    fn remove_retired(&mut self) -> Result<(), MachineError> {
        let (free, held): (Vec<_>, Vec<_>) = std::mem::take(&mut self.retired)
            .into_iter()
            .partition(Retired::is_free);
        self.retired = held;
        free.iter().try_for_each(|retired| {
            self.directory
                .remove(&retired.name)
                .map_err(MachineError::from)
        })
    }
}

fn failed(error: StoreError) -> MachineError {
    MachineError(error.to_string())
}

impl Machine for StoreMachine {
    fn applied(&self) -> Result<Applied, MachineError> {
        let (position, membership) = self.store.applied();
        let position = (position.index > 0).then_some(raft::Position {
            term: position.term,
            index: position.index,
        });
        Ok(Applied {
            position,
            membership,
        })
    }

    fn apply(&mut self, group: Vec<Committed>) -> Result<(), MachineError> {
        let mut membership = match self.first_membership.take() {
            Some(first) => first,
            None => self.store.applied().1,
        };
        let mut entries = Vec::with_capacity(group.len());
        for committed in group {
            let position = Position {
                term: committed.position.term,
                index: committed.position.index,
            };
            if let Some(changed) = committed.membership {
                membership = changed;
            }
            if position.index == 0 {
                continue;
            }
            let entry = committed
                .payload
                .map(|payload: Bytes| Store::read_entry(position, &payload))
                .transpose();
            // An entry may be undecodable because an earlier one in the group raised the level. If so, report the unsupported
            // level instead.
            let entry = match entry {
                Ok(entry) => entry,
                Err(error) => {
                    self.store.admit(&entries).map_err(failed)?;
                    return Err(failed(error));
                }
            };
            let entry = entry.map(|mut entry| {
                if let Some(tamper) = &self.tamper {
                    tamper(position, &mut entry);
                }
                entry
            });
            entries.push((position, entry));
        }
        if entries.is_empty() {
            self.first_membership = Some(membership);
            return Ok(());
        }
        self.store.apply(entries, &membership).map_err(failed)?;
        Ok(())
    }

    fn can_apply_without_blocking(&self) -> bool {
        self.store.can_apply_without_blocking()
    }

    fn database(&self) -> String {
        self.database.clone()
    }

    fn calendar_offset(&self) -> raft::CalendarOffset {
        let store = self.store.clone();
        Box::new(move || {
            let view = store.view();
            let has_steps = view.level >= eventstore::VERSION_RETENTION;
            has_steps.then(|| view.settings.calendar.offset_ms())
        })
    }

    fn allows_term_ids(&self) -> raft::AllowsTermIds {
        let store = self.store.clone();
        Box::new(move || store.view().level >= eventstore::VERSION_HANDOVER)
    }

    fn reporter(&self) -> Option<Arc<dyn Reporter>> {
        self.reporter.clone()
    }

    fn clock_ms(&self) -> u64 {
        self.store.view().clock.ms().max(0) as u64
    }

    fn flush(&mut self) -> Result<(), MachineError> {
        self.store.flush().map_err(failed)?;
        self.remove_retired()
    }

    fn flusher(&self) -> Flusher {
        let store = self.store.clone();
        Box::new(move || store.flush().map(drop).map_err(failed))
    }

    fn flushed(&self) -> Option<u64> {
        Some(self.store.flushed().index).filter(|index| *index > 0)
    }

    fn checkpoint(&mut self, into: &str) -> Result<(), MachineError> {
        self.store.checkpoint(into).map_err(failed)?;
        Ok(())
    }

    fn install(
        &mut self,
        from: &str,
        expected: Option<raft::Position>,
    ) -> Result<(), MachineError> {
        let before = self.store.position();
        let raft::Position { term, index } = expected.unwrap_or_default();
        let expected = Position { term, index };

        // Load the database before updating the pointer, so that an unreadable or misplaced snapshot changes nothing.
        let retired = self.store.switch(from, expected).map_err(failed)?;
        self.directory.write_file(POINTER, from.as_bytes())?;
        from.clone_into(&mut self.database);
        self.retired.push(retired);
        // A rebuild leaves the position unchanged, and reports itself.
        if self.store.position() != before {
            self.installed.fetch_add(1, Ordering::Relaxed);
            tracing::info!(
                revision = self.store.view().revision,
                "installed the leader's snapshot, because the missing log entries were purged"
            );
        }
        self.remove_retired()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use eventstore::{
        Actor, Cause, Command, Entry, Intent, MAX_SUPPORTED_VERSION, Proposal, ProposalId, Salt,
        Time, encode,
    };
    use eventstore_disk::StoreConfig;
    use raft_storage::FileDirectory;
    use seams::DiskOptions;

    /// A log entry with a single command.
    fn entry(index: u64, command: Command) -> Entry {
        let proposal = Proposal {
            id: ProposalId {
                uuid: uuid::Uuid::from_u128(u128::from(index)),
                attempt: 0,
            },
            actor: Actor::Server {
                name: "server-1".into(),
            },
            cause: Cause::default(),
            intent: Intent::Update,
            first_sent: index,
            salt: Salt::default(),
            expectations: Vec::new(),
            command,
        };
        Entry {
            clock: Time::from_s(index as i64),
            proposals: vec![proposal],
        }
    }

    /// Entries that a newer release writes after raising the level may be undecodable here.
    #[test]
    fn unsupported_level_is_reported_before_a_decode_error() {
        let unreadable = Bytes::from_static(b"of the next release");
        let bootstrap = Command::Bootstrap {
            cluster: uuid::Uuid::from_u128(1),
            level: 1,
        };
        let raise = Command::RaiseVersion {
            level: MAX_SUPPORTED_VERSION + 1,
        };
        let upgrade = format!(
            "the format level is {}, but this binary supports levels up to {MAX_SUPPORTED_VERSION}: upgrade this server",
            MAX_SUPPORTED_VERSION + 1
        );
        let encoded = |index, command| Bytes::from(encode(&entry(index, command)));
        for (group, expected) in [
            (vec![encoded(2, raise.clone())], upgrade.as_str()),
            (vec![encoded(2, raise), unreadable.clone()], &upgrade),
            // No level raise precedes this entry.
            (vec![unreadable], "entry 1.2: "),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let directory: Arc<dyn Directory> =
                Arc::new(FileDirectory::open(folder.path()).unwrap());
            let store =
                Store::open(directory.clone(), INITIAL_DATABASE, StoreConfig::default()).unwrap();
            let mut machine =
                StoreMachine::new(store.clone(), directory, INITIAL_DATABASE.to_owned(), None);
            let committed = |(index, payload)| Committed {
                position: raft::Position { term: 1, index },
                payload: Some(payload),
                membership: None,
            };
            let first = committed((1, encoded(1, bootstrap.clone())));
            machine.apply(vec![first]).unwrap();
            let group = (2..).zip(group).map(committed).collect();
            let error = machine.apply(group).unwrap_err();
            assert!(error.0.contains(expected), "{error}");
            assert_eq!(store.position().index, 1, "nothing of the group is applied");
        }
    }

    #[test]
    fn snapshot_at_another_position_is_refused_before_the_switch() {
        let folder = tempfile::tempdir().unwrap();
        let directory: Arc<dyn Directory> = Arc::new(FileDirectory::open(folder.path()).unwrap());
        let open = |name: &str| {
            let store = Store::open(directory.clone(), name, StoreConfig::default()).unwrap();
            StoreMachine::new(store, directory.clone(), name.to_owned(), None)
        };
        let at = |term, index| raft::Position { term, index };
        let blank = |index| Committed {
            position: at(1, index),
            payload: None,
            membership: None,
        };

        let (mut leader, mut follower) = (open("leader"), open(INITIAL_DATABASE));
        leader.apply(vec![blank(1), blank(2), blank(3)]).unwrap();
        leader.flush().unwrap();
        leader.checkpoint("received").unwrap();
        follower.apply(vec![blank(1)]).unwrap();

        for wrong in [Some(at(1, 2)), Some(at(1, 4)), Some(at(2, 3)), None] {
            let error = follower.install("received", wrong).unwrap_err();
            assert!(error.0.contains("is at log position 1.3"), "{error}");
            assert_eq!(follower.applied().unwrap().position, Some(at(1, 1)));
            assert_eq!(current_database(&*directory).unwrap(), INITIAL_DATABASE);
        }
        follower.apply(vec![blank(2)]).unwrap();

        follower.install("received", Some(at(1, 3))).unwrap();
        assert_eq!(follower.applied().unwrap().position, Some(at(1, 3)));
        assert_eq!(current_database(&*directory).unwrap(), "received");
    }

    #[test]
    fn dangling_pointer_file_is_corruption() {
        let folder = tempfile::tempdir().unwrap();
        let directory = FileDirectory::open(folder.path()).unwrap();
        assert_eq!(current_database(&directory).unwrap(), INITIAL_DATABASE);
        let options = DiskOptions::without_wal();
        directory.open("received-07", &options).unwrap();
        directory.write_file(POINTER, b"received-07").unwrap();
        assert_eq!(current_database(&directory).unwrap(), "received-07");
        // The older file format without a checksum: first intact, then corrupt.
        let pointer = folder.path().join(POINTER);
        std::fs::write(&pointer, "received-07").unwrap();
        assert_eq!(current_database(&directory).unwrap(), "received-07");
        for bad in [
            &b"received-06"[..],
            b"received-\xb07",
            b"",
            b"received-07\0",
        ] {
            std::fs::write(&pointer, bad).unwrap();
            let error = current_database(&directory).unwrap_err();
            assert!(error.is_corrupt(), "{bad:?}: {error}");
            assert!(error.to_string().contains(POINTER), "{bad:?}: {error}");
        }
    }
}
