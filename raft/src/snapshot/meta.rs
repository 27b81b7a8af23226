//! A snapshot's metadata in its stored and wire form.

use std::io;

use serde::{Deserialize, Serialize};

use crate::codec::FlatStoredMembership;
use crate::types::{LogId, Position, SnapshotMeta};

/// The last entry and the membership that a snapshot covers.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FlatMeta {
    last: Option<Position>,
    membership: FlatStoredMembership,
}

impl From<&SnapshotMeta> for FlatMeta {
    fn from(meta: &SnapshotMeta) -> Self {
        Self {
            last: meta.last_log_id.map(Position::from),
            membership: (&meta.last_membership).into(),
        }
    }
}

impl TryFrom<FlatMeta> for SnapshotMeta {
    type Error = io::Error;

    fn try_from(flat: FlatMeta) -> io::Result<Self> {
        Ok(Self {
            last_log_id: flat.last.map(LogId::from),
            last_membership: flat.membership.try_into()?,
        })
    }
}
