//! Folds the changes of roles and bindings into the periods in which each subject held a role or a right.

use std::collections::{BTreeMap, BTreeSet};

use admission::rbac::{self, CLUSTER_ROLE_BINDINGS, ROLE_BINDINGS};
use eventstore::Key;
use protocol::{Holding, LogEvent};
use serde::Deserialize;
use serde_json::Value;

use super::wanted::Wanted;

/// How a version of a role or a binding became known.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    /// It existed at the period's start.
    Earlier,
    /// A mirror or an import found it when it began, which tells neither who made it nor when.
    Found(&'a LogEvent),
    Change(&'a LogEvent),
}

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(default)]
pub(super) struct Subject {
    pub kind: String,
    pub name: String,
    namespace: String,
}

struct Binding {
    role: Key,
    subjects: BTreeSet<Subject>,
    /// The index in `Timeline::holdings` of each subject that holds it now.
    open: BTreeMap<Subject, usize>,
}

pub(super) struct Timeline {
    wanted: Wanted,
    /// Those that exist, and give what is wanted.
    roles: BTreeSet<Key>,
    bindings: BTreeMap<Key, Binding>,
    pub holdings: Vec<Holding>,
}

impl Subject {
    pub fn of(holding: &Holding) -> Self {
        Self {
            kind: holding.subject_kind.clone(),
            name: holding.subject_name.clone(),
            namespace: String::new(),
        }
    }

    pub fn all(binding: &Value, namespace: &str) -> BTreeSet<Self> {
        let subjects = Vec::<Self>::deserialize(&binding["subjects"]).unwrap_or_default();
        let named = subjects.into_iter().map(|subject| {
            let name = match (subject.kind.as_str(), subject.namespace.as_str()) {
                ("ServiceAccount", "") => format!("{namespace}/{}", subject.name),
                ("ServiceAccount", own) => format!("{own}/{}", subject.name),
                _ => subject.name,
            };
            Self {
                kind: subject.kind,
                name,
                namespace: String::new(),
            }
        });
        named.collect()
    }
}

impl Timeline {
    pub fn new(wanted: Wanted) -> Self {
        Self {
            wanted,
            roles: BTreeSet::new(),
            bindings: BTreeMap::new(),
            holdings: Vec::new(),
        }
    }

    pub fn wanted(&self) -> &Wanted {
        &self.wanted
    }

    /// `object` is null after a deletion.
    pub fn apply(&mut self, key: &Key, object: &Value, source: Source) {
        if ![CLUSTER_ROLE_BINDINGS, ROLE_BINDINGS].contains(&&*key.resource) {
            let has_changed = if self.wanted.is_given_by(&key.name, object) {
                self.roles.insert(key.clone())
            } else {
                self.roles.remove(key)
            };
            if !has_changed {
                return;
            }
            let bound = self.bindings.iter().filter(|(_, it)| it.role == *key);
            for binding in Vec::from_iter(bound.map(|(key, _)| key.clone())) {
                self.settle(&binding, source);
            }
            return;
        }
        let role = rbac::role_key(object, &key.namespace);
        // A restore can replace a binding in one event, and give it another role.
        if let Some(known) = self
            .bindings
            .get_mut(key)
            .filter(|it| Some(&it.role) != role.as_ref())
        {
            known.subjects.clear();
            self.settle(key, source);
            self.bindings.remove(key);
        }
        let Some(role) = role else { return };
        let binding = self.bindings.entry(key.clone()).or_insert(Binding {
            role,
            subjects: BTreeSet::new(),
            open: BTreeMap::new(),
        });
        binding.subjects = Subject::all(object, &key.namespace);
        self.settle(key, source);
    }

    /// Ends and begins the holdings of one binding.
    fn settle(&mut self, key: &Key, source: Source) {
        let Some(binding) = self.bindings.get_mut(key) else {
            return;
        };
        let is_given = self.roles.contains(&binding.role);
        let (event, granted) = match source {
            Source::Earlier => (None, None),
            Source::Found(event) => (Some(event), None),
            Source::Change(event) => (Some(event), Some(event)),
        };

        let holders = BTreeSet::from_iter(binding.subjects.iter().filter(|_| is_given));
        let ended = binding
            .open
            .extract_if(.., |subject, _| !holders.contains(subject));
        for (_, index) in ended {
            self.holdings[index].ended = event.map(LogEvent::when);
            self.holdings[index].ended_by = event.map(|it| it.actor.name.clone());
        }
        for subject in holders {
            binding.open.entry(subject.clone()).or_insert_with(|| {
                self.holdings.push(Holding {
                    subject_kind: subject.kind.clone(),
                    subject_name: subject.name.clone(),
                    binding: Some(key.into()),
                    role: Some((&binding.role).into()),
                    granted: granted.cloned(),
                    ..Holding::default()
                });
                self.holdings.len() - 1
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use admission::rbac::CLUSTER_ROLES;
    use serde_json::json;
    use types::access::Access;

    #[test]
    fn a_holding_follows_its_binding_and_its_role() {
        let role = |verb: &str| json!({"rules": [{"apiGroups": [""], "resources": ["secrets"], "verbs": [verb]}]});
        let binding = |users: &[&str]| {
            let subjects = users
                .iter()
                .map(|name| json!({"kind": "User", "name": name}));
            json!({"roleRef": {"kind": "ClusterRole", "name": "reader"}, "subjects": Vec::from_iter(subjects)})
        };
        let role_key = Key::new(CLUSTER_ROLES, "", "reader");
        let binding_key = Key::new(ROLE_BINDINGS, "shop", "readers");
        let right = Access::to("get", "", "secrets", "", "");
        let mut timeline = Timeline::new(Wanted::Rights(vec![right]));
        let steps = [
            (&binding_key, binding(&["ann"])),
            (&role_key, role("get")),
            (&binding_key, binding(&["ann", "bob"])),
            (&binding_key, binding(&["bob"])),
            (&role_key, role("create")),
            (&role_key, role("*")),
            (&binding_key, Value::Null),
            (&binding_key, binding(&["cat"])),
        ];
        for (number, (key, object)) in steps.iter().enumerate() {
            let event: LogEvent =
                serde_json::from_value(json!({"revision": number, "time": number.to_string()}))
                    .unwrap();
            timeline.apply(key, object, Source::Change(&event));
        }
        let shown = timeline.holdings.iter().map(|it| {
            let from = it.granted.as_ref().unwrap().revision;
            format!(
                "{} {from}..{}",
                it.subject_name,
                it.ended.as_deref().unwrap_or_default()
            )
        });
        assert_eq!(
            Vec::from_iter(shown),
            ["ann 1..3", "bob 2..4", "bob 5..6", "cat 7.."]
        );
    }
}
