//! Decides which changes a search finds, and which of those are folded into a count.
//!
//! Only `labels`, `field` and `commit` need the objects. Everything else is decided from the event's envelope.

use super::field::FieldPath;
use eventstore::{Actor, Envelope, Key, Text};
use eventstore_disk::{Group, Origin, Verb};
use kinds::kind::{Kind, Nature};
use serde_json::Value;
use types::selector::LabelSelector;

#[derive(Default)]
pub struct Filter {
    pub resource: Option<Text>,
    /// None for all namespaces; `""` for a cluster-scoped resource.
    pub namespace: Option<Text>,
    pub name: Option<Text>,
    pub user: Option<Text>,
    /// Whatever no user did is folded, and the servers' events are left out.
    pub by_users: bool,
    pub credential: Option<Text>,
    /// Empty if only accesses are searched.
    pub verbs: Vec<Verb>,
    pub labels: Option<LabelSelector>,
    pub field: Option<FieldPath>,
    /// A commit's hash or its start, or the version of a chart or an artifact.
    pub commit: Option<String>,
    pub unfold: bool,
    /// Programs' routine writes are folded too, and Helm's operations are named.
    pub summarize: bool,
    /// Empty unless accesses are searched.
    pub access: Vec<protocol::AccessVerb>,
}

/// The count that a change of a controller, an agent or a server is folded into.
#[derive(Clone, Copy)]
pub(super) enum Fold {
    StatusUpdate,
    Other,
}

impl Filter {
    /// The object, if the search is for a single one.
    pub fn key(&self) -> Option<Key> {
        Some(Key {
            resource: self.resource.clone()?,
            namespace: self.namespace.clone()?,
            name: self.name.clone()?,
        })
    }

    pub fn needs_objects(&self) -> bool {
        self.labels.is_some() || self.field.is_some() || self.commit.is_some()
    }

    pub fn matches_actor(&self, actor: &Actor) -> bool {
        self.user
            .as_ref()
            .is_none_or(|wanted| actor.name() == wanted || actor.impersonator() == Some(wanted))
    }

    pub fn matches_credential(&self, event: &Envelope) -> bool {
        self.credential.is_none() || self.credential == event.cause.facts.read().credential
    }

    pub fn matches_verb(&self, verb: Verb) -> bool {
        self.verbs.iter().any(|wanted| wanted.includes(verb))
    }

    /// A namespace's history includes the Namespace object.
    pub fn matches_key(&self, key: &Key) -> bool {
        let is = |wanted: &Option<Text>, text| wanted.as_ref().is_none_or(|wanted| wanted == text);
        let is_the_namespace = || *key == Key::namespace_object(key.name.clone());
        !key.hidden()
            && is(&self.resource, &key.resource)
            && is(&self.name, &key.name)
            && (is(&self.namespace, &key.namespace)
                || (is(&self.namespace, &key.name) && is_the_namespace()))
    }

    /// Whether changes of this group of the search index may match. They do, unless the search has a name, labels, a field, a commit or a credential,
    /// or the group has no writer, because a mirror may have learned that later.
    pub fn matches_group(&self, group: &Group) -> bool {
        let is = |wanted: &Option<Text>, text: &str| wanted.as_ref().is_none_or(|it| it == text);
        let is_writer = is(&self.user, &group.writer)
            || self.user == group.impersonator
            || group.writer.is_empty();
        let is_namespace = is(&self.namespace, &group.namespace)
            || (group.resource == "namespaces" && is(&self.namespace, ""));
        // Only a user's request has a credential.
        let is_request = matches!(group.origin, Origin::User | Origin::Routine);
        is_writer
            && (is_request || self.credential.is_none())
            && is_namespace
            && is(&self.resource, &group.resource)
            && self.matches_verb(group.verb)
            && self.may_match_commit(group.origin, group.verb)
    }

    /// A sync writes as a user. Of the controllers' changes, only the deletions that follow from it belong to it.
    pub fn may_match_commit(&self, origin: Origin, verb: Verb) -> bool {
        self.commit.is_none() || origin == Origin::User || verb == Verb::Delete
    }

    /// Whether the search finds a user's event that changed no API object, such as a hold or a new join token, or a server event.
    pub fn matches_without_object(&self, event: &Envelope) -> bool {
        let mut records = event.happened.changes().iter();
        let is_server_event = !self.by_users && event.server_event().is_some();
        (matches!(event.actor, Actor::User { .. }) || is_server_event)
            && self.resource.is_none()
            && self.name.is_none()
            && self.namespace.is_none()
            && !self.needs_objects()
            && records.all(|record| record.key.hidden())
    }

    /// Either version may match, so that adding and removing a label are both found. An absent version is null.
    pub fn matches_labels(&self, before: &Value, after: &Value) -> bool {
        self.labels.as_ref().is_none_or(|selector| {
            let mut versions = [before, after].into_iter();
            versions
                .any(|object| !object.is_null() && selector.matches(&object["metadata"]["labels"]))
        })
    }

    /// None if the change is listed.
    pub(super) fn fold(&self, origin: Origin, verb: Verb, kind: Option<&Kind>) -> Option<Fold> {
        if origin == Origin::Routine {
            return (self.summarize && !self.unfold).then_some(Fold::Other);
        }
        if origin == Origin::User || (self.unfold && !self.by_users) {
            return None;
        }
        if origin == Origin::Report && verb != Verb::Delete {
            return Some(Fold::StatusUpdate);
        }
        // Users look for what went with its namespace, its owner or its node.
        let is_loss = verb == Verb::Delete
            && origin == Origin::Removal
            && kind.is_none_or(|kind| kind.nature == Nature::Desired);
        (self.by_users || (self.resource.is_none() && !is_loss)).then_some(Fold::Other)
    }
}
