//! Access that a person has taken away since the moment, as data. `revoked` finds it, and `verdict::revocations` has the words.

use eventstore::{Key, Text};
use serde_json::Value;
use types::json::{ensure_map, items, text};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Revocation {
    pub access: Access,
    pub by: Revoker,
}

/// What was revoked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    /// The token in a Secret, which was deleted, replaced or disabled.
    Token {
        kind: &'static str,
    },
    /// All tokens of a ServiceAccount, which was deleted.
    Account,
    /// A whole binding, which was deleted, or made again for another role.
    Binding,
    Subject(Subject),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Revoker {
    Person {
        user: Text,
        revision: u64,
    },
    /// A mirror knows the change, but not its author.
    Unnamed {
        revision: u64,
    },
    /// The change is pruned, or beyond the bound of a walk.
    NotInHistory,
}

/// A subject of a binding.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    pub kind: String,
    /// Empty for a user or a group.
    pub namespace: String,
    pub name: String,
}

/// How far the user of a restore has decided about a revocation. One that the user reverts gets no note.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Question {
    AboutObject,
    /// It covers all revocations of one person. To keep a binding by its name would also leave out the rest of its earlier version.
    AboutPerson,
    Answered,
}

impl Revocation {
    pub fn user(&self) -> Option<&Text> {
        match &self.by {
            Revoker::Person { user, .. } => Some(user),
            Revoker::Unnamed { .. } | Revoker::NotInHistory => None,
        }
    }

    /// Whether it concerns the whole object, and not one subject.
    pub fn is_whole(&self) -> bool {
        !matches!(self.access, Access::Subject(_))
    }
}

impl Subject {
    /// A ServiceAccount without a namespace is in that of its binding.
    pub fn read(binding: &Key, subject: &Value) -> Self {
        let kind = text(&subject["kind"]);
        let namespace = match (kind, text(&subject["namespace"])) {
            ("ServiceAccount", "") => &*binding.namespace,
            ("ServiceAccount", own) => own,
            _ => "",
        };
        Self {
            kind: kind.to_owned(),
            namespace: namespace.to_owned(),
            name: text(&subject["name"]).to_owned(),
        }
    }

    pub fn is_among(self, revocations: &[Revocation]) -> bool {
        let access = Access::Subject(self);
        revocations.iter().any(|it| it.access == access)
    }
}

/// Removes the revoked subjects from a binding.
pub fn remove_subjects(key: &Key, binding: &mut Value, revocations: &[Revocation]) {
    let mut subjects = items(&binding["subjects"]).to_vec();
    subjects.retain(|it| !Subject::read(key, it).is_among(revocations));

    // A stored binding has no empty list.
    if subjects.is_empty() {
        ensure_map(binding).shift_remove("subjects");
    } else {
        binding["subjects"] = subjects.into();
    }
}
