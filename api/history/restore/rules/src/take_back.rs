//! What a manager of Argo CD or Flux will do to a restored object, and what to mend first.

use admission::write::SECRETS;
use eventstore::Key;
use gitops::{Deviation, Link, Manager, Origin, Source};

use crate::volumes::CLAIMS;

/// What git cannot return, because a sync gives new volumes to claims, new addresses to Services, and new values to generated Secrets.
pub(crate) const BEYOND_GIT: [&str; 3] = [CLAIMS, "services", SECRETS];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ManagerName {
    pub kind: &'static str,
    pub key: Key,
}

impl From<&Manager> for ManagerName {
    fn from(manager: &Manager) -> Self {
        Self {
            kind: manager.kind,
            key: manager.key.clone(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TakeBack {
    pub manager: ManagerName,
    pub deviation: Deviation,
    pub remedy: Remedy,
    /// The Kustomization that will resume the manager, which kubectl has suspended.
    pub resumed_by: Option<Key>,
}

/// What makes a manager want the earlier version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Remedy {
    /// To revert a commit of this sync. The manager may be one above the object's own.
    Revert {
        manager: ManagerName,
        sources: Vec<Source>,
    },
    /// To undo this edit or deletion of a manager. `edited` is the manager, or one of its inputs.
    Undo {
        manager: Key,
        edited: Key,
        revision: u64,
    },
    /// To change the manager's source, in which no commit is known to be guilty.
    ChangeSource,
}

impl Remedy {
    /// `link` is that of the write which the restore takes back.
    pub fn of(link: Option<&Link>) -> Self {
        let Some(top) = link.map(Link::top) else {
            return Self::ChangeSource;
        };

        match &top.origin {
            Origin::Commit => Self::Revert {
                manager: ManagerName {
                    kind: top.kind,
                    key: top.key.clone(),
                },
                sources: top.sources.clone(),
            },
            // To undo a manager's creation would delete all that it manages.
            Origin::Edit(cause) | Origin::Deletion(cause) if cause.record.before > 0 => {
                Self::Undo {
                    manager: top.key.clone(),
                    edited: cause.record.key.clone(),
                    revision: cause.event.last,
                }
            }
            Origin::Edit(_) | Origin::Deletion(_) | Origin::Drift(_) | Origin::Unknown => {
                Self::ChangeSource
            }
        }
    }
}
