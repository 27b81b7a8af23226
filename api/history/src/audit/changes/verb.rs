//! The Kubernetes verb of a change, derived from its event without reading the object.

use eventstore::{ChangeRecord, Envelope, Intent, RenewedBy};
use types::error::StatusError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verb {
    Create,
    Update,
    Patch,
    /// Both steps of a deletion: setting `deletionTimestamp`, and removing the object.
    Delete,
}

impl Verb {
    pub fn parse(text: &str) -> Result<Self, StatusError> {
        let mut verbs = [Self::Create, Self::Update, Self::Patch, Self::Delete].into_iter();
        let verb = verbs.find(|verb| verb.name().eq_ignore_ascii_case(text));
        verb.ok_or_else(|| {
            StatusError::bad_request(format!(
                "unknown verb {text:?}; history records create, update, patch and delete"
            ))
        })
    }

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
