//! What readers see: a view and the database that holds its history, replaced as one after each write.

use crate::ReadError;
use crate::history::database::History;
use bytes::Bytes;
use eventstore::{LEASES, View};
use std::sync::{Arc, PoisonError, RwLock};

/// What readers see: a view, and the database that has its history.
pub(crate) struct Published {
    pub view: View,
    pub history: History,
    pub events: u64,
    pub raft: Bytes,
}

/// The newest [`Published`]. The lock is held only while the pointer is copied or replaced.
pub(crate) struct Latest(RwLock<Arc<Published>>);

impl Latest {
    pub fn new(published: Published) -> Self {
        Self(RwLock::new(Arc::new(published)))
    }

    pub fn get(&self) -> Arc<Published> {
        self.0
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Returns the previous value.
    pub fn replace(&self, published: Published) -> Arc<Published> {
        let mut guard = self.0.write().unwrap_or_else(PoisonError::into_inner);
        std::mem::replace(&mut *guard, Arc::new(published))
    }
}

impl Published {
    /// Checks that a revision is neither in the future nor before the horizon: the resource's if one is given, otherwise the global one.
    pub fn check_readable(&self, resource: Option<&str>, revision: u64) -> Result<(), ReadError> {
        let current = self.view.revision;
        if revision > current {
            return Err(ReadError::FutureRevision {
                asked: revision,
                current,
            });
        }
        self.check_retained(resource, revision)
    }

    pub fn check_retained(&self, resource: Option<&str>, revision: u64) -> Result<(), ReadError> {
        let retention = &self.view.retention;
        let horizon = resource.map_or(retention.horizon(), |resource| {
            retention.horizon_of(resource)
        });
        if revision < horizon {
            return Err(ReadError::Compacted {
                asked: revision,
                horizon,
            });
        }
        Ok(())
    }

    /// Checks that all changes after a revision are retained: those of one resource, or of every resource.
    pub fn check_changes_retained(
        &self,
        resource: Option<&str>,
        after: u64,
    ) -> Result<(), ReadError> {
        let retention = &self.view.retention;
        let horizon = resource.map_or(retention.complete_from(), |resource| {
            retention.horizon_of(resource)
        });
        let horizon = match resource {
            None | Some(LEASES) => horizon.max(retention.renewals_horizon().saturating_sub(1)),
            Some(_) => horizon,
        };
        if after < horizon {
            return Err(ReadError::Compacted {
                asked: after,
                horizon,
            });
        }
        Ok(())
    }
}
