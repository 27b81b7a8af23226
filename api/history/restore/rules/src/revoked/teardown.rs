//! Decides whether a person's change was part of taking down an application: its namespace was being deleted, or the same command
//! deleted a namespace that it serves, or a workload, and that returns.

use std::collections::{BTreeMap, BTreeSet};

use eventstore::{Key, PODS, namespace_of};
use past::{Read, Version, owners, retained};
use uuid::Uuid;

use super::Evidence;
use super::grants::Grant;

/// The rest of a command is searched for in at least this many revisions on each side of a change.
const BLOCK_REVISIONS: u64 = 5_000;
const POD_TEMPLATES: [&str; 2] = [
    "/spec/template/spec/containers",
    "/spec/jobTemplate/spec/template/spec/containers",
];

pub(super) struct Teardowns<'a> {
    evidence: Evidence<'a>,
    /// The blocks of the log that have been read.
    blocks: BTreeSet<u64>,
    /// What each command in those blocks deleted.
    deleted: BTreeMap<Uuid, BTreeSet<Key>>,
    /// The commands that are known to have deleted a returning workload.
    with_workload: BTreeSet<Uuid>,
}

impl<'a> Teardowns<'a> {
    pub fn new(evidence: Evidence<'a>) -> Self {
        Self {
            evidence,
            blocks: BTreeSet::new(),
            deleted: BTreeMap::new(),
            with_workload: BTreeSet::new(),
        }
    }

    /// `held` are the object's grants before the change. Where history is pruned, no teardown is found.
    pub fn include(&mut self, version: &Version, held: &BTreeSet<Grant>) -> Read<bool> {
        let revision = version.record.revision;
        let home = namespace_of(&version.record.key);
        if let Some(home) = &home {
            let namespace = retained(self.evidence.reader.object_at(home, revision))?.flatten();
            if namespace.is_some_and(|it| it.is_terminating()) {
                return Ok(true);
            }
        }

        let Some(command) = command_of(version) else {
            return Ok(false);
        };
        if self.with_workload.contains(&command) {
            return Ok(true);
        }
        self.read_around(revision)?;

        let served = BTreeSet::from_iter(held.iter().filter_map(namespace_of_subject).chain(home));
        for key in self.deleted.get(&command).into_iter().flatten() {
            if served.contains(key) && (self.evidence.returning)(key)?.is_some() {
                return Ok(true);
            }
            if is_returning_workload(&self.evidence, key)? {
                self.with_workload.insert(command);
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn read_around(&mut self, revision: u64) -> Read<()> {
        let Evidence { reader, since, .. } = self.evidence;
        let view = reader.view();
        let own = revision / BLOCK_REVISIONS;

        for block in own.saturating_sub(1)..=own + 1 {
            let first = (block * BLOCK_REVISIONS).max(since.max(view.retention.horizon()) + 1);
            let last = ((block + 1) * BLOCK_REVISIONS - 1).min(view.revision);
            if !self.blocks.insert(block) || first > last {
                continue;
            }

            let deletions = reader.scan_changes(first..=last, |it| Ok(!it.is_alive()));
            for deletion in retained(deletions)?.unwrap_or_default() {
                if let Some(command) = command_of(&deletion) {
                    let keys = self.deleted.entry(command).or_default();
                    keys.insert(deletion.record.key);
                }
            }
        }
        Ok(())
    }
}

/// The id of a kubectl command, or of an undo.
fn command_of(version: &Version) -> Option<Uuid> {
    if version.is_restore() {
        return Some(version.event.id.uuid);
    }
    version.event.command_id()
}

fn namespace_of_subject(grant: &Grant) -> Option<Key> {
    match grant {
        Grant::Subject { subject, .. } => Some(Key::namespace_object(subject.namespace.as_str())),
        Grant::Token { .. } | Grant::Account(_) | Grant::Binding { .. } => None,
    }
}

/// A pod of a controller is no workload: people delete one together with a token to restart its program.
fn is_returning_workload(evidence: &Evidence, key: &Key) -> Read<bool> {
    let Some(object) = (evidence.returning)(key)? else {
        return Ok(false);
    };
    let value = object.to_value();
    let has_template = POD_TEMPLATES.iter().any(|it| value.pointer(it).is_some());
    if !(has_template || key.resource == PODS)
        || owners::is_left_to_controller(evidence.catalog, key, &value)
    {
        return Ok(false);
    }

    match evidence.catalog.by_resource(&key.resource) {
        Some(kind) => Ok(!evidence.reader.has_completed(kind, &object)?),
        None => Ok(true),
    }
}
