//! What the search index tells changes apart by. All of it follows from the event, without reading the object.

use eventstore::{Actor, ChangeRecord, Envelope, Intent, Key, RenewedBy, Text};
use serde::{Deserialize, Serialize};

/// Frozen: format 1.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Group {
    /// The name of the user, controller, node or server.
    pub writer: Text,
    pub impersonator: Option<Text>,
    pub origin: Origin,
    /// Empty for a user's event that changed no API object, such as a hold, and for a server event.
    pub resource: Text,
    /// A Namespace counts as being in itself.
    pub namespace: Text,
    pub verb: Verb,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Origin {
    User,
    /// A status that a controller or an agent reports.
    Report,
    /// A controller's garbage collection or eviction.
    Removal,
    Other,
    /// A write of a status, a Lease or an Event by a service account, a node or a Kubernetes component.
    Routine,
}

/// The Kubernetes verb of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Verb {
    Create,
    Update,
    Patch,
    /// Both steps of a deletion: setting `deletionTimestamp`, and removing the object.
    Delete,
}

impl Group {
    /// The hidden resource of access records, which searches can list.
    pub const ACCESS: &str = eventstore::Hidden::Access.name();

    /// `record` is None for an event that changed no API object.
    pub fn of(event: &Envelope, record: Option<&ChangeRecord>) -> Self {
        let place = |key: &Key| {
            if *key == Key::namespace_object(key.name.clone()) {
                (key.resource.clone(), key.name.clone())
            } else {
                (key.resource.clone(), key.namespace.clone())
            }
        };
        let (resource, namespace) = record.map_or_default(|record| place(&record.key));
        Self {
            writer: event.actor.name().clone(),
            impersonator: event.actor.impersonator().cloned(),
            origin: Origin::of(event, &resource),
            resource,
            namespace,
            verb: Verb::of(event, record),
        }
    }

    /// The revision and group of each change that a search can find in an event.
    pub(super) fn of_changes(event: &Envelope) -> Vec<(u64, Self)> {
        let records = event.happened.changes().iter();
        let records =
            records.filter(|record| !record.key.hidden() || record.key.resource == Self::ACCESS);
        let mut groups = Vec::from_iter(records.map(|it| (it.revision, Self::of(event, Some(it)))));
        let is_listed = matches!(event.actor, Actor::User { .. }) || event.server_event().is_some();
        if groups.is_empty() && is_listed {
            groups.push((event.last, Self::of(event, None)));
        }
        groups
    }
}

impl Origin {
    pub fn of(event: &Envelope, resource: &str) -> Self {
        let is_routine = match event.intent {
            Intent::Status => true,
            Intent::Delete { .. } | Intent::DeleteCollection => false,
            _ => matches!(resource, "events" | "coordination.k8s.io/leases"),
        };
        match (&*event.actor.as_local(), &event.intent) {
            (_, Intent::Listed { is_first: true }) if matches!(event.actor, Actor::Mirrored(_)) => {
                Self::Other
            }
            (
                Actor::User {
                    user,
                    impersonator: None,
                    ..
                },
                _,
            ) if is_routine && is_program(user) => Self::Routine,
            (Actor::User { .. }, _) => Self::User,
            (_, Intent::Status) => Self::Report,
            (_, Intent::Collect { .. } | Intent::Evict { .. }) => Self::Removal,
            _ => Self::Other,
        }
    }
}

impl Verb {
    pub const ALL: [Self; 4] = [Self::Create, Self::Update, Self::Patch, Self::Delete];

    /// `record` is None for an event that changed no API object, such as a hold.
    pub fn of(event: &Envelope, record: Option<&ChangeRecord>) -> Self {
        match (record, &event.intent) {
            (Some(record), _) if record.before == 0 => Self::Create,
            (Some(record), _) if record.hash.is_none() || starts_deletion(event, record) => {
                Self::Delete
            }
            (None, Intent::Create | Intent::Hold) => Self::Create,
            (None, Intent::Delete { .. } | Intent::Release) => Self::Delete,
            (
                _,
                Intent::Patch { .. }
                | Intent::Apply { .. }
                | Intent::Renew(RenewedBy::Patch { .. } | RenewedBy::Apply { .. }),
            ) => Self::Patch,
            _ => Self::Update,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Update => "update",
            Self::Patch => "patch",
            Self::Delete => "delete",
        }
    }

    /// A search for updates also finds patches, because users rarely know which of the two their tool sends.
    pub fn includes(self, other: Self) -> bool {
        self == other || (self, other) == (Self::Update, Self::Patch)
    }
}

fn starts_deletion(event: &Envelope, record: &ChangeRecord) -> bool {
    let Some(deletion) = record.deletion else {
        return false;
    };
    match event.intent {
        Intent::Delete { .. }
        | Intent::DeleteCollection
        | Intent::Evict { .. }
        | Intent::Collect { .. }
        | Intent::Remove { .. } => true,
        // These also update objects that are already terminating. Apply stamps a deletion with its own time plus the grace period.
        Intent::Reconcile { .. } | Intent::Restore { .. } => {
            deletion.at.s().saturating_sub(deletion.grace_s.max(0)) == event.time.s()
        }
        _ => false,
    }
}

/// A mirror without an audit log knows no user, and people rarely make routine writes.
fn is_program(user: &str) -> bool {
    user.is_empty()
        || ["system:serviceaccount:", "system:node:", "system:kube-"]
            .iter()
            .any(|prefix| user.starts_with(prefix))
}
