//! The hidden object that says which version of a file was applied, and which version each server has.
//!
//! It is written in the same event as the file's objects. So a version is applied once for the whole cluster, and neither a restart
//! nor another server's copy undoes a later edit or a restore.

use eventstore::{Change, Digest, Expectation, Key, View};
use replica::membership::stored;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub const RESOURCE: &str = eventstore::Hidden::Manifests.name();
/// Versions of one file that are recognized on a new server.
const MAX_VERSIONS: usize = 32;
/// A file that is removed while its server is stopped leaves its record. Beyond this many, the oldest is dropped.
const MAX_RECORDS: usize = 10_000;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Record {
    /// The digests of the applied versions, oldest first.
    versions: Vec<String>,
    /// The name of the server that applied the last one.
    pub applied_by: String,
    /// The digest of each server's copy, by [`server_id`].
    copies: BTreeMap<String, String>,
}

/// What a server has to do about its copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Nothing,
    /// Note the copy, without applying it.
    Note,
    Apply,
}

/// A replaced server may have its predecessor's name, and a recovered cluster numbers its members anew.
pub fn server_id(view: &View, member: impl std::fmt::Display) -> String {
    format!("{}/{member}", view.cluster)
}

fn key(file: &str) -> Key {
    Key::new(RESOURCE, "", Digest::of(&[file.as_bytes()]).to_string())
}

impl Record {
    /// Empty if the file was never applied.
    pub fn of(view: &View, file: &str) -> Self {
        let stored = view.get(&key(file)).and_then(|it| stored::spec(it));
        stored.unwrap_or_default()
    }

    fn is_current(&self, digest: &str) -> bool {
        self.versions.last().is_some_and(|last| last == digest)
    }

    /// Whether the last applied version is another one.
    pub fn is_superseded(&self, digest: &str) -> bool {
        self.versions.last().is_some_and(|last| last != digest)
    }

    pub fn step(&self, server: &str, digest: &str) -> Step {
        match self.copies.get(server) {
            Some(known) if known == digest => Step::Nothing,
            _ if self.is_current(digest) => Step::Note,
            // A new server's outdated copy is not a request to roll back.
            None if self.versions.iter().any(|it| it == digest) => Step::Note,
            _ => Step::Apply,
        }
    }

    pub fn note(&mut self, server: &str, digest: &str) {
        self.copies.insert(server.to_owned(), digest.to_owned());
    }

    pub fn set_applied(&mut self, server_name: &str, digest: &str) {
        self.versions.retain(|it| it != digest);
        self.versions.push(digest.to_owned());
        let excess = self.versions.len().saturating_sub(MAX_VERSIONS);
        self.versions.drain(..excess);
        server_name.clone_into(&mut self.applied_by);
    }

    /// Returns whether the server had a copy.
    pub fn forget(&mut self, server: &str) -> bool {
        self.copies.remove(server).is_some()
    }

    /// Stores the record with the copies of these `servers`, or removes it if they have none.
    pub fn write(
        mut self,
        view: &View,
        file: &str,
        servers: &[String],
    ) -> (Expectation, Vec<Change>) {
        self.copies.retain(|server, _| servers.contains(server));
        let (key, mut changes) = (key(file), Vec::new());
        if view.get(&key).is_none() && view.count(RESOURCE) >= MAX_RECORDS {
            let oldest = view.list(RESOURCE, None).min_by_key(|it| it.revision());
            changes.extend(oldest.map(|it| stored::remove(it.key.clone())));
        }
        changes.push(if self.copies.is_empty() {
            stored::remove(key.clone())
        } else {
            stored::put(key.clone(), "Manifest", &self)
        });
        (stored::unchanged(view, key), changes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_applied_only_when_it_changes_or_is_unknown() {
        let mut record = Record::default();
        for (server, digest, expected) in [
            ("a", "1", Step::Apply),
            ("a", "1", Step::Nothing),
            ("b", "1", Step::Note),
            ("a", "2", Step::Apply),
            ("b", "1", Step::Nothing),
            ("new", "1", Step::Note),
            ("b", "2", Step::Note),
            ("b", "1", Step::Apply),
            ("a", "2", Step::Nothing),
            ("newer", "3", Step::Apply),
        ] {
            assert_eq!(record.step(server, digest), expected, "{server} {digest}");
            record.note(server, digest);
            if expected == Step::Apply {
                record.set_applied(server, digest);
            }
        }
        assert_eq!(record.versions, ["2", "1", "3"]);
        (0..100).for_each(|number| record.set_applied("a", &number.to_string()));
        assert!(record.versions.len() == MAX_VERSIONS && record.is_current("99"));
    }
}
